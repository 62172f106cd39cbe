package sitesync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
)

// A standby that has every change can still fail requests after a promotion, because its cluster map,
// keyring and configuration are its own. So each greeting carries a profile of the site, and both sites
// store what each of them lacks.

const (
	// apartAfter is how long the calls of one site may fail until the health status has SITE_NOT_READY.
	apartAfter = 30 * time.Second
	// noPrimaryAfter is how long a standby may hear of no primary until it has SITE_NO_PRIMARY.
	noPrimaryAfter = time.Minute
	// namedMax bounds the names in one message.
	namedMax = 10
)

// Offers is what requests can use at a gateway because of its configuration.
type Offers struct {
	// KMSKeys are the keys that clients can name. Encryptions are the modes that have a default key.
	KMSKeys, Encryptions []string `json:",omitempty"`
	NotifyTargets        []string `json:",omitempty"`
	// Settings are lines or tables of gateway.toml that make the gateway accept more requests.
	Settings []string `json:",omitempty"`
	// Region is the only one that clients can sign for, or empty.
	Region string `json:",omitempty"`
}

// profile is what a site has that is not copied. Version 5 sends none.
type profile struct {
	Offers
	Classes, Accounts, Targets []string `json:",omitempty"`
	// Keys has a digest for each access key of the configuration, and RootKey names the site's own.
	Keys       map[string]string `json:",omitempty"`
	RootKey    string
	Condition  condition
	Roots      roots
	KeyChanges keyChanges `json:",omitempty"`
	// HoldsRootSecret says that the site has the other's root secret in a file, and SharesRootSecret that both have
	// the same.
	HoldsRootSecret, SharesRootSecret bool `json:",omitempty"`
	// OperatorKeys are the configured access keys of the root account.
	OperatorKeys []string `json:",omitempty"`
	// KeepsOverwritten says that the site keeps overwritten content as a standby. Version 5 does not.
	KeepsOverwritten bool `json:",omitempty"`
	// Partial is a copy of standing.Partial.
	Partial bool `json:",omitempty"`
	// Problem says why the site's own greetings fail.
	Problem string `json:",omitempty"`
}

// readiness is the part of the state that says whether a promotion would work.
type readiness struct {
	Condition condition `json:",omitzero"`
	// Lacks and PeerLacks say what each site lacks to replace the other, so they outlast a change of roles.
	Lacks, PeerLacks []string `json:",omitempty"`
	PeerWarnings     []string `json:",omitempty"`
	PeerProblem      string   `json:",omitempty"`
	exposure
	// Unchecked says that the other site has sent no profile.
	Unchecked bool `json:",omitempty"`
	// Apart is since when the greetings of either site have failed. PrimarySeen is when the other one
	// was last known to be the primary.
	Apart, PrimarySeen time.Time  `json:",omitzero"`
	Roots, PeerRoots   roots      `json:",omitzero"`
	KeyChanges         keyChanges `json:",omitempty"`
}

// profile needs no call, so a greeting waits for no other service.
func (s *Service) profile(st *state) *profile {
	p := &profile{Accounts: s.identities.Accounts(), Keys: s.identities.ConfiguredKeys(), RootKey: s.cfg.Directory.RootKey(),
		Condition: st.Condition.at(s.now()), Roots: st.Roots, KeyChanges: st.KeyChanges, Partial: st.Partial, Problem: st.ContactProblem}
	delete(p.Keys, p.RootKey)
	p.HoldsRootSecret, p.SharesRootSecret = s.checkPeerSecret(st)
	p.OperatorKeys, p.KeepsOverwritten = s.operatorKeys(), true
	if s.cfg.Offers != nil {
		p.Offers = s.cfg.Offers()
	}
	for _, class := range s.rows.Map().Classes() {
		p.Classes = append(p.Classes, class.Name)
	}
	p.Targets = without(slices.Sorted(maps.Keys(s.cfg.Peers)), []string{st.Peer})
	return p
}

// greet responds to the other site's greeting. It compares too, because this site's own greetings may fail.
func (s *Service) greet(ctx context.Context, req *request, rep *reply) error {
	st, err := s.update(ctx, func(st *state) error {
		st.hear(req.From, s.now())
		if req.Profile != nil && st.paired() && req.From.Pair == st.Pair && req.From.Site != st.Site {
			st.compareProfiles(s.profile(st), req.Profile, s.now())
		}
		return nil
	})
	if err != nil {
		return err
	}
	if st.vacant() && req.From.established() {
		s.expected.Store(new(s.now()))
	}
	rep.From, rep.Cluster = &st.standing, s.rows.Map().Cluster
	rep.Protection = st.reportProtection(s.now())
	if req.Profile != nil {
		rep.Profile = s.profile(st)
	}
	return nil
}

// compareProfiles stores what each site lacks. other is nil for version 5.
func (st *state) compareProfiles(own, other *profile, now time.Time) {
	st.Unchecked = other == nil
	if st.Role == standby {
		st.exposure = exposureOf(cmp.Or(other, &profile{}), own)
	} else {
		st.exposure = exposureOf(own, cmp.Or(other, &profile{}))
		st.Exposed = st.Exposed && !st.Unchecked // version 5 accepts only its root secret
	}
	if st.Unchecked {
		st.Lacks, st.PeerLacks, st.PeerWarnings = own.Condition.faults(condition{}), nil, nil
		return
	}
	st.Lacks, st.PeerLacks = own.lacks(other), other.lacks(own)
	st.PeerWarnings, st.PeerRoots = other.Condition.Warnings, other.Roots
	st.mergeKeyChanges(other.KeyChanges, now)
}

