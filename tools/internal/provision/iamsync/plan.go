package iamsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar/s3gw/iam/directory"
)

// Plan is one comparison of a wanted state with an account.
type Plan struct {
	// Steps are in the order in which they must be done.
	Steps []Step
	// Problems are what would make steps fail. Check adds those that only the gateway knows.
	Problems []Problem
	// Revoked are the wanted access keys that would bring back a revoked one. No step does that.
	Revoked []Problem

	account    *Account
	state      State
	policies   map[string]*Policy
	principals map[Ref]*Principal
	changing   map[Ref]bool      // the entities whose permissions change
	needs      map[Ref][]Ref     // the policies and groups that give a principal its permissions
	arns       map[string]string // of the policies that the plan has created
}

// Plan returns the steps that lead to a state. It only reads.
func (a *Account) Plan(ctx context.Context, want State) (*Plan, error) {
	p := &Plan{account: a, state: want, policies: map[string]*Policy{}, principals: map[Ref]*Principal{},
		changing: map[Ref]bool{}, needs: map[Ref][]Ref{}, arns: map[string]string{}}
	for i := range want.Policies {
		p.policies[want.Policies[i].Name] = &want.Policies[i]
		if err := p.policy(ctx, &want.Policies[i]); err != nil {
			return nil, err
		}
	}
	for i := range want.Groups {
		if err := p.principal(ctx, KindGroup, &want.Groups[i]); err != nil {
			return nil, err
		}
	}
	for i := range want.Users {
		if err := p.principal(ctx, KindUser, &want.Users[i]); err != nil {
			return nil, err
		}
	}
	if err := p.markMoves(ctx); err != nil {
		return nil, err
	}
	if err := p.checkRemovals(ctx); err != nil {
		return nil, err
	}
	slices.SortStableFunc(p.Steps, func(a, b Step) int { return cmp.Compare(a.Phase, b.Phase) })
	return p, nil
}

func (p *Plan) add(phase Phase, change Change, requests ...request) {
	p.Steps = append(p.Steps, Step{phase, change, requests})
}

func (p *Plan) problem(s Subject, err error) { p.Problems = append(p.Problems, Problem{s, err}) }

// existing returns nil for a free name, and false for a name that cannot be used.
func (p *Plan) existing(ref Ref) (e *Entity, usable bool) {
	e = p.account.Holder(ref.Kind, ref.Name)
	switch {
	case e != nil && e.Name != ref.Name:
		p.problem(Subject{Ref: ref}, fmt.Errorf("the cluster has the %s, and names must differ in more than case: use that spelling", ref.Kind.Item(e.Name)))
		return nil, false
	case e != nil && e.SignOn:
		p.problem(Subject{Ref: ref}, fmt.Errorf("the %s belongs to single sign-on: choose another name", ref.Kind.Item(e.Name)))
		return nil, false
	}
	return e, true
}

func (p *Plan) create(ref Ref, d Declaration, parameters ...string) {
	r := request{action: "Create" + string(ref.Kind), parameters: append(parameters, string(ref.Kind)+"Name", ref.Name, "Path", d.Path)}
	if p.account.Marks {
		r.parameters = append(r.parameters, "Origin", d.Mark.Origin, "Note", d.Mark.Note)
	}
	if p.state.Concurrent {
		r.done = "EntityAlreadyExists"
	}
	p.changing[ref] = true
	p.add(Creating, Change{Subject: Subject{Ref: ref}, Action: Create}, r)
}

func (p *Plan) remark(e *Entity, d Declaration) {
	if !d.Remark || d.Remove || !p.account.Marks || e.Mark == d.Mark {
		return
	}
	r := request{action: "Update" + string(e.Kind), parameters: []string{string(e.Kind) + "Name", e.Name}}
	if e.Kind == KindPolicy {
		r = request{action: "SetDefaultPolicyVersion", parameters: []string{"PolicyArn", e.ARN, "VersionId", e.version}}
	}
	r.parameters = append(r.parameters, "Origin", d.Mark.Origin, "Note", d.Mark.Note)
	p.add(Marking, Change{Subject: Subject{Ref: e.Ref, Field: FieldMark}, Action: Update, From: e.Origin, To: d.Mark.Origin}, r)
}

