package iamsync

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"
)

// The problems of access keys that callers explain in their own terms.
var (
	ErrOwnKey   = errors.New("this would revoke or replace the access key of this run: use another key")
	ErrNoSecret = errors.New("creating or changing it needs its secret")
)

var errDeactivated = errors.New("it was deactivated by hand or before version 7: give it a new secret, or activate it with `ashlar key activate`")

// keyPlan plans the steps for one access key.
type keyPlan struct {
	*principalPlan
	wanted Key
	listed ListedKey
	found  bool
}

func (p *principalPlan) key(ctx context.Context, want Key) error {
	k := &keyPlan{principalPlan: p, wanted: want}
	k.listed, k.found = p.has.Key(want.ID)
	before := len(p.Steps)
	if err := k.plan(ctx); err != nil {
		return err
	}
	if len(p.Steps) > before && want.ID == p.account.client.AccessKey {
		p.problem(k.about(""), ErrOwnKey)
	}
	return nil
}

func (k *keyPlan) about(field string) Subject {
	return Subject{Ref: k.has.Ref, KeyID: k.wanted.ID, Field: field}
}

func (k *keyPlan) plan(ctx context.Context) error {
	want := k.wanted
	inactive := k.found && !k.listed.Active()
	if want.Inactive != nil {
		inactive = *want.Inactive
	}
	switch {
	case want.Remove && k.found:
		k.add(Revoking, Change{Subject: k.about(""), Action: Remove}, k.removal("DeleteAccessKey", "AccessKeyId", want.ID))
	case want.Remove:
	case want.Restore:
		restore := k.removal("ImportAccessKey", "AccessKeyId", want.ID, "Status", statusOf(inactive), "Origin", want.Origin,
			"Replace", "true", "Restore", "true", "From", want.From, "KeepUntil", timeOf(want.KeepUntil))
		// Nothing is kept if the replacement never happened. Then only the status is to restore.
		k.add(Issuing, Change{Subject: k.about(""), Action: Update, ReplacesKey: true}, restore, k.statusRequest(inactive, want.Origin))
	case !k.found:
		_, err := k.store(ctx, Change{Subject: k.about(""), Action: Create, ReplacesKey: want.From != ""}, k.over(KeyDetails{}), inactive)
		return err
	case want.Secret == "" && want.Policy == nil && want.Expires == nil:
		k.status(inactive)
	default:
		has, err := k.account.ReadKey(ctx, k.has.Name, want.ID, want.Secret)
		if err != nil {
			return err
		}
		return k.update(ctx, *has, inactive)
	}
	return nil
}

// over returns the wanted values in place of those that a key has.
func (k *keyPlan) over(values KeyDetails) KeyDetails {
	if k.wanted.Policy != nil {
		values.Policy = *k.wanted.Policy
	}
	if k.wanted.Expires != nil {
		values.Expires = k.wanted.Expires.Truncate(time.Second) // as IAM stores it
	}
	return values
}

func (k *keyPlan) update(ctx context.Context, has KeyDetails, inactive bool) error {
	want := k.over(has)
	var differing []string
	if !has.Expires.Equal(want.Expires) {
		differing = append(differing, "expires")
	}
	if !SameDocument(has.Policy, want.Policy) {
		differing = append(differing, "policy")
	}
	if k.wanted.Secret != "" && !has.SecretMatches {
		differing = append(differing, "secret")
	}
	if differing == nil {
		k.status(inactive)
		return nil
	}
	stored, err := k.store(ctx, Change{Subject: k.about(strings.Join(differing, ", ")), Action: Update, ReplacesKey: true}, want, inactive)
	k.listed.Revoked = false // with a new secret
	switch paused := k.wanted.PausedOrigin; {
	case err != nil, !stored && !inactive: // the key that it has stays as it is
	case !stored:
		k.status(true)
	case paused == "":
		k.status(inactive)
	case k.listed.Active():
		k.add(Revoking, Change{Subject: k.about(FieldDisabled), Action: Update, From: false, To: true}, k.statusRequest(true, paused))
	}
	return err
}

// store creates or replaces the key in one request. It reports false if the secret is revoked.
func (k *keyPlan) store(ctx context.Context, change Change, values KeyDetails, inactive bool) (bool, error) {
	want := k.wanted
	switch {
	case want.Secret == "":
		k.problem(change.Subject, ErrNoSecret)
	case !values.Expires.IsZero() && values.Expires.Before(time.Now()):
		k.problem(change.Subject, errors.New("it has expired: give it a new expiration"))
	}
	r := k.request("ImportAccessKey", "AccessKeyId", want.ID, "SecretAccessKey", want.Secret, "Status", statusOf(inactive),
		"PolicyDocument", values.Policy, "Expiration", timeOf(values.Expires), "Origin", want.Origin)
	if change.ReplacesKey {
		r.parameters = append(r.parameters, "Replace", "true", "From", want.From, "KeepUntil", timeOf(want.KeepUntil))
	}
	step := Step{Issuing, change, []request{r}}
	if want.Secret != "" && k.account.Marks {
		switch _, err := k.checkStep(ctx, step, ""); {
		case CodeOf(err) == "AccessKeyRevoked":
			k.Revoked = append(k.Revoked, Problem{k.about(""), err})
			return false, nil
		case err != nil && !slices.Contains(rejections, CodeOf(err)): // Check or the step reports a rejection
			return false, err
		}
	}
	k.Steps = append(k.Steps, step)
	return true, nil
}

// markMoves keeps the deletion of a key from revoking it, if another user gets it with the same secret.
func (p *Plan) markMoves(ctx context.Context) error {
	secrets := map[string]string{}
	for _, u := range p.state.Users {
		for _, k := range u.Keys {
			if !u.Remove && !k.Remove && k.Secret != "" {
				secrets[k.ID] = k.Secret
			}
		}
	}
	for _, s := range p.Steps {
		for i, r := range s.requests {
			if r.action != "DeleteAccessKey" {
				continue
			}
			id := r.parameters[slices.Index(r.parameters, "AccessKeyId")+1]
			if secrets[id] == "" {
				continue
			}
			has, err := p.account.ReadKey(ctx, s.Name, id, secrets[id])
			if err != nil {
				return err
			}
			if has.SecretMatches {
				s.requests[i].parameters = append(r.parameters, "Moves", "true")
			}
		}
	}
	return nil
}

func (k *keyPlan) status(inactive bool) {
	origin := k.wanted.Origin // it also tells the gateway that no person has decided this
	wasInactive, phase := !k.listed.Active(), Issuing
	if inactive {
		phase = Revoking
	}
	switch {
	case k.listed.Revoked && !inactive:
		k.Revoked = append(k.Revoked, Problem{k.about(""), errDeactivated})
	case wasInactive != inactive:
		k.add(phase, Change{Subject: k.about(FieldDisabled), Action: Update, From: wasInactive, To: inactive}, k.statusRequest(inactive, origin))
	case k.wanted.Remark && origin != "" && origin != k.listed.Origin:
		k.add(phase, Change{Subject: k.about(FieldMark), Action: Update, From: k.listed.Origin, To: origin}, k.statusRequest(inactive, origin))
	}
}

func (k *keyPlan) statusRequest(inactive bool, origin string) request {
	return k.request("UpdateAccessKey", "AccessKeyId", k.wanted.ID, "Status", statusOf(inactive), "Origin", origin)
}

func statusOf(inactive bool) string {
	if inactive {
		return "Inactive"
	}
	return "Active"
}

// timeOf returns "" for the zero time, which omits the parameter.
func timeOf(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
