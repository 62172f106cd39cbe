package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/provision/iamsync"
)

// origin marks the identities and access keys that a file has created.
const origin = "provision"

// identities turns a file's users, groups and policies into steps.
type identities struct {
	*File
	account *iamsync.Account
}

func (p *plan) identities(ctx context.Context) error {
	if len(p.file.Policies)+len(p.file.Groups)+len(p.file.Users) == 0 {
		return nil
	}
	account, err := iamsync.Read(ctx, iamsync.NewClient(p.Gateway))
	if err != nil {
		return err
	}
	ids := identities{p.file, account}
	state, err := ids.state(ctx)
	if err != nil {
		return err
	}
	planned, err := account.Plan(ctx, state)
	if err == nil && len(planned.Problems) == 0 {
		err = planned.Check(ctx)
	}
	if err != nil {
		return err
	}
	if len(planned.Problems) > 0 {
		return ids.explainProblem(planned.Problems[0])
	}
	for _, problem := range planned.Revoked {
		p.revoked = append(p.revoked, ids.explainProblem(problem))
	}
	for _, s := range planned.Steps {
		if err := ids.checkOwner(s.Change); err != nil {
			return ids.explainProblem(iamsync.Problem{Subject: s.Subject, Err: err})
		}
		p.add(s.Phase, ids.positionOf(s.Subject), ids.describe(s.Change), func() error { return planned.Do(ctx, s, p.Unsaved) })
	}
	return nil
}

func (ids identities) state(ctx context.Context) (iamsync.State, error) {
	state := iamsync.State{Concurrent: true}
	if len(ids.Buckets) > 0 {
		state.Actions = []string{"s3:ListAllMyBuckets"}
	}
	for name, p := range sorted(ids.Policies) {
		state.Policies = append(state.Policies, iamsync.Policy{Declaration: p.wanted(name), Document: string(p.Document)})
	}
	for name, g := range sorted(ids.Groups) {
		want, err := ids.principal(ctx, kindGroup, name, &user{principal: *g})
		if err != nil {
			return state, g.at("", err)
		}
		state.Groups = append(state.Groups, want)
	}
	for name, u := range sorted(ids.Users) {
		want, err := ids.principal(ctx, kindUser, name, u)
		if err != nil {
			return state, u.at("", err)
		}
		state.Users = append(state.Users, want)
	}
	return state, nil
}

func (d *declaration) wanted(name string) iamsync.Declaration {
	return iamsync.Declaration{Name: name, Path: d.Path, Remove: d.Remove, Mark: iamsync.Mark{Origin: origin}, Remark: d.TakeOver}
}

func (ids identities) principal(ctx context.Context, k kind, name string, u *user) (want iamsync.Principal, err error) {
	want.Declaration = u.wanted(name)
	if u.Remove {
		return want, nil
	}
	if want.Policies, err = ids.references(kindPolicy, u.Policies); err != nil {
		return want, u.at("policies", err)
	}
	if want.Groups, err = ids.references(kindGroup, u.Groups); err != nil {
		return want, u.at("groups", err)
	}
	want.Boundary = u.Boundary
	if value(u.Boundary) != "" {
		names, err := ids.references(kindPolicy, []string{*u.Boundary})
		if err != nil {
			return want, u.at("boundary", err)
		}
		want.Boundary = &names[0]
	}
	has := &iamsync.Entity{}
	if e := ids.account.Find(k, name); e != nil {
		if err := ids.account.Load(ctx, e); err != nil {
			return want, err
		}
		has = e
	}
	want.Inline = u.inlineSets(has.Inline)
	for _, key := range u.Keys {
		wanted := key.wanted(u.TakeOver)
		if value(key.Expires).past() && !key.Remove {
			if wanted, err = ids.expiredKey(ctx, has, key.ID); err != nil {
				return want, key.at("", err)
			}
		}
		want.Keys = append(want.Keys, wanted)
	}
	return want, nil
}

