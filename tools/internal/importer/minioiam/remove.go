package minioiam

// What the export no longer has goes in three stages. Every run revokes its access. A final run marks it
// as removed. Only a run after the time for an undo deletes it, because a deleted key could not return.

import (
	"context"
	"slices"
	"time"

	"ashlar/tools/internal/provision/iamsync"
)

const gone = "the export no longer has it"

func (r *Part) expired(until time.Time) bool { return !until.IsZero() && until.Before(r.now) }

// retire prints what becomes of an item, and returns when it is to be deleted, or zero. until is that
// time if an earlier run has removed the item. kept is the reason not to remove it, if there is one.
func (r *Part) retire(item string, until time.Time, kept string) time.Time {
	switch {
	case kept != "":
		r.report(Changed, item, gone+", but it was kept, because "+kept)
		return time.Time{}
	case !until.IsZero():
		return until
	case r.run.Final:
		r.run.Remove("", item, gone)
		return r.keepUntil()
	}
	r.report(Changed, item, gone+": it gives no access, and --final removes it")
	return time.Time{}
}

// leftovers returns the entities that the run owns and the export lacks.
func (r *Part) leftovers(kind iamsync.Kind) []*iamsync.Entity {
	return slices.DeleteFunc(r.account.All(kind), func(e *iamsync.Entity) bool {
		p := r.wants[kind][minioName(e)]
		return !r.owned[e.Ref] || p != nil && p.has == e
	})
}

// declareLeftover marks or deletes an entity that the export lacks. Kept is the reason not to, or "".
func (r *Part) declareLeftover(e *iamsync.Entity, kept string) iamsync.Declaration {
	_, until := sourceOf(e)
	item := e.Kind.Item(minioName(e))
	if kept == "" && r.expired(until) {
		r.report(Note, item, "a final run removed it, and it is now deleted permanently")
		return iamsync.Declaration{Name: e.Name, Remove: true}
	}
	return iamsync.Declaration{Name: e.Name, Mark: r.own.entity(r.retire(item, until, kept)), Remark: true}
}

// planLeftovers adds the entities that the export lacks to the wanted state. One that an administrator has
// attached something to, or attached to something, is never removed.
func (r *Part) planLeftovers(ctx context.Context) error {
	firstUser, firstGroup := len(r.state.Users), len(r.state.Groups)
	for _, u := range r.leftovers(kindUser) {
		kept := ""
		if r.hasOthers(u) || slices.ContainsFunc(u.Keys, func(k iamsync.ListedKey) bool { return !r.manages(u, k) }) {
			kept = "it has keys, policies or groups that may be from here; it is suspended"
		}
		want := iamsync.Principal{Keys: r.otherKeys(u, nil), Policies: u.Policies, Groups: u.Groups, Suspension: suspendedPolicy, Suspended: true}
		want.Declaration = r.declareLeftover(u, kept)
		r.state.Users = append(r.state.Users, want)
	}
	deleted := map[iamsync.Ref]bool{}
	for _, g := range r.leftovers(kindGroup) {
		members, err := r.account.Members(ctx, g.Name)
		if err != nil {
			return err
		}
		want, kept := iamsync.Principal{Policies: g.Policies}, ""
		if r.hasOthers(g) || len(r.othersOf(kindUser, members)) > 0 {
			kept, want.Policies = "it has members or policies from here", r.othersOf(kindPolicy, g.Policies)
		}
		want.Declaration = r.declareLeftover(g, kept)
		deleted[g.Ref] = want.Remove
		r.state.Groups = append(r.state.Groups, want)
	}
	attachments := r.ownAttachments()
	for _, e := range r.leftovers(kindPolicy) {
		kept := ""
		if e.Attachments > attachments[e.Name] {
			kept = "a user, group or role from here has it"
		}
		want := iamsync.Policy{Declaration: r.declareLeftover(e, kept)}
		deleted[e.Ref] = want.Remove
		r.state.Policies = append(r.state.Policies, want)
	}
	unlink(r.state.Users[firstUser:], deleted)
	unlink(r.state.Groups[firstGroup:], deleted)
	return nil
}

// unlink takes deleted policies and groups from principals. They keep the others for an undo.
func unlink(principals []iamsync.Principal, deleted map[iamsync.Ref]bool) {
	remaining := func(kind iamsync.Kind, names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return deleted[iamsync.Ref{Kind: kind, Name: name}] })
	}
	for i := range principals {
		p := &principals[i]
		p.Policies, p.Groups = remaining(kindPolicy, p.Policies), remaining(kindGroup, p.Groups)
	}
}

// ownAttachments counts, for each policy, the run's own users and groups that have it.
func (r *Part) ownAttachments() map[string]int {
	attachments := map[string]int{}
	for _, e := range slices.Concat(r.account.All(kindUser), r.account.All(kindGroup)) {
		if r.owned[e.Ref] {
			for _, name := range e.Policies {
				attachments[name]++
			}
		}
	}
	return attachments
}

// hasOthers reports whether somebody else has given a user or group a policy or a group.
func (r *Part) hasOthers(e *iamsync.Entity) bool {
	for name := range e.Inline {
		if name != rootPolicy && name != suspendedPolicy && name != disabledPolicy {
			return true
		}
	}
	return len(r.othersOf(kindPolicy, e.Policies))+len(r.othersOf(kindGroup, e.Groups)) > 0
}
