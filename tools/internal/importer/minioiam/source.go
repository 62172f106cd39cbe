package minioiam

// Which identities belong to a run's source, and the guards against a wrong URL, key or export.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/provision/iamsync"
)

// records returns the records of each source. A source has several if a run was interrupted while it replaced them.
func (r *Part) records() map[string][]record {
	records := map[string][]record{}
	for _, kind := range iamsync.Kinds {
		for _, e := range r.account.All(kind) {
			if source, _ := sourceOf(e); source != "" && isImported(e) && !slices.Contains(records[source], recordOf(e)) {
				records[source] = append(records[source], recordOf(e))
			}
		}
	}
	return records
}

// sameStore reports whether two records have one URL and no different deployments. That also holds if MinIO
// could not be asked for its deployment id. checkExport is then the only guard.
func (a record) sameStore(b record) bool {
	return a.URL == b.URL && (a.Deployment == b.Deployment || a.Deployment == "" || b.Deployment == "")
}

// resembles reports whether only the operator can tell if two records are of one source.
func (a record) resembles(b record) bool {
	return a.URL == b.URL || a.Deployment != "" && a.Deployment == b.Deployment
}

func (r *Part) currentRecord() record {
	current := record{URL: r.run.Source.URL, Deployment: r.run.Source.Deployment, Key: r.run.Source.Key}
	if r.opt.Prefix != "" || len(r.opt.Rename) > 0 {
		current.Names = importplan.Digest(r.opt.Prefix, fmt.Sprint(r.opt.Rename)) // fmt sorts a map
	}
	return current
}

// identifySource sets the run's marks and the entities that it owns. It returns false if a guard stops the run.
func (r *Part) identifySource(ctx context.Context) (identified bool, err error) {
	records, current := r.records(), r.currentRecord()
	source, decided := r.knownSource(records, current)
	if source == "" {
		if source, decided, err = r.chooseSource(ctx, records, current); err != nil {
			return false, err
		}
	}
	if !decided {
		return false, nil
	}
	if source == "" {
		for source = r.run.Source.ID; records[source] != nil; {
			source = importplan.Digest(source) // the operator has separated this source from one with its ID
		}
	}
	for _, known := range records[source] {
		if known.sameStore(current) {
			current.Deployment = cmp.Or(current.Deployment, known.Deployment)
		}
	}
	renamedOtherwise := func(known record) bool { return known.Names != "" && known.Names != current.Names }
	if slices.ContainsFunc(records[source], renamedOtherwise) && !r.run.Stop(importplan.Guard{Item: identitiesItem, Subject: current.Names,
		Reason: "earlier runs had other values of --rename or --bucket-prefix, so this run would point the policies at other buckets"}) {
		return false, nil
	}
	r.own = marks{source: source, record: current}
	r.ownMarked()
	return true, nil
}

// ownMarked takes the entities with the run's mark as its own.
func (r *Part) ownMarked() {
	for _, kind := range iamsync.Kinds {
		for _, e := range r.account.All(kind) {
			switch source, _ := sourceOf(e); {
			case source == r.own.source && isImported(e):
				r.owned[e.Ref] = true
			case source != "" && source != r.own.source:
				r.own.several = true
			}
		}
	}
}

// knownSource returns "" unless earlier runs have read the same store at this URL.
func (r *Part) knownSource(records map[string][]record, current record) (source string, decided bool) {
	for source, known := range sorted(records) {
		if slices.Contains(known, current) {
			return source, true
		}
	}
	for source, known := range sorted(records) {
		at := slices.IndexFunc(known, current.sameStore)
		if at < 0 {
			continue
		}
		if known[at].Key == current.Key {
			return source, true
		}
		return source, r.run.Stop(importplan.Guard{Item: identitiesItem,
			Reason: fmt.Sprintf("earlier runs imported the users with the access key %s, and this one has %s: check that it is a root key of the same store", known[at].Key, current.Key)})
	}
	return "", false
}

