package directory

// An external user belongs to an identity provider. Its row is a lease: keys and sessions work
// only until the provider's last confirmation expires. So nothing has to happen for access to end.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/s3"
)

// ExternalPath is the path of users who signed on through an identity provider.
const ExternalPath = "/sign-on/"

const (
	// externalFormat keeps older releases, which would ignore the lease, from reading the user.
	externalFormat      = 2
	externalPoliciesMax = 100
	// pausedUntil is in the past for every clock, and is not the zero of a removal.
	pausedUntil = 1
)

// ownKeys is the policy that lets an external user manage its access keys. Only sessions without a policy
// of their own get it: a key must not create its successor, nor a limited session an unlimited key.
const ownKeys = `{"Version":"2012-10-17","Statement":{"Effect":"Allow",
"Action":["iam:GetUser","iam:ListAccessKeys","iam:CreateAccessKey","iam:UpdateAccessKey","iam:DeleteAccessKey"],
"Resource":"arn:aws:iam::*:user` + ExternalPath + `${aws:username}"}}`

// Confirmation is what an identity provider says about a user.
type Confirmation struct {
	// Provider and Subject identify the person. Login finds them again in a directory.
	// Name is as the provider spells it. A periodic check may leave it empty.
	Provider, Subject, Login, Name string
	// DN is the distinguished name of the person's entry in a directory.
	DN string
	// DNSubject is the Subject that the entry has while the directory shows no id.
	DNSubject string
	// Aliases are the person's other names. A user that has one of them is not renamed.
	Aliases []string
	// Unclear says why a person without policies may not have been removed. The user's
	// credentials then stop working, but nothing is deactivated.
	Unclear string
	// Duplicated says that the person has several users, which Reconfirm then merges.
	Duplicated bool
	// Policies are names of managed policies. Without any, the user has no access.
	Groups, Policies []string
	RefreshToken     string
	// OtherGroups are hashes of the groups without policies.
	OtherGroups []uint32
	// MissedGroups are the groups with a denial that may have been renamed, if that is what is Unclear.
	MissedGroups []string
	// Asked is a time before the provider responded. The confirmation holds for ValidFor from then.
	Asked                 time.Time
	ValidFor, KeyLifetime time.Duration
}

// Status is Active, Unconfirmed or Removed. Only an active user's credentials work.
func (e *External) Status(now time.Time) string {
	switch {
	case e.valid(now):
		return "Active"
	case e.ValidUntilS == 0:
		return "Removed"
	}
	return "Unconfirmed"
}

func (e *External) valid(now time.Time) bool { return now.Unix() < e.ValidUntilS }

var errNoGroup = s3.E(s3.AccessDenied, "None of your groups has access to this store. Ask an administrator to add you to one.")

func errExternal(name, what string) error {
	return invalid("The user %s belongs to an identity provider. %s", name, what)
}

// SignOn creates or updates an external user, and returns a session with the times and scope of claims.
func (d *Directory) SignOn(ctx context.Context, a *iam.Account, c Confirmation, claims session.Claims) (session.Credentials, error) {
	_, credentials, err := d.SignOnUser(ctx, a, c, claims)
	return credentials, err
}

// SignOnUser is SignOn, and also returns the user's name. That is set after an error too, if there is a user.
func (d *Directory) SignOnUser(ctx context.Context, a *iam.Account, c Confirmation, claims session.Claims) (user string, none session.Credentials, err error) {
	secret, err := d.sessionSecret(ctx, true)
	if err != nil {
		return "", none, err
	}
	var p *Principal
	// The sign-in can still be rejected after this commit, so its record is not part of it.
	err = d.changeWith(ctx, unaudited, func(ch *change) (err error) {
		if p, err = ch.externalUser(a, c); err != nil {
			return err
		}
		if err := ch.confirm(a, p, c); err != nil {
			return err
		}
		p.External.Login, p.External.NeededUntilS = c.Login, max(p.External.NeededUntilS, claims.Expires)
		if c.RefreshToken != "" { // some providers issue one only at the first sign-in
			if err := ch.setRefreshToken(p, c.RefreshToken); err != nil {
				return err
			}
		}
		return ch.put(keyOf(a, byte(User), p.Name), p)
	})
	if err != nil {
		return "", none, err
	}
	if len(c.Policies) == 0 {
		return p.Name, none, errNoGroup
	}
	claims.Sort, claims.Account, claims.Name, claims.ID, claims.Removals = session.OfExternal, a.Canonical, p.Name, p.Id, p.External.Removals
	credentials, err := session.New(secret, claims)
	return p.Name, credentials, err
}

