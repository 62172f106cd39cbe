package iamsync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"ashlar/s3gw/policy"
)

// rejections are the error codes with which a gateway says that a request would fail again.
var rejections = []string{"AccessDenied", "ValidationError", "MalformedPolicyDocument", "LimitExceeded", "EntityAlreadyExists"}

// Check asks the gateway whether it would accept each step, and adds what it rejects to Problems.
// It changes nothing. A gateway without Marks cannot be asked.
func (p *Plan) Check(ctx context.Context) error {
	if err := p.checkCaller(ctx); err != nil || !p.account.Marks {
		return err
	}
	defer clear(p.arns)             // the policies do not exist yet
	released := map[string]string{} // the users who lose access keys, by key id
	added := map[Ref]int{}          // how many keys users gain
	for _, s := range p.Steps {
		if s.Action == Remove && s.Kind == KindUser {
			for _, k := range p.account.Find(KindUser, s.Name).Keys {
				if s.KeyID == "" || s.KeyID == k.ID {
					released[k.ID] = s.Name
					added[s.Ref]--
				}
			}
		}
		result, err := p.checkStep(ctx, s, released[s.KeyID])
		switch {
		case slices.Contains(rejections, CodeOf(err)), CodeOf(err) == "AccessKeyRevoked": // a deactivated key that moves
			p.problem(s.Subject, err)
		case err != nil:
			return err
		case s.Action != Create:
		case s.Kind == KindPolicy:
			p.arns[s.Name] = result.Arn
		case s.KeyID != "":
			added[s.Ref]++
			p.checkKeyCount(s, added[s.Ref], result.KeysMax)
		}
	}
	return nil
}

// checkStep returns the response to the step's last request. holder loses the step's key before it.
func (p *Plan) checkStep(ctx context.Context, s Step, holder string) (result *response, err error) {
	for _, r := range s.requests {
		parameters := append([]string{"Operation", r.action}, r.parameters...)
		if r.policy != "" {
			arn := p.arnOf(r.policy)
			if arn == "" { // its creation was rejected
				continue
			}
			parameters = append(parameters, r.policyParameter, arn)
		}
		if want := p.principals[s.Ref]; want != nil && s.Phase >= Granting && s.Field != FieldPath {
			parameters = append(parameters, "PlannedPath", want.Path)
			if want.Boundary != nil {
				parameters = append(parameters, "PlannedBoundary", p.arnOf(*want.Boundary))
			}
		}
		if r.action == "ImportAccessKey" && holder != "" {
			parameters = append(parameters, "Replace", "true", "From", holder)
		}
		if result, err = p.account.get(ctx, "GetDryRun", parameters...); err != nil {
			return nil, err
		}
	}
	return result, nil
}

func (p *Plan) checkKeyCount(s Step, added, limit int) {
	count := added
	if e := p.account.Find(KindUser, s.Name); e != nil {
		count += len(e.Keys)
	}
	if count > limit {
		p.problem(s.Subject, fmt.Errorf("the user would have more than %d access keys, which is the limit with the permissions of this run", limit))
	}
}

// checkCaller finds a plan that takes from its own user a permission which the run needs.
func (p *Plan) checkCaller(ctx context.Context) error {
	if !slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Action == Update }) {
		return nil
	}
	var self struct {
		Name string `xml:"GetUserResult>User>UserName"`
	}
	err := p.account.client.Do(ctx, "GetUser", &self)
	if err != nil && !slices.Contains(rejections, CodeOf(err)) {
		return err
	}
	caller := p.account.Find(KindUser, self.Name)
	if caller == nil { // a root key or a session
		return nil
	}
	before, err := p.permissionsOf(ctx, caller, false)
	if CodeOf(err) == "AccessDenied" { // it may not read its own policies, so it does not change them
		return nil
	} else if err != nil {
		return err
	}
	after, err := p.permissionsOf(ctx, caller, true)
	if err != nil {
		return err
	}
	needed := slices.Clone(p.state.Actions)
	for _, kind := range Kinds {
		needed = append(needed, "iam:"+listActions[kind])
	}
	for _, s := range p.Steps {
		for _, r := range s.requests {
			if s.Phase > Revoking {
				needed = append(needed, "iam:"+r.action)
			}
		}
	}
	for _, action := range needed {
		if before.allow(action) && !after.allow(action) {
			p.problem(Subject{Ref: caller.Ref}, fmt.Errorf("this run uses its access key and needs %s, which it would take away: use another key", action))
			break
		}
	}
	return nil
}

// permissions are the policies that decide what a user may do.
type permissions struct {
	policies []*policy.Policy
	boundary *policy.Policy // nil for none
}

// allow reports whether the user may use an action on any resource.
func (p permissions) allow(action string) bool {
	request, decision := &policy.Request{Action: action, Resource: "*"}, policy.None
	for _, one := range p.policies {
		decision = max(decision, one.Evaluate(request))
	}
	return decision == policy.Allow && (p.boundary == nil || p.boundary.Evaluate(request) == policy.Allow)
}

// permissionsOf returns a user's permissions now, or as planned.
func (p *Plan) permissionsOf(ctx context.Context, user *Entity, planned bool) (result permissions, err error) {
	if err := p.account.LoadBoundary(ctx, user); err != nil {
		return result, err
	}
	u, err := p.view(ctx, user.Ref, planned)
	if err != nil {
		return result, err
	}
	holders := []Entity{u}
	for _, name := range u.Groups {
		g, err := p.view(ctx, Ref{KindGroup, name}, planned)
		if err != nil {
			return result, err
		}
		holders = append(holders, g)
	}
	for _, holder := range holders {
		for _, document := range holder.Inline {
			result.policies = append(result.policies, parsePolicy(document))
		}
		for _, name := range holder.Policies {
			attached, err := p.managed(ctx, name, planned)
			if err != nil {
				return result, err
			}
			result.policies = append(result.policies, attached)
		}
	}
	if u.Boundary != "" {
		result.boundary, err = p.managed(ctx, u.Boundary, planned)
	}
	return result, err
}

// view returns a user or group as it is now, or as planned.
func (p *Plan) view(ctx context.Context, ref Ref, planned bool) (view Entity, err error) {
	if e := p.account.Find(ref.Kind, ref.Name); e != nil {
		if err := p.account.Load(ctx, e); err != nil {
			return view, err
		}
		view = *e
	}
	want := p.principals[ref]
	if !planned || want == nil {
		return view, nil
	}
	if want.Policies != nil {
		view.Policies = want.Policies
	}
	if want.Groups != nil {
		view.Groups = want.Groups
	}
	if want.Boundary != nil {
		view.Boundary = *want.Boundary
	}
	inline := map[string]string{}
	maps.Copy(inline, view.Inline)
	for _, set := range want.Inline {
		maps.Copy(inline, set.Documents)
	}
	view.Inline = inline
	return view, nil
}

func (p *Plan) managed(ctx context.Context, name string, planned bool) (*policy.Policy, error) {
	if want := p.policies[name]; planned && want != nil && want.Document != "" {
		return parsePolicy(want.Document), nil
	}
	e := cmp.Or(p.account.Find(KindPolicy, name), &Entity{Ref: Ref{KindPolicy, name}, ARN: name, version: "v1"}) // or else it is built in
	err := p.account.Load(ctx, e)
	return parsePolicy(e.Document), err
}

// parsePolicy returns nil, which allows nothing, for an empty or invalid document.
func parsePolicy(document string) *policy.Policy {
	parsed, _ := policy.ParseMinIO([]byte(document), policy.Identity, "")
	return parsed
}
