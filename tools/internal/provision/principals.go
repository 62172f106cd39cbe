package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ashlar/s3gw/iam/directory"
	"ashlar/tools/internal/ui"
)

func (p *plan) identities(ctx context.Context) (err error) {
	if len(p.file.Policies)+len(p.file.Groups)+len(p.file.Users) == 0 {
		return nil
	}
	if p.account, err = p.readAccount(ctx); err != nil {
		return err
	}
	for name, want := range sorted(p.file.Policies) {
		if err := p.policy(ctx, name, want); err != nil {
			return want.at("", err)
		}
	}
	for name, want := range sorted(p.file.Groups) {
		if err := p.principal(ctx, kindGroup, name, &user{principal: *want}); err != nil {
			return want.at("", err)
		}
	}
	for name, want := range sorted(p.file.Users) {
		if err := p.principal(ctx, kindUser, name, want); err != nil {
			return want.at("", err)
		}
	}
	return nil
}

// existing returns nil for a free name.
func (p *plan) existing(k kind, name string) (*entity, error) {
	e := p.account.entities[k][strings.ToLower(name)]
	switch {
	case e != nil && e.name() != name:
		return nil, fmt.Errorf("the cluster has the %s, and names must differ in more than case: use that spelling", k.item(e.name()))
	case e != nil && e.SignOn != nil:
		return nil, fmt.Errorf("the %s belongs to single sign-on: choose another name", k.item(name))
	}
	return e, nil
}

func (p *plan) policy(ctx context.Context, name string, want *managedPolicy) error {
	a, item := p.account, kindPolicy.item(name)
	e, err := p.existing(kindPolicy, name)
	switch {
	case err != nil, e == nil && want.Remove:
		return err
	case e == nil:
		p.add(creating, &want.position, Change{Action: create, Item: item}, func() error {
			return a.create(ctx, kindPolicy, name, "Path", want.Path, "PolicyDocument", string(want.Document))
		})
		return nil
	case want.Remove:
		p.add(removingPolicies, &want.position, Change{Action: remove, Item: item}, func() error { return a.deletePolicy(ctx, e.Arn) })
		return nil
	case want.Path != "" && want.Path != e.Path:
		return want.at("path", fmt.Errorf("the %s has the path %s, which cannot change", item, e.Path))
	}
	has, err := a.readPolicy(ctx, e)
	if err == nil && has != want.Document {
		p.add(creating, &want.position, Change{update, item, "document", show(has), show(want.Document)}, func() error {
			if err := a.trimVersions(ctx, e.Arn, directory.VersionsMax-2); err != nil {
				return err
			}
			err := a.Do(ctx, "CreatePolicyVersion", nil, "PolicyArn", e.Arn, "PolicyDocument", string(want.Document), "SetAsDefault", "true")
			if codeOf(err) == "LimitExceeded" && strings.Contains(err.Error(), "versions") { // another run has added one
				return errUnsettled
			}
			return err
		})
	}
	return err
}

func (a *account) deletePolicy(ctx context.Context, arn string) error {
	p, err := a.ShowPolicy(ctx, arn)
	if err == nil && p.Attached > 0 {
		return errors.New("it is still attached: first take it out of the policies of its users, groups and roles")
	} else if err == nil {
		err = a.trimVersions(ctx, arn, 0)
	}
	if err != nil {
		return unless(err, "NoSuchEntity")
	}
	return a.delete(ctx, "DeletePolicy", "PolicyArn", arn)
}

// principalPlan plans the steps for one user or group.
type principalPlan struct {
	*plan
	kind      kind
	name      string
	exists    bool
	has, want *user
}