// confirm replaces the user's attached policies, and extends or ends the lease.
func (ch *change) confirm(a *iam.Account, p *Principal, c Confirmation) error {
	if c.Unclear != "" && len(c.Policies) == 0 {
		ch.pauseUser(a, p, c)
		return nil
	}
	attached, err := ch.attachable(a, c.Policies)
	if err != nil {
		return err
	}
	for _, name := range slices.Concat(p.Attached, attached) {
		if !slices.Contains(attached, name) {
			ch.countAttached(a, name, -1)
		} else if !slices.Contains(p.Attached, name) {
			ch.countAttached(a, name, 1)
		}
	}
	e := p.External
	if !slices.Equal(p.Attached, attached) || !slices.Equal(e.Groups, c.Groups) {
		action := "ashlar:UpdateSignOnUser"
		if len(attached) == 0 {
			action = "ashlar:RevokeSignOnUser"
		}
		ch.recordExternal(a, p, action, map[string]string{"Subject": e.Subject, "Groups": strings.Join(c.Groups, "; "), "Policies": strings.Join(c.Policies, " ")})
	}
	p.Attached, e.Groups, e.AskedNs, e.KeySeconds = attached, c.Groups, c.Asked.UnixNano(), int64(c.KeyLifetime/time.Second)
	e.OtherGroups, e.MissedGroups, e.MissedNs = c.OtherGroups, nil, 0
	if len(attached) > 0 {
		e.ValidUntilS, e.Dn = c.Asked.Add(c.ValidFor).Unix(), c.DN
	} else if e.ValidUntilS != 0 {
		e.ValidUntilS, e.Removals = 0, e.Removals+1
		return ch.deactivateKeys(a, p)
	}
	return nil
}

// pauseUser ends the lease without a removal.
func (ch *change) pauseUser(a *iam.Account, p *Principal, c Confirmation) {
	e := p.External
	if len(c.MissedGroups) > 0 && !slices.Equal(e.MissedGroups, c.MissedGroups) {
		e.MissedGroups, e.MissedNs = c.MissedGroups, ch.d.clock().UnixNano()
	}
	e.AskedNs = c.Asked.UnixNano()
	if e.valid(c.Asked) {
		e.ValidUntilS = pausedUntil
		ch.recordExternal(a, p, "ashlar:UpdateSignOnUser", map[string]string{"Subject": e.Subject, "Status": "Unconfirmed", "Reason": c.Unclear})
	}
}

// deactivateKeys keeps a removed user's keys from working again when the user returns. It does not
// delete them, because a mistake in the directory or in gateway.toml looks like a removal.
func (ch *change) deactivateKeys(a *iam.Account, p *Principal) error {
	for _, id := range p.Keys {
		k := &AccessKey{}
		if _, err := ch.read(accessKeyRow(id), k); err != nil {
			return err
		}
		if !k.Active {
			continue
		}
		k.Active, k.Deactivations = false, k.Deactivations+1
		ch.recordExternal(a, p, "iam:UpdateAccessKey", map[string]string{"AccessKeyId": id, "Status": "Inactive", "Reason": "the user was removed"})
		if err := ch.put(accessKeyRow(id), k); err != nil {
			return err
		}
	}
	return nil
}

