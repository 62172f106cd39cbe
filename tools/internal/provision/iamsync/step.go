package iamsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/s3client"
)

// Phase orders the steps. Configuring, Connecting and Replicating are for a caller's own steps, on buckets.
type Phase int

// The phases.
const (
	Marking Phase = iota
	Revoking
	Creating
	Configuring
	Granting
	Unbounding // after the policies that a permissions boundary has limited are gone
	Issuing
	Resuming
	RemovingGroups
	RemovingPolicies
	Connecting
	Replicating // last, because it depends on another cluster
)

// The values of Change.Action.
const (
	Create = "create"
	Update = "update"
	Remove = "remove"
)

// The values of Change.Field, besides those of inline sets and of replaced keys.
const (
	FieldMark      = "origin"
	FieldPath      = "path"
	FieldDocument  = "document"
	FieldPolicies  = "policies"
	FieldGroups    = "groups"
	FieldBoundary  = "boundary"
	FieldDisabled  = "disabled"
	FieldSuspended = "suspended"
)

// Subject is what a change or a problem is about.
type Subject struct {
	Ref
	// KeyID is set for one of a user's access keys.
	KeyID string
	// Field is empty for the entire entity or key.
	Field string
}

// Change is one difference. It holds no secret.
type Change struct {
	Subject
	Action string
	// From and To are nil, or a string, bool, []string or map[string]string.
	From, To any
	// ReplacesKey says that an access key gets another secret, policy, expiration or user.
	ReplacesKey bool
}

// Problem is a reason why a wanted state cannot be reached.
type Problem struct {
	Subject
	Err error
}

// ErrUnsettled says that somebody else has changed the account. A new plan may succeed.
var ErrUnsettled = errors.New("it differs again after it was set: check whether another file or program changes it")

// request is one IAM action.
type request struct {
	action     string
	parameters []string
	// policy is sent as an ARN in policyParameter. A new policy has none until it is created.
	policyParameter, policy string
	// done is the error code which says that there is nothing to do.
	done string
}

// Step makes one change. It can be repeated.
type Step struct {
	Phase Phase
	Change
	requests []request
}

// Unsaved remembers that full disks have not saved a change. That change is in effect, and must not hold up later
// revocations, so a run reports it only at its end.
type Unsaved struct{ first error }

// Keep returns err, unless that is about such a change.
func (u *Unsaved) Keep(err error) error {
	if cmp.Or(CodeOf(err), s3client.CodeOf(err)) != "ChangeNotSaved" {
		return err
	}
	u.first = cmp.Or(u.first, err)
	return nil
}

// Join adds what Keep has kept to the result of a run. Beside another error it is only text: that one has ended
// the run, and decides whether to repeat it.
func (u *Unsaved) Join(err error) error {
	switch {
	case u.first == nil:
		return err
	case err != nil:
		return fmt.Errorf("%w\nat least one change is not saved: %v", err, u.first)
	}
	return fmt.Errorf("at least one change is not saved: %w", u.first)
}

// Do sends the step's requests, and stops at the first that takes no effect.
func (p *Plan) Do(ctx context.Context, s Step, unsaved *Unsaved) error {
	if s.Phase == RemovingGroups { // a member who has joined since the planning must keep the group's denials
		members, err := p.account.Members(ctx, s.Name)
		if len(members) > 0 {
			return ErrUnsettled
		} else if err != nil && CodeOf(err) != "NoSuchEntity" {
			return err
		}
	}
	for _, r := range s.requests {
		if err := unsaved.Keep(p.send(ctx, r)); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) send(ctx context.Context, r request) error {
	parameters, err := p.parametersOf(ctx, r)
	if err != nil {
		return err
	}
	result, err := p.account.get(ctx, r.action, parameters...)
	switch code := CodeOf(err); {
	case err == nil && r.action == "CreatePolicy":
		p.arns[result.Policy.name()] = result.Policy.Arn
	case code != "" && code == r.done:
		return nil
	case code == "DeleteConflict", code == "LimitExceeded" && r.action == "CreatePolicyVersion" && strings.Contains(err.Error(), "versions"):
		return fmt.Errorf("%w (%w)", ErrUnsettled, err) // the planning found no such obstacle
	}
	return err
}

func (p *Plan) parametersOf(ctx context.Context, r request) ([]string, error) {
	if r.policy == "" {
		return r.parameters, nil
	}
	arn := p.arnOf(r.policy)
	if arn == "" { // a concurrent run has created it
		if err := p.account.list(ctx, KindPolicy); err != nil {
			return nil, err
		}
		if arn = p.arnOf(r.policy); arn == "" {
			return nil, ErrUnsettled
		}
	}
	return append(slices.Clip(r.parameters), r.policyParameter, arn), nil
}

// arnOf returns "" for a policy that does not exist yet.
func (p *Plan) arnOf(policy string) string {
	if strings.HasPrefix(policy, BuiltinARN) {
		return policy
	}
	if e := p.account.Find(KindPolicy, policy); e != nil {
		return e.ARN
	}
	return p.arns[policy]
}

// Run performs all steps, and passes the failures to report. After a failure or one of the plan's
// problems, it leaves out that entity and those that depend on it, so a suspended user stays
// suspended. It stops only if it cannot mark or revoke something.
func (p *Plan) Run(ctx context.Context, report func(Problem)) error {
	var unsaved Unsaved
	failed := map[Subject]bool{}
	for _, problem := range p.Problems {
		failed[Subject{Ref: problem.Ref, KeyID: problem.KeyID}] = true
	}
	for _, s := range p.Steps {
		entity, subject := Subject{Ref: s.Ref}, Subject{Ref: s.Ref, KeyID: s.KeyID}
		if s.Phase <= Revoking {
			if err := p.Do(ctx, s, &unsaved); err != nil {
				return unsaved.Join(fmt.Errorf("%s: %w", s.Kind.Item(s.Name), err))
			}
			continue
		}
		if failed[entity] || failed[subject] {
			continue
		}
		var err error
		if at := slices.IndexFunc(p.needs[s.Ref], func(r Ref) bool { return failed[Subject{Ref: r}] }); at >= 0 {
			need := p.needs[s.Ref][at]
			subject, err = entity, fmt.Errorf("its %s has failed", need.Kind.Item(need.Name))
		} else {
			err = p.Do(ctx, s, &unsaved)
		}
		if ctx.Err() != nil {
			return unsaved.Join(ctx.Err())
		}
		if err != nil {
			failed[subject] = true
			report(Problem{subject, err})
		}
	}
	return unsaved.Join(nil)
}