func (p *plan) principal(ctx context.Context, k kind, name string, want *user) error {
	e, err := p.existing(k, name)
	if err != nil || e == nil && want.Remove {
		return err
	}
	pp := &principalPlan{plan: p, kind: k, name: name, exists: e != nil, has: &user{}, want: want}
	if e == nil {
		p.add(creating, &want.position, Change{Action: create, Item: k.item(name)}, func() error { return p.account.create(ctx, k, name, "Path", want.Path) })
	} else if pp.has, err = p.account.readPrincipal(ctx, k, e); err != nil {
		return err
	}
	switch {
	case want.Remove && k == kindUser:
		return pp.removeUser(ctx)
	case want.Remove:
		return pp.removeGroup(ctx)
	case e != nil && want.Path != "":
		pp.set("path", e.Path, want.Path, func() error { return pp.do(ctx, "Update*", "NewPath", want.Path) })
	}
	if err := pp.permissions(ctx); err != nil {
		return err
	}
	for _, key := range want.Keys {
		if err := pp.key(ctx, key); err != nil {
			return key.at("", fmt.Errorf("access key %s: %w", key.ID, err))
		}
	}
	return nil
}

// do sends an action about the principal. * stands for its kind.
func (p *principalPlan) do(ctx context.Context, action string, parameters ...string) error {
	return p.account.Do(ctx, strings.Replace(action, "*", string(p.kind), 1), nil, append(parameters, string(p.kind)+"Name", p.name)...)
}

// set adds a step if two values differ.
func (p *principalPlan) set(key string, has, want any, do func() error) {
	p.setIn(granting, key, has, want, do)
}

func (p *principalPlan) setIn(when phase, key string, has, want any, do func() error) {
	change := Change{update, p.kind.item(p.name), key, show(has), show(want)}
	if change.From == change.To {
		return
	}
	if !p.exists {
		change.Action, change.From = create, ""
	}
	p.add(when, &p.want.position, change, do)
}

// references checks that policies or groups exist after the run, and returns their sorted names.
func (p *principalPlan) references(k kind, key string, names ...string) ([]string, error) {
	names = slices.Clone(names)
	for i, name := range names {
		declared := value(p.file.Groups[name]).declaration
		if k == kindPolicy {
			declared = value(p.file.Policies[name]).declaration
		}
		switch builtin := strings.TrimPrefix(name, builtinARN); {
		case declared.Remove:
			return nil, p.want.at(key, fmt.Errorf("line %d removes the %s: take it out here", declared.line, k.item(name)))
		case declared.line != 0, p.account.find(k, name) != nil:
		case k != kindPolicy || !p.account.builtin[builtin]:
			return nil, p.want.at(key, fmt.Errorf("neither the file nor the cluster has the %s", k.item(name)))
		case p.file.Policies[builtin] == nil:
			names[i] = p.account.policyName(builtinARN + builtin)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (p *principalPlan) permissions(ctx context.Context) error {
	has, want := p.has, p.want
	policies, errPolicies := p.references(kindPolicy, "policies", want.Policies...)
	groups, errGroups := p.references(kindGroup, "groups", want.Groups...)
	if err := cmp.Or(errPolicies, errGroups, p.boundary(ctx)); err != nil {
		return err
	}
	if want.Inline != nil {
		others := maps.Clone(has.Inline)
		if want.Inline[grantsPolicy] == "" {
			delete(others, grantsPolicy)
		}
		p.set("inline-policies", others, want.Inline, func() error { return p.setInline(ctx, others, want.Inline) })
	}
	if want.Policies != nil {
		p.set("policies", has.Policies, policies, func() error { return p.setPolicies(ctx, policies) })
	}
	if want.Groups != nil {
		p.set("groups", has.Groups, groups, func() error {
			return replace(without(groups, has.Groups), without(has.Groups, groups), "AddUserToGroup", "RemoveUserFromGroup",
				func(action, group string) error { return p.do(ctx, action, "GroupName", group) })
		})
	}
	if want.Buckets != nil {
		var from any = has.Inline[grantsPolicy]
		if g := grantsIn(has.Inline[grantsPolicy]); g != nil {
			from = g
		}
		p.set("buckets", from, want.Buckets, func() error {
			if len(want.Buckets) == 0 {
				return unless(p.do(ctx, "Delete*Policy", "PolicyName", grantsPolicy), "NoSuchEntity")
			}
			return p.setInline(ctx, nil, map[string]document{grantsPolicy: want.Buckets.document()})
		})
	}
	return nil
}

func (p *principalPlan) boundary(ctx context.Context) error {
	if p.want.Boundary == nil {
		return nil
	}
	list := func(name *string) []string { return without([]string{value(name)}, []string{""}) }
	want, err := p.references(kindPolicy, "boundary", list(p.want.Boundary)...)
	if len(want) == 0 {
		p.setIn(unbounding, "boundary", list(p.has.Boundary), want, func() error { return unless(p.do(ctx, "Delete*PermissionsBoundary"), "NoSuchEntity") })
		return err
	}
	p.set("boundary", list(p.has.Boundary), want, func() error {
		return p.withPolicy(ctx, "Put*PermissionsBoundary", "PermissionsBoundary", want[0])
	})
	return err
}

func (p *principalPlan) withPolicy(ctx context.Context, action, parameter, name string) error {
	arn, err := p.account.policyARN(ctx, name, p.file.Policies[name] != nil)
	if err != nil {
		return err
	}
	return p.do(ctx, action, parameter, arn)
}

func (p *principalPlan) setPolicies(ctx context.Context, want []string) error {
	return replace(without(want, p.has.Policies), without(p.has.Policies, want), "Attach*Policy", "Detach*Policy",
		func(action, name string) error { return p.withPolicy(ctx, action, "PolicyArn", name) })
}

func (p *principalPlan) setInline(ctx context.Context, has, want map[string]document) error {
	changed := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(name string) bool { return has[name] == want[name] })
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(has)), func(name string) bool { return want[name] != "" })
	return replace(changed, gone, "Put*Policy", "Delete*Policy", func(action, name string) error {
		return p.do(ctx, action, "PolicyName", name, "PolicyDocument", string(want[name]))
	})
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}

