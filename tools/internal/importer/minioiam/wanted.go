package minioiam

// The state that the export's identities should have at the destination.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/minioapi"
	"ashlar/tools/internal/provision/iamsync"
)

// fieldInline names the step for rootPolicy and disabledPolicy.
const fieldInline = "inline policies"

func (r *Part) planWanted() {
	for source, p := range sorted(r.wants[kindPolicy]) {
		want := iamsync.Policy{Declaration: r.declare(p.name, p.path), Document: p.document}
		if r.settle(kindPolicy, source, p) {
			r.state.Policies = append(r.state.Policies, want)
		}
	}
	for source, p := range sorted(r.wants[kindGroup]) {
		want := r.principal(p)
		inline := map[string]string{disabledPolicy: ""}
		if p.disabled {
			inline[disabledPolicy] = iamsync.DenyAll
		}
		want.Inline, want.Groups = []iamsync.InlineSet{{Field: fieldInline, Documents: inline}}, nil
		if r.settle(kindGroup, source, p) {
			r.state.Groups = append(r.state.Groups, want)
		}
		if p.disabled && len(r.groups[source].Members) > 0 {
			r.report(Note, kindGroup.Item(source), "it is disabled, so its members have no access, as at MinIO since mid-2024")
		}
	}
	for source, p := range sorted(r.wants[kindUser]) {
		r.planUser(source, p)
	}
}

func (r *Part) declare(name, path string) iamsync.Declaration {
	return iamsync.Declaration{Name: name, Path: path, Mark: r.own.entity(time.Time{}), Remark: true}
}

// settle prints what differs about an entity. It returns false for one that is incomplete and new,
// which is not created.
func (r *Part) settle(kind iamsync.Kind, source string, p *planned) (exists bool) {
	switch item := kind.Item(source); {
	case p.err != nil && kind == kindUser && p.has != nil:
		r.report(Failed, item, p.err.Error()+staysSuspended)
	case p.err != nil:
		r.report(Failed, item, p.err.Error())
	case p.name != source && p.rival != nil:
		r.report(Changed, item, "its name is "+p.name+" here, because the destination has "+describeOwner(p.rival, strings.ToLower(string(kind))+" of this name"))
	case p.name != source:
		r.report(Changed, item, "its name is "+p.name+" here")
	}
	return p.err == nil || p.has != nil
}

// principal gives a user or group exactly the export's policies and groups, besides those that are
// not this source's.
func (r *Part) principal(p *planned) iamsync.Principal {
	want := iamsync.Principal{Declaration: r.declare(p.name, p.path)}
	has := &iamsync.Entity{}
	if p.has != nil {
		has = p.has
	}
	want.Policies = r.links(p, kindPolicy, p.policies, has.Policies)
	want.Groups = r.links(p, kindGroup, p.groups, has.Groups)
	if max(len(want.Policies), len(want.Groups), len(p.keys)) > listMax {
		p.fail(fmt.Errorf("it has more than %d policies, groups or service accounts: reduce them at the source", listMax))
		want.Policies, want.Groups = nil, nil
	}
	return want
}

// links returns the names here of a principal's policies or groups. If one of them has failed, so does the
// principal, because that one may deny something.
func (r *Part) links(p *planned, kind iamsync.Kind, sources, has []string) []string {
	names := r.othersOf(kind, has)
	if p.has != nil && isOlder(p.has) { // an older release attached those too, and the export has replaced them
		names = slices.DeleteFunc(names, func(name string) bool {
			e := r.account.Find(kind, name)
			return e != nil && isOlder(e)
		})
	}
	for _, source := range sources {
		linked := r.wants[kind][source]
		if linked.err != nil {
			p.fail(fmt.Errorf("its %s was not imported", kind.Item(source)))
		}
		if linked.err == nil || linked.has != nil {
			names = append(names, linked.name)
		}
	}
	slices.Sort(names)
	return names
}

func (r *Part) planUser(source string, p *planned) {
	want := r.principal(p)
	want.Inline = []iamsync.InlineSet{{Field: fieldInline, Documents: map[string]string{rootPolicy: p.document}}}
	want.Suspension, want.Suspended = suspendedPolicy, p.err != nil
	if p.inactive && p.has != nil && slices.ContainsFunc(p.has.Keys, func(k iamsync.ListedKey) bool { return k.Origin == minioapi.Origin }) {
		want.Suspended = true // the import leaves the status of those keys alone
		r.report(Changed, kindUser.Item(source), "it is suspended, because it is disabled at the source and has service accounts from here")
	}
	if p.err == nil {
		want.Keys = r.wantedKeys(p)
	}
	if p.has != nil {
		want.Keys = append(want.Keys, r.otherKeys(p.has, want.Keys)...)
	}
	if (p.inactive || p.dormant) && p.has != nil && !want.Suspended {
		r.reportWorkingKeys(source, p.has, want.Keys)
	}
	if r.settle(kindUser, source, p) {
		r.state.Users = append(r.state.Users, want)
	}
	if p.err != nil {
		return
	}
	if p.dormant {
		r.report(Changed, kindUser.Item(source), "its imported access keys are inactive, because MinIO uses LDAP and therefore rejects its local users")
	}
	r.reportNotes(kindUser.Item(source), r.policiesOf(p))
}

// reportWorkingKeys prints the keys that the import leaves active although the source rejects their user.
func (r *Part) reportWorkingKeys(source string, u *iamsync.Entity, wanted []iamsync.Key) {
	for _, k := range u.Keys {
		if k.Active() && !slices.ContainsFunc(wanted, func(w iamsync.Key) bool { return w.ID == k.ID }) {
			r.report(Changed, kindUser.Item(source), "the source rejects this user, but its access key "+k.ID+
				" was created here and stays active: to end its access, run `ashlar key deactivate "+u.Name+" "+k.ID+"`")
		}
	}
}

// reportNotes prints what the translation has changed in the policies of a user or a group of people.
func (r *Part) reportNotes(item string, policies []string) {
	for _, name := range policies {
		for _, note := range r.wants[kindPolicy][name].notes {
			r.report(Changed, item, note+" (policy "+name+")")
		}
	}
}

// policiesOf returns MinIO's names of the policies that a user has itself or through its groups.
func (r *Part) policiesOf(p *planned) []string {
	policies := slices.Clone(p.policies)
	for _, name := range p.groups {
		policies = append(policies, r.wants[kindGroup][name].policies...)
	}
	slices.Sort(policies)
	return slices.Compact(policies)
}