// chooseSource has the operator decide about each earlier source that may be this one. It returns "" for a new source.
func (r *Part) chooseSource(ctx context.Context, records map[string][]record, current record) (source string, decided bool, err error) {
	decided = true
	for source, known := range sorted(records) {
		at := slices.IndexFunc(known, func(k record) bool { return k.resembles(current) || k.URL == strings.TrimSuffix(r.opt.MovedFrom, "/") })
		if at < 0 && (current.Deployment == "" || known[0].Deployment == "") { // only the users can show a store that has moved
			if shared, err := r.sharesUser(ctx, source); err != nil {
				return "", false, err
			} else if shared {
				at = 0
			}
		}
		if at < 0 {
			continue
		}
		reason := fmt.Sprintf("earlier runs imported users from %s, and this source is %s", known[at], current)
		switch r.run.Choose(importplan.Guard{Item: identitiesItem, Reason: reason, Subject: source}) {
		case importplan.Same:
			return source, true, nil
		case importplan.Undecided:
			decided = false
		}
	}
	return "", decided, nil
}

// sharesUser reports whether the export has a user of a source with the same secret.
func (r *Part) sharesUser(ctx context.Context, source string) (bool, error) {
	for _, u := range r.account.All(kindUser) {
		if of, _ := sourceOf(u); of != source {
			continue
		}
		if shared, err := r.sharesSecret(ctx, u); shared || err != nil {
			return shared, err
		}
	}
	return false, nil
}

func (a record) String() string {
	return fmt.Sprintf("%s (deployment %s, access key %s)", a.URL, cmp.Or(a.Deployment, "unknown"), a.Key)
}

// secretOf returns "" unless the export has an access key.
func (e *Export) secretOf(id string) string {
	return cmp.Or(e.users[id].SecretKey, e.accounts[id].SecretKey)
}

// sharesSecret reports whether the export has one of a user's keys with the same secret. Only that
// shows that both are one user: other stores use the same names.
func (r *Part) sharesSecret(ctx context.Context, u *iamsync.Entity) (bool, error) {
	for _, k := range u.Keys {
		if secret := r.secretOf(k.ID); secret != "" && k.Origin != "" {
			if has, err := r.account.ReadKey(ctx, u.Name, k.ID, secret); err != nil {
				return false, err
			} else if has.SecretMatches {
				return true, nil
			}
		}
	}
	return false, nil
}

// checkExport stops at a file that seems to be another store's, or damaged. The file does not name its store.
func (r *Part) checkExport(ctx context.Context) (plausible bool, err error) {
	var strangers []string // the users that the export lacks, or has with other secrets
	users, gone := 0, 0
	for _, u := range r.account.All(kindUser) {
		revoked := u.Inline[suspendedPolicy] != "" && !r.exports(minioName(u))
		if _, until := sourceOf(u); !r.owned[u.Ref] || len(u.Keys) == 0 || !until.IsZero() || revoked && !r.run.Final {
			continue
		}
		users++
		if shared, err := r.sharesSecret(ctx, u); err != nil {
			return false, err
		} else if !shared {
			strangers = append(strangers, minioName(u))
			if !r.exports(minioName(u)) {
				gone++
			}
		}
	}
	onePassword := len(strangers) == 1 && gone == 0 // one changed secret is plausible however few users there are
	if 2*len(strangers) <= users || onePassword {
		return true, nil
	}
	return r.run.Stop(importplan.Guard{Item: identitiesItem, Subject: fmt.Sprintf("%q", strangers), Removals: int64(len(strangers)),
		Reason: fmt.Sprintf("the export lacks %d of the %d users that earlier runs brought, or has other secrets for them (%s): check that it is this store's file",
			len(strangers), users, ui.Some(strangers))}), nil
}