// lacks says what a standby with this profile lacks to replace a primary, each with its remedy.
func (p *profile) lacks(primary *profile) (gaps []string) {
	const declare = "declare it in gateway.toml there, and restart the gateways"
	for _, kind := range []struct {
		needs, has   []string
		what, remedy string
	}{
		{primary.Classes, p.Classes, "the storage class %q", "run `ashlar class create` there"},
		{primary.KMSKeys, p.KMSKeys, "the SSE-KMS key %q", "add a key of the same name to its keyring or key server"},
		{primary.Encryptions, p.Encryptions, "a key for %s", "add one to its keyring or key server"},
		{primary.Accounts, p.Accounts, "the account %s", declare},
		{primary.NotifyTargets, p.NotifyTargets, "the notification target %q", declare},
		{primary.Targets, p.Targets, "the replication target %q", declare},
		{primary.Settings, p.Settings, "the setting %s", declare},
	} {
		if names := without(kind.needs, kind.has); names != nil {
			gaps = append(gaps, "the standby lacks "+enumerate(kind.what, names)+": "+kind.remedy)
		}
	}
	if p.Region != "" && p.Region != primary.Region {
		gaps = append(gaps, fmt.Sprintf("the standby accepts only the region %q: give it the primary's region and any-region in gateway.toml", p.Region))
	}
	if ids := p.differingKeys(primary); ids != nil {
		gaps = append(gaps, "the sites differ in "+enumerate("the access key %q", ids)+
			" under [[accounts]] in gateway.toml: make the same change at both, and restart the gateways")
	}
	// What a filled standby has is known to fit. The sizes are estimates.
	if stored, usable := primary.Condition.StoredBytes, p.Condition.UsableBytes; p.Partial && usable > 0 && stored > usable {
		gaps = append(gaps, fmt.Sprintf("the standby's capacity is %s, and the primary stores about %s: add capacity at the standby, or delete data at the primary",
			ashlar.FormatSize(usable), ashlar.FormatSize(stored)))
	}
	return append(gaps, p.Condition.faults(primary.Condition)...)
}

// differingKeys returns the configured access keys that do not work alike at both sites. Each has its own root key.
func (p *profile) differingKeys(other *profile) []string {
	differing := map[string]bool{}
	for _, keys := range []map[string]string{p.Keys, other.Keys} {
		for id := range keys {
			if p.Keys[id] != other.Keys[id] && id != p.RootKey && id != other.RootKey {
				differing[id] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(differing))
}

// without returns the names that others lacks, or nil.
func without(names, others []string) (rest []string) {
	others = slices.Sorted(slices.Values(others))
	for _, name := range names {
		if _, found := slices.BinarySearch(others, name); !found {
			rest = append(rest, name)
		}
	}
	return rest
}

func enumerate(format string, names []string) string {
	var parts []string
	for _, name := range names[:min(len(names), namedMax)] {
		parts = append(parts, fmt.Sprintf(format, name))
	}
	if more := len(names) - namedMax; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, ", ")
}

// gaps returns what the standby lacked at the last contact.
func (st *state) gaps() []string {
	if st.Role == standby {
		return st.Lacks
	}
	return st.PeerLacks
}

// notReady returns the gaps, and the problem that the other site reports if this site's own calls succeed.
func (st *state) notReady() []string {
	if st.PeerProblem == "" || st.ContactProblem != "" {
		return st.gaps()
	}
	return append(slices.Clip(st.gaps()), "the other site reports: "+st.PeerProblem)
}

// warnings says what may soon keep the standby from being ready.
func (st *state) warnings() []string {
	warnings := st.PeerWarnings
	if st.Role == standby {
		warnings = st.Condition.Warnings
	}
	if st.delay() > 0 {
		warnings = append(slices.Clip(warnings), st.exposure.warnings()...)
	}
	if ids := st.revokedKeys(); len(ids) > 0 {
		warnings = append(slices.Clip(warnings), "this site declares "+enumerate("the revoked access key %q", ids)+
			": remove it from gateway.toml, or give it a new secret. If the other site has removed or changed it by mistake, restore it there")
	}
	if st.Unchecked {
		return append(slices.Clip(warnings), "the other site runs version 5, so classes, keys and settings are not compared: upgrade it")
	}
	return warnings
}

// noteApart keeps Apart up to date with the problems.
func (st *state) noteApart(now time.Time) {
	if st.ContactProblem == "" && st.PeerProblem == "" {
		st.Apart = time.Time{}
	} else if st.Apart.IsZero() {
		st.Apart = now
	}
}

// unready is the text of SITE_NOT_READY, or empty. It omits the error of a call, which may change each time.
func (st *state) unready(now time.Time) string {
	switch {
	case !st.paired():
		return ""
	case !st.Apart.IsZero() && now.Sub(st.Apart) >= apartAfter:
		return "one site cannot reach the other, or is rejected by it"
	}
	return cmp.Or(st.gaps()...)
}

// noPrimary is the text of SITE_NO_PRIMARY, or empty.
func (st *state) noPrimary(now time.Time) string {
	seen := later(st.PrimarySeen, later(st.Complete, st.Since))
	switch {
	case st.Role != standby:
		return ""
	case st.leaderless():
		return "the primary has gone back in time, so neither site accepts writes"
	case now.Sub(seen) >= noPrimaryAfter:
		return "this standby has not heard from one since " + seen.Format("2006-01-02 15:04") + " UTC"
	}
	return ""
}