// recordExternal adds the audit record of a change that the provider caused to the transaction.
func (ch *change) recordExternal(a *iam.Account, p *Principal, action string, details map[string]string) {
	r := audit.Record{Time: ch.d.clock(), Action: action, Actor: p.External.Provider, Account: a.ID, Resource: p.Name, Result: audit.OK, Details: details}
	ch.txn.Puts = append(ch.txn.Puts, r.Txn().Puts...)
}

// attachable resolves names of policies. It skips none that is missing, which might be a denial.
func (ch *change) attachable(a *iam.Account, names []string) (attached []string, err error) {
	if len(names) > externalPoliciesMax {
		return nil, s3.E(s3.AccessDenied, fmt.Sprintf("The user's groups have more than %d policies. An administrator must merge some.", externalPoliciesMax))
	}
	for _, name := range names {
		if builtin[name] != "" {
			attached = append(attached, builtinMark+name)
			continue
		}
		p := &Policy{}
		there, err := ch.read(keyOf(a, sortPolicy, name), p)
		if err != nil {
			return nil, err
		}
		if !there {
			return nil, s3.E(s3.AccessDenied, fmt.Sprintf("A group has the policy %q, which does not exist. An administrator must create it or correct gateway.toml.", name))
		}
		attached = append(attached, p.Name)
	}
	slices.Sort(attached)
	return slices.Compact(attached), nil
}

var errSuperseded = errors.New("the user has signed on again")

// alterExternal stores the user that fn returns. It does nothing if the user was deleted, renamed
// or confirmed since it was read, or if the claim on its refresh token has changed.
func (d *Directory) alterExternal(ctx context.Context, a *iam.Account, was *Principal, fn func(*change, *Principal) (*Principal, error)) (stored bool, err error) {
	err = d.change(ctx, func(ch *change) error {
		p := &Principal{}
		if _, err := ch.read(keyOf(a, byte(User), was.Name), p); err != nil {
			return err
		}
		e, old := p.External, was.External
		if p.Id != was.Id || e.AskedNs != old.AskedNs || e.RefreshClaimNs != old.RefreshClaimNs || !bytes.Equal(e.RefreshToken, old.RefreshToken) {
			return errSuperseded
		}
		p, err := fn(ch, p)
		if err != nil {
			return err
		}
		return ch.put(keyOf(a, byte(User), p.Name), p)
	})
	if errors.Is(err, errSuperseded) {
		return false, nil
	}
	return err == nil, err
}

// Reconfirm stores the result of a periodic check of an external user.
func (d *Directory) Reconfirm(ctx context.Context, a *iam.Account, was *Principal, c Confirmation) error {
	if len(c.Policies) == 0 && was.External.ValidUntilS != 0 {
		d = d.ForRemoval()
	}
	c.Provider, c.Subject = was.External.Provider, was.External.Subject
	names := c.userNames()
	renamed := len(names) > 0 && !hasName(names, was.Name)
	_, err := d.alterExternal(ctx, a, was, func(ch *change, p *Principal) (*Principal, error) {
		if len(c.Policies) > 0 && (renamed || c.Duplicated) {
			own, all, err := ch.searchUsers(a, c)
			if err != nil || len(own) == 0 {
				return nil, cmp.Or(err, errSuperseded)
			}
			if p, err = ch.unite(a, c, own, all); err != nil {
				return nil, err
			}
		}
		if err := ch.confirm(a, p, c); err != nil {
			return nil, err
		}
		p.External.Login = cmp.Or(c.Login, p.External.Login)
		return p, ch.setRefreshToken(p, c.RefreshToken)
	})
	return err
}

// limitKey makes a new key of an external user expire.
func limitKey(p *Principal, k *AccessKey) {
	k.ExpiresS = 0
	if p.External != nil {
		k.ExpiresS = k.CreatedNs/int64(time.Second) + p.External.KeySeconds
		p.External.NeededUntilS = max(p.External.NeededUntilS, k.ExpiresS)
	}
}