// adoptOlder takes over what an older release has imported, as far as the export proves that it is
// from this source. Only a final run takes the rest, after the operator has accepted its names.
func (r *Part) adoptOlder(ctx context.Context) (decided bool, err error) {
	proven, users := false, 0
	for _, u := range r.older(kindUser) {
		users++
		shared, err := r.sharesSecret(ctx, u)
		if err != nil {
			return false, err
		}
		if shared {
			r.owned[u.Ref], proven = true, true
		}
	}
	if proven || users == 0 { // those releases kept the policies and groups of one source only
		r.adoptDependencies()
	}
	var rest []*iamsync.Entity
	var items []string
	for _, kind := range []iamsync.Kind{kindUser, kindGroup, kindPolicy} {
		for _, e := range r.older(kind) {
			rest, items = append(rest, e), append(items, kind.Item(e.Name))
		}
	}
	choice := importplan.Separate
	if r.run.Final && len(rest) > 0 {
		choice = r.run.Choose(importplan.Guard{Item: identitiesItem,
			IfSeparate: "To keep them as they are", IfSame: "To replace and remove them, because they are from this source",
			Reason: "an older release imported these from an unknown source, and the export lacks them or has different ones: " + strings.Join(items, ", ")})
	}
	for i, e := range rest {
		switch {
		case choice == importplan.Same:
			r.owned[e.Ref] = true
		case choice == importplan.Separate && r.wants[e.Kind][minioName(e)] == nil:
			r.report(Extra, items[i], "an older release imported it from an unknown source, and the export lacks it: it stays as it is, and --final offers to remove it")
		}
	}
	r.own.several = r.own.several || len(r.older(kindUser)) > 0 && !proven
	return choice != importplan.Undecided, nil
}

// older returns the entities of unknown source that the run does not own.
func (r *Part) older(kind iamsync.Kind) []*iamsync.Entity {
	return slices.DeleteFunc(r.account.All(kind), func(e *iamsync.Entity) bool { return !isOlder(e) || r.owned[e.Ref] })
}

// adoptDependencies takes the older entities that have a name of the export, unless that would change
// what a user of unknown source may do.
func (r *Part) adoptDependencies() {
	inUse := map[iamsync.Ref]bool{}
	for _, u := range r.older(kindUser) {
		if len(u.Keys) == 0 && r.wants[kindUser][minioName(u)] != nil { // an interrupted run has left it
			r.owned[u.Ref] = true
		} else if u.Inline[suspendedPolicy] == "" {
			maps.Copy(inUse, r.dependencies(u))
		}
	}
	for _, e := range r.older(kindPolicy) {
		if p := r.wants[kindPolicy][minioName(e)]; p != nil && (!inUse[e.Ref] || iamsync.SameDocument(e.Document, p.document)) {
			r.owned[e.Ref] = true
		}
	}
	for _, e := range r.older(kindGroup) {
		p := r.wants[kindGroup][minioName(e)]
		if p == nil {
			continue
		}
		var policies []string
		for _, name := range r.ownedOf(kindPolicy, e.Policies) {
			policies = append(policies, minioName(r.account.Find(kindPolicy, name)))
		}
		slices.Sort(policies)
		if !inUse[e.Ref] || slices.Equal(policies, p.policies) && p.disabled == (e.Inline[disabledPolicy] != "") {
			r.owned[e.Ref] = true
		}
	}
}

// dependencies returns a user's groups, and the policies of the user and of its imported groups.
func (r *Part) dependencies(u *iamsync.Entity) map[iamsync.Ref]bool {
	refs, policies := map[iamsync.Ref]bool{}, slices.Clone(u.Policies)
	for _, name := range u.Groups {
		refs[iamsync.Ref{Kind: kindGroup, Name: name}] = true
		if g := r.account.Find(kindGroup, name); g != nil {
			policies = append(policies, g.Policies...)
		}
	}
	for _, name := range policies {
		refs[iamsync.Ref{Kind: kindPolicy, Name: name}] = true
	}
	return refs
}

func (r *Part) owns(kind iamsync.Kind, name string) bool {
	return r.owned[iamsync.Ref{Kind: kind, Name: name}]
}

// ownedOf returns those of some policies or groups that the run owns, and othersOf the rest.
func (r *Part) ownedOf(kind iamsync.Kind, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !r.owns(kind, name) })
}

func (r *Part) othersOf(kind iamsync.Kind, names []string) []string {
	return slices.DeleteFunc(append([]string{}, names...), func(name string) bool { return r.owns(kind, name) })
}

// describeOwner completes "the destination has ...".
func describeOwner(e *iamsync.Entity, what string) string {
	switch source, _ := sourceOf(e); {
	case source != "":
		return "another source's " + what + ", from " + recordOf(e).URL
	case isOlder(e):
		return "another " + what + ", which an older release imported from an unknown source"
	}
	return "its own " + what
}
