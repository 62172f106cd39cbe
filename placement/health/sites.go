package health

import "cmp"

// SiteReport is what a gateway knows of its cluster's pair of sites.
type SiteReport struct {
	// Behind says up to when the standby is complete, and why, if that was too long ago.
	Behind string
	// Conflicts says that both sites have accepted changes that nobody has reviewed.
	Conflicts bool
	// Standby says that this site rejects writes. NoPrimary says why no other is known to accept them.
	Standby   bool
	NoPrimary string
	// NotReady says why a switch-over would fail, or requests after it.
	NotReady string
	// NotJoined says that the cluster has replaced a site of a pair, and has not become its standby.
	NotJoined bool
}

// site returns what any gateway reports.
func (f Facts) site() (all SiteReport) {
	for _, s := range gatewaysOf(f.Services) {
		site := s.Gateway.Site
		all.Behind = cmp.Or(all.Behind, site.Behind)
		all.NoPrimary = cmp.Or(all.NoPrimary, site.NoPrimary)
		all.NotReady = cmp.Or(all.NotReady, site.NotReady)
		all.Conflicts = all.Conflicts || site.Conflicts
		all.Standby = all.Standby || site.Standby
		all.NotJoined = all.NotJoined || site.NotJoined
	}
	return all
}

// siteRoles raises what keeps a pair of sites from serving its clients.
func (r *raiser) siteRoles() {
	site := r.f.site()
	if site.NoPrimary != "" {
		r.add(SiteNoPrimary, "", "ashlar site status", "The pair of sites has no known primary: %s.", oneLine(site.NoPrimary))
	}
	if site.NotJoined {
		r.add(SiteNotJoined, "", "keep clients away, and run ashlar site status at the other site", "This cluster has replaced a site of a pair, but has not joined it and lacks its data.")
	}
}

func (r *raiser) sites() {
	site := r.f.site()
	for i, code := range r.out {
		if site.Standby && (code.Code == Full || code.Code == NearFull) { // clients cannot delete here
			r.out[i].Next = "add capacity, or delete objects at the primary; ashlar site deletions shows what this standby still keeps"
		}
	}
	if site.Behind != "" {
		r.add(SiteBehind, "", "ashlar site status", "The standby site is behind: %s.", oneLine(site.Behind))
	}
	if site.NotReady != "" {
		r.add(SiteNotReady, "", "ashlar site status", "The sites are not ready for a switch-over: %s.", oneLine(site.NotReady))
	}
	if site.Conflicts {
		r.add(SiteConflicts, "", "ashlar site conflicts", "Both sites have accepted changes that conflict.")
	}
}
