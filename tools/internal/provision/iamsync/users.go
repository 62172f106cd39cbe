package iamsync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/tools/internal/cli/ui"
)

// DenyAll is the document of Principal.Suspension.
const DenyAll = directory.DenyAll

// principalPlan plans the steps for one user or group.
type principalPlan struct {
	*Plan
	want *Principal
	// has is empty unless the principal exists.
	has    *Entity
	exists bool
}

func (p *Plan) principal(ctx context.Context, kind Kind, want *Principal) error {
	ref := Ref{kind, want.Name}
	e, usable := p.existing(ref)
	if !usable || e == nil && want.Remove {
		return nil
	}
	p.principals[ref] = want
	pp := &principalPlan{Plan: p, want: want, has: e, exists: e != nil}
	if e == nil {
		pp.has = &Entity{Ref: ref}
		p.create(ref, want.Declaration)
	} else if err := pp.load(ctx); err != nil {
		return err
	}
	if want.Remove {
		pp.remove()
		return nil
	}
	if pp.exists {
		p.remark(e, want.Declaration)
	}
	if pp.exists && want.Path != "" && want.Path != e.Path {
		pp.change(Granting, FieldPath, e.Path, want.Path, pp.request("Update*", "NewPath", want.Path))
	}
	pp.boundary()
	pp.permissions()
	pp.suspension()
	for _, k := range want.Keys {
		if err := pp.key(ctx, k); err != nil {
			return fmt.Errorf("access key %s: %w", k.ID, err)
		}
	}
	return nil
}

func (p *principalPlan) load(ctx context.Context) error {
	if err := p.account.Load(ctx, p.has); err != nil {
		return err
	}
	if p.want.Remove || p.want.Boundary != nil {
		if err := p.account.LoadBoundary(ctx, p.has); err != nil {
			return err
		}
	}
	if p.want.Remove || len(p.want.Keys) > 0 {
		return p.account.LoadKeys(ctx, p.has)
	}
	return nil
}

// request returns an action about the principal. * stands for its kind.
func (p *principalPlan) request(action string, parameters ...string) request {
	kind := string(p.has.Kind)
	return request{action: strings.Replace(action, "*", kind, 1), parameters: append(parameters, kind+"Name", p.has.Name)}
}

// removal is a request that succeeds if its object is already gone.
func (p *principalPlan) removal(action string, parameters ...string) request {
	r := p.request(action, parameters...)
	r.done = "NoSuchEntity"
	return r
}

func withPolicy(r request, parameter, policy string) request {
	r.policyParameter, r.policy = parameter, policy
	return r
}

func (p *principalPlan) subject(field string) Subject { return Subject{Ref: p.has.Ref, Field: field} }

// change adds a step that affects the principal's permissions, unless it has no requests.
func (p *principalPlan) change(phase Phase, field string, from, to any, requests ...request) {
	if len(requests) == 0 {
		return
	}
	change := Change{Subject: p.subject(field), Action: Update, From: from, To: to}
	if !p.exists {
		change.Action, change.From = Create, nil
	}
	p.changing[p.has.Ref] = true
	p.add(phase, change, requests...)
}

func (p *principalPlan) boundary() {
	switch has, want := p.has.Boundary, p.want.Boundary; {
	case want == nil || *want == has:
	case *want == "":
		p.change(Unbounding, FieldBoundary, has, "", p.removal("Delete*PermissionsBoundary"))
	default:
		p.change(Granting, FieldBoundary, has, *want, withPolicy(p.request("Put*PermissionsBoundary"), "PermissionsBoundary", *want))
	}
}

// permissions adds before it removes, so that neither a permission nor a denial lapses in between.
func (p *principalPlan) permissions() {
	has, want := p.has, p.want
	policiesMax, groupsMax := directory.LinksMax(cmp.Or(want.Path, has.Path))
	inline := maps.Clone(has.Inline)
	if inline == nil {
		inline = map[string]string{}
	}
	for _, set := range want.Inline {
		p.inline(set, inline)
	}
	if want.Policies != nil {
		added, removed := p.exchange(FieldPolicies, has.Policies, want.Policies, policiesMax)
		var requests []request
		for _, name := range added {
			requests = append(requests, withPolicy(p.request("Attach*Policy"), "PolicyArn", name))
		}
		p.change(Granting, FieldPolicies, has.Policies, want.Policies, append(requests, p.detach(removed)...)...)
	}
	if want.Groups != nil {
		added, removed := p.exchange(FieldGroups, has.Groups, want.Groups, groupsMax)
		var requests []request
		for _, name := range added {
			requests = append(requests, p.request("AddUserToGroup", "GroupName", name))
		}
		p.change(Granting, FieldGroups, has.Groups, want.Groups, append(requests, p.leave(removed)...)...)
	}
	var needs []Ref
	for _, name := range want.Policies {
		needs = append(needs, Ref{KindPolicy, name})
	}
	for _, name := range want.Groups {
		needs = append(append(needs, Ref{KindGroup, name}), p.needs[Ref{KindGroup, name}]...)
	}
	p.needs[has.Ref] = needs
}