// references checks that policies or groups exist after the run, and returns them as package iamsync names them.
func (ids identities) references(k kind, names []string) ([]string, error) {
	names = slices.Clone(names)
	for i, name := range names {
		declared := ids.declarationOf(iamsync.Ref{Kind: k, Name: name})
		switch builtin := strings.TrimPrefix(name, iamsync.BuiltinARN); {
		case declared.Remove:
			return nil, fmt.Errorf("line %d removes the %s: take it out here", declared.line, k.Item(name))
		case declared.line != 0, ids.account.Find(k, name) != nil:
		case k == kindPolicy && ids.account.IsBuiltin(builtin):
			names[i] = iamsync.BuiltinARN + builtin
		default:
			return nil, fmt.Errorf("neither the file nor the cluster has the %s", k.Item(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// The fields of the changes of inline policies.
const (
	fieldInline  = "inline-policies"
	fieldBuckets = "buckets"
)

func (p *principal) inlineSets(has map[string]string) (sets []iamsync.InlineSet) {
	if p.Inline != nil {
		documents := map[string]string{}
		for name := range has {
			if name != grantsPolicy {
				documents[name] = ""
			}
		}
		for name, doc := range p.Inline {
			documents[name] = string(doc)
		}
		sets = append(sets, iamsync.InlineSet{Field: fieldInline, Documents: documents})
	}
	if p.Buckets != nil {
		sets = append(sets, iamsync.InlineSet{Field: fieldBuckets, Documents: map[string]string{grantsPolicy: string(p.Buckets.document())}})
	}
	return sets
}

func (k *accessKey) wanted(takeOver bool) iamsync.Key {
	want := iamsync.Key{ID: k.ID, Secret: k.secret, Remove: k.Remove, Inactive: k.Disabled, Policy: (*string)(k.Policy), Origin: origin}
	// A generated key shows no origin, and so would seem to need one in every run.
	want.Remark = takeOver && k.secret != ""
	if k.Expires != nil {
		want.Expires = new(k.Expires.time())
	}
	return want
}

// expiredKey stands for a key with a date in the past, which IAM does not accept: it is deactivated instead.
func (ids identities) expiredKey(ctx context.Context, u *iamsync.Entity, id string) (iamsync.Key, error) {
	if err := ids.account.LoadKeys(ctx, u); err != nil {
		return iamsync.Key{}, err
	}
	if _, found := u.Key(id); !found {
		return iamsync.Key{ID: id, Remove: true}, nil
	}
	has, err := ids.account.ReadKey(ctx, u.Name, id, "")
	if err != nil || timestampOf(has.Expires).past() {
		return iamsync.Key{ID: id}, err
	}
	return iamsync.Key{ID: id, Inactive: new(true), Origin: origin}, nil
}

// checkOwner rejects a change of what another program has marked. What has no mark may be from a
// release that set none, so the file may change it by naming it.
func (ids identities) checkOwner(c iamsync.Change) error {
	e := ids.account.Find(c.Kind, c.Name)
	if e == nil || e.Origin == "" || e.Origin == origin || ids.declarationOf(c.Ref).TakeOver {
		return nil
	}
	if c.KeyID != "" {
		if key, _ := e.Key(c.KeyID); slices.Contains([]string{"", "given", origin}, key.Origin) { // it was added here
			return nil
		}
	}
	return fmt.Errorf("it has the origin %s, so `ashlar import` or another program manages it: add `take-over: true` to the %s to manage it in this file", e.Origin, c.Kind.Item(c.Name))
}

// declarationOf returns an empty one for what the file does not name.
func (ids identities) declarationOf(ref iamsync.Ref) declaration {
	switch ref.Kind {
	case kindPolicy:
		return value(ids.Policies[ref.Name]).declaration
	case kindGroup:
		return value(ids.Groups[ref.Name]).declaration
	}
	return value(ids.Users[ref.Name]).declaration
}

func (ids identities) positionOf(s iamsync.Subject) *position {
	if s.KeyID != "" {
		for _, k := range ids.Users[s.Name].Keys {
			if k.ID == s.KeyID {
				return &k.position
			}
		}
	}
	return new(ids.declarationOf(s.Ref).position)
}

func itemOf(s iamsync.Subject) string {
	if s.KeyID != "" {
		return "access key " + s.KeyID + " of " + s.Name
	}
	return s.Kind.Item(s.Name)
}

func (ids identities) explainProblem(p iamsync.Problem) error {
	err := p.Err
	if members, ok := errors.AsType[*iamsync.MembersError](err); ok {
		err = fmt.Errorf("%w: declare the groups of %s without it", err, ui.Some(members.Members))
	} else if errors.Is(err, iamsync.ErrNoSecret) {
		err = errors.New("creating or changing it needs secret-file or secret-env")
	} else if iamsync.CodeOf(err) == "MalformedPolicyDocument" {
		err = fmt.Errorf("%w (%s)", err, minioFormsAdvice)
	}
	err = fmt.Errorf("%s: %w", Change{Item: itemOf(p.Subject), Key: p.Field}.subject(), err)
	where := ids.positionOf(p.Subject)
	if where.line == 0 { // the user of this run, which the file need not name
		return err
	}
	return where.at(cmp.Or(p.Field, "document"), err)
}

// minioFormsAdvice explains why a gateway rejects a policy that the file's own check has accepted.
const minioFormsAdvice = `MinIO's element ID, and its admin: statements without a resource, need answers = "minio" in gateway.toml; or leave them out`

// describe returns a change in the terms of the file.
func (ids identities) describe(c iamsync.Change) Change {
	change := Change{Action: c.Action, Item: itemOf(c.Subject), Key: c.Field}
	if c.From != nil {
		change.From = ids.show(c.Field, c.From)
	}
	if c.To != nil {
		change.To = ids.show(c.Field, c.To)
	}
	return change
}

func (ids identities) show(field string, v any) string {
	switch v := v.(type) {
	case []string:
		if field == iamsync.FieldPolicies {
			return show(ids.policyNames(v))
		}
	case string:
		if field == iamsync.FieldBoundary && v != "" {
			return show(ids.policyNames([]string{v}))
		}
	case map[string]string:
		if field == fieldInline {
			return show(documentsOf(v))
		}
		if g := grantsIn(document(v[grantsPolicy])); g != nil {
			return show(g)
		}
		return show(v[grantsPolicy])
	}
	return show(v)
}

func documentsOf(texts map[string]string) map[string]document {
	documents := map[string]document{}
	for name, text := range texts {
		documents[name] = document(text).canonical()
	}
	return documents
}

// policyNames returns how a file refers to policies: by name, unless one of the account hides a builtin one.
func (ids identities) policyNames(policies []string) (names []string) {
	for _, policy := range policies {
		name := strings.TrimPrefix(policy, iamsync.BuiltinARN)
		if ids.Policies[name] != nil || ids.account.Find(kindPolicy, name) != nil {
			name = policy
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