func (p *Plan) policy(ctx context.Context, want *Policy) error {
	ref := Ref{KindPolicy, want.Name}
	e, usable := p.existing(ref)
	switch {
	case !usable, e == nil && want.Remove:
		return nil
	case e == nil:
		p.create(ref, want.Declaration, "PolicyDocument", want.Document)
		return nil
	case want.Remove:
		requests, err := p.trimVersions(ctx, e, 0)
		p.add(RemovingPolicies, Change{Subject: Subject{Ref: ref}, Action: Remove},
			append(requests, request{action: "DeletePolicy", parameters: []string{"PolicyArn", e.ARN}, done: "NoSuchEntity"})...)
		return err
	case want.Path != "" && want.Path != e.Path:
		p.problem(Subject{Ref: ref, Field: FieldPath}, fmt.Errorf("the %s has the path %s, which cannot change", KindPolicy.Item(e.Name), e.Path))
		return nil
	}
	p.remark(e, want.Declaration)
	if want.Document == "" {
		return nil
	}
	if err := p.account.Load(ctx, e); err != nil || SameDocument(e.Document, want.Document) {
		return err
	}
	requests, err := p.trimVersions(ctx, e, directory.VersionsMax-2)
	requests = append(requests, request{action: "CreatePolicyVersion", parameters: []string{"PolicyArn", e.ARN, "PolicyDocument", want.Document, "SetAsDefault", "true"}})
	p.changing[ref] = true
	p.add(Creating, Change{Subject: Subject{Ref: ref, Field: FieldDocument}, Action: Update, From: Canonical(e.Document), To: Canonical(want.Document)}, requests...)
	return err
}

// trimVersions deletes all but the newest few of a policy's former versions.
func (p *Plan) trimVersions(ctx context.Context, e *Entity, keep int) (requests []request, err error) {
	r, err := p.account.get(ctx, "ListPolicyVersions", "PolicyArn", e.ARN)
	for _, v := range r.Versions {
		switch {
		case v.IsDefaultVersion:
		case keep > 0:
			keep--
		default:
			requests = append(requests, request{action: "DeletePolicyVersion", parameters: []string{"PolicyArn", e.ARN, "VersionId", v.VersionId}, done: "NoSuchEntity"})
		}
	}
	return requests, err
}

// checkRemovals finds the groups and policies that would still be in use. It reads them after the
// principals, so that a concurrent run cannot make them seem so.
func (p *Plan) checkRemovals(ctx context.Context) error {
	for _, s := range p.Steps {
		switch s.Phase {
		case RemovingGroups:
			members, err := p.account.Members(ctx, s.Name)
			if err != nil {
				return err
			}
			staying := slices.DeleteFunc(members, func(name string) bool {
				u := p.principals[Ref{KindUser, name}]
				return u != nil && (u.Remove || u.Groups != nil && !slices.Contains(u.Groups, s.Name))
			})
			if len(staying) > 0 {
				p.problem(s.Subject, &MembersError{s.Name, staying})
			}
		case RemovingPolicies:
			r, err := p.account.get(ctx, "GetPolicy", "PolicyArn", p.arnOf(s.Name))
			if err != nil {
				return err
			}
			if r.Policy.AttachmentCount > p.detachments(s.Name) {
				p.problem(s.Subject, errors.New("it is still attached: first take it out of the policies and boundaries of its users, groups and roles"))
			}
		}
	}
	return nil
}

// MembersError says that a group cannot be removed. Its members are not taken out, because it may deny them something.
type MembersError struct {
	Group   string
	Members []string
}

func (e *MembersError) Error() string { return "the group " + e.Group + " still has members" }

// detachments counts the uses of a policy that the plan ends.
func (p *Plan) detachments(policy string) (n int) {
	for ref, want := range p.principals {
		e := p.account.Find(ref.Kind, ref.Name)
		if e == nil {
			continue
		}
		if slices.Contains(e.Policies, policy) && (want.Remove || want.Policies != nil && !slices.Contains(want.Policies, policy)) {
			n++
		}
		if e.Boundary == policy && (want.Remove || want.Boundary != nil && *want.Boundary != policy) {
			n++
		}
	}
	return n
}