// replace adds before it removes, so that neither a permission nor a denial lapses in between.
// If both do not fit into IAM's limits, it fails and removes nothing.
func replace(added, removed []string, add, remove string, do func(action, name string) error) error {
	for _, name := range added {
		if err := do(add, name); codeOf(err) == "LimitExceeded" && len(removed) > 0 {
			return fmt.Errorf("%w (remove %s in a run of its own first)", err, ui.Some(removed))
		} else if err != nil {
			return err
		}
	}
	for _, name := range removed {
		if err := unless(do(remove, name), "NoSuchEntity"); err != nil {
			return err
		}
	}
	return nil
}

func (p *principalPlan) removeUser(ctx context.Context) error {
	r, err := p.account.get(ctx, "ListAccessKeys", "UserName", p.name)
	if slices.Contains(r.Keys, p.Gateway.AccessKey) {
		return errOwnKey
	}
	p.add(revoking, &p.want.position, Change{Action: remove, Item: p.kind.item(p.name)}, func() error {
		for range roundsMax {
			// NoSuchEntity means that another run has removed a part of the user, or all of it.
			if _, err := p.account.DeleteUser(ctx, p.name, true); codeOf(err) != "NoSuchEntity" {
				return err
			}
			if err := p.do(ctx, "Get*"); err != nil {
				return unless(err, "NoSuchEntity")
			}
		}
		return errUnsettled
	})
	return err
}

// removeGroup changes no membership that the file does not declare: the group may deny something.
func (p *principalPlan) removeGroup(ctx context.Context) error {
	checkMembers := func(leaves func(*user) bool) error {
		r, err := p.account.get(ctx, "GetGroup", "GroupName", p.name)
		staying := slices.DeleteFunc(convert(r.Users, (*entity).name), func(name string) bool { return leaves(p.file.Users[name]) })
		if len(staying) > 0 {
			return fmt.Errorf("the group %s still has members: declare the groups of %s without it", p.name, ui.Some(staying))
		}
		return unless(err, "NoSuchEntity")
	}
	p.add(removingGroups, &p.want.position, Change{Action: remove, Item: p.kind.item(p.name)}, func() error {
		if err := checkMembers(func(*user) bool { return false }); err != nil {
			return err
		}
		return cmp.Or(p.setPolicies(ctx, nil), p.setInline(ctx, p.has.Inline, nil), p.account.delete(ctx, "DeleteGroup", "GroupName", p.name))
	})
	return checkMembers(func(u *user) bool { return u != nil && (u.Remove || u.Groups != nil) })
}