func (p *principalPlan) detach(policies []string) (requests []request) {
	for _, name := range policies {
		requests = append(requests, withPolicy(p.removal("Detach*Policy"), "PolicyArn", name))
	}
	return requests
}

func (p *principalPlan) leave(groups []string) (requests []request) {
	for _, name := range groups {
		requests = append(requests, p.removal("RemoveUserFromGroup", "GroupName", name))
	}
	return requests
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}

// exchange also checks that the old and the new entries of a list fit into its limit together.
func (p *principalPlan) exchange(field string, has, want []string, limit int) (added, removed []string) {
	added, removed = without(want, has), without(has, want)
	switch {
	case len(added) == 0 || len(has)+len(added) <= limit:
	case len(want) > limit:
		p.problem(p.subject(field), fmt.Errorf("it would have %d, and the limit is %d", len(want), limit))
	default:
		p.problem(p.subject(field), fmt.Errorf("the old and the new ones together exceed the limit of %d: remove %s in a run of its own first", limit, ui.Some(removed)))
	}
	return added, removed
}

// inline plans one set. stored has all inline policies before the step, and is updated.
func (p *principalPlan) inline(set InlineSet, stored map[string]string) {
	from, to := map[string]string{}, map[string]string{}
	var puts, deletes []request
	var removed []string
	for _, name := range slices.Sorted(maps.Keys(set.Documents)) {
		has, want := stored[name], set.Documents[name]
		if has != "" {
			from[name] = Canonical(has)
		}
		if want != "" {
			to[name] = Canonical(want)
		}
		switch {
		case from[name] == to[name]:
		case want == "":
			removed = append(removed, name)
			deletes = append(deletes, p.removal("Delete*Policy", "PolicyName", name))
		default:
			puts = append(puts, p.request("Put*Policy", "PolicyName", name, "PolicyDocument", want))
			stored[name] = want
			p.checkInlineSize(set.Field, stored)
		}
	}
	for _, name := range removed {
		delete(stored, name)
	}
	p.change(Granting, set.Field, from, to, append(puts, deletes...)...)
}

func (p *principalPlan) checkInlineSize(field string, stored map[string]string) {
	size, limit := 0, directory.InlineBytesMax(directory.User)
	if p.has.Kind == KindGroup {
		limit = directory.InlineBytesMax(directory.Group)
	}
	for _, document := range stored {
		size += policy.Solid([]byte(document))
	}
	if size > limit {
		p.problem(p.subject(field), fmt.Errorf("its old and new inline policies have %d characters together, and the limit is %d: "+
			"use a managed policy, or remove the old ones in a run of their own first", size, limit))
	}
}

// suspension follows permissions, and the planning of all policies and groups.
func (p *principalPlan) suspension() {
	name, ref := p.want.Suspension, p.has.Ref
	if name == "" || !p.exists && !p.want.Suspended { // a new user has no key until the end
		return
	}
	changes := p.changing[ref] || slices.ContainsFunc(p.needs[ref], func(r Ref) bool { return p.changing[r] })
	suspended := p.has.Inline[name] != ""
	if !suspended && (changes || p.want.Suspended) {
		phase := Revoking
		if !p.exists {
			phase = Creating
		}
		p.add(phase, Change{Subject: p.subject(FieldSuspended), Action: Update, From: false, To: true},
			p.request("Put*Policy", "PolicyName", name, "PolicyDocument", DenyAll))
		suspended = true
	}
	if suspended && !p.want.Suspended {
		p.add(Resuming, Change{Subject: p.subject(FieldSuspended), Action: Update, From: true, To: false}, p.removal("Delete*Policy", "PolicyName", name))
	}
}

// remove deletes the keys first, so that a user is locked out before it loses a denial.
func (p *principalPlan) remove() {
	var requests []request
	for _, k := range p.has.Keys {
		if k.ID == p.account.client.AccessKey {
			p.problem(p.subject(""), ErrOwnKey)
		}
		requests = append(requests, p.removal("DeleteAccessKey", "AccessKeyId", k.ID))
	}
	requests = slices.Concat(requests, p.detach(p.has.Policies), p.leave(p.has.Groups))
	for _, name := range slices.Sorted(maps.Keys(p.has.Inline)) {
		requests = append(requests, p.removal("Delete*Policy", "PolicyName", name))
	}
	phase := Revoking
	if p.has.Kind == KindGroup {
		phase = RemovingGroups
	}
	p.add(phase, Change{Subject: p.subject(""), Action: Remove}, append(requests, p.removal("Delete*"))...)
}
