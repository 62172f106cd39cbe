package directory

// What is one request in MinIO's admin API takes several in IAM. Here it is one transaction, so that
// an interruption leaves nobody with a part of its permissions or denials.

import (
	"context"
	"encoding/hex"
	"slices"
	"time"
	"unicode/utf8"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
)

// Find returns the user or group that has a name in any case, or nil.
func (d *Directory) Find(ctx context.Context, a *iam.Account, sort Sort, name string) (*Principal, error) {
	p := &Principal{}
	if version, err := d.get(ctx, keyOf(a, byte(sort), name), p); err != nil || version == 0 {
		return nil, err
	}
	return p, nil
}

// FindPolicy returns the account's own policy that has a name in any case, or nil.
func (d *Directory) FindPolicy(ctx context.Context, a *iam.Account, name string) (*Policy, error) {
	p := &Policy{}
	if version, err := d.get(ctx, keyOf(a, sortPolicy, name), p); err != nil || version == 0 {
		return nil, err
	}
	return p, nil
}

// FindKey returns an access key of one of the account's users without its secret, or nil.
func (d *Directory) FindKey(ctx context.Context, a *iam.Account, id string) (*AccessKey, error) {
	if !isAccessKey(id) {
		return nil, nil
	}
	k := &AccessKey{}
	if _, err := d.get(ctx, accessKeyRow(id), k); err != nil || k.User == "" || hex.EncodeToString(k.Account) != a.Canonical {
		return nil, err
	}
	k.dropSecrets()
	return k, nil
}

// ReplaceDocument makes a text the policy's default version. If the policy has VersionsMax, the oldest gives way.
func (d *Directory) ReplaceDocument(ctx context.Context, a *iam.Account, arn, text string) error {
	if err := d.checkIdentityDocument(text, managedMax); err != nil {
		return err
	}
	return d.alterPolicy(ctx, a, arn, func(p *Policy) error {
		if p.Version(p.Current).GetText() == text {
			return nil
		}
		p.Last++
		p.Current = p.Last
		p.Versions = append(p.Versions, &PolicyVersion{Number: p.Last, Text: text, CreatedNs: d.clock().UnixNano()})
		p.Versions = p.Versions[max(len(p.Versions)-VersionsMax, 0):]
		return nil
	})
}

// DeletePolicyAndVersions deletes a managed policy that is attached to nothing.
func (d *Directory) DeletePolicyAndVersions(ctx context.Context, a *iam.Account, arn string) error {
	return d.change(ctx, func(ch *change) error {
		p, key, err := ch.managed(a, arn)
		switch {
		case err != nil:
			return err
		case key == nil:
			return errBuiltin
		}
		ch.retire(key, counterOf(a, sortPolicy, p.Name))
		return nil
	})
}

// DeleteWithPolicies deletes a user without access keys or a group without members. It detaches
// the policies, and takes a user out of its groups.
func (d *Directory) DeleteWithPolicies(ctx context.Context, a *iam.Account, sort Sort, name string) error {
	return d.change(ctx, func(ch *change) error {
		p, key, err := ch.principal(a, sort, name)
		switch {
		case err != nil:
			return err
		case len(p.Keys) > 0:
			return s3.E(s3.DeleteConflict, "Cannot delete entity, must delete access keys first.")
		}
		for _, as := range p.Attached {
			ch.countAttached(a, as, -1)
		}
		ch.countAttached(a, p.Boundary, -1)
		if sort == Group {
			ch.retire(key, counterOf(a, byte(Group), name))
			return nil
		}
		for _, group := range p.Groups {
			ch.count(counterOf(a, byte(Group), group), -1)
		}
		d.members.Update(&ch.txn, key, p.Groups, nil)
		ch.drop(key)
		return nil
	})
}

// SetDenial gives a user or group an inline policy that denies everything, or removes it. It also
// deactivates or activates the access key with the id ownKey, if the user has it.
func (d *Directory) SetDenial(ctx context.Context, a *iam.Account, sort Sort, name, policyName, ownKey string, denied bool) error {
	k := &AccessKey{}
	err := d.alter(ctx, a, sort, name, func(ch *change, p *Principal) error {
		p.Inline = slices.DeleteFunc(p.Inline, func(doc *Document) bool { return doc.Name == policyName })
		if denied {
			at, _ := findInline(p, policyName)
			p.Inline = slices.Insert(p.Inline, at, &Document{Name: policyName, Text: DenyAll})
		}
		if !slices.Contains(p.Keys, ownKey) {
			return nil
		}
		if there, err := ch.read(accessKeyRow(ownKey), k); err != nil || !there {
			return err
		}
		d.switchKey(k, !denied)
		return ch.put(accessKeyRow(ownKey), k)
	})
	if err == nil {
		d.awaitActivation(k)
	}
	return err
}

// DenyAll is a policy that denies everything.
const DenyAll = `{"Statement":[{"Effect":"Deny","Action":["*"],"Resource":["*"]}],"Version":"2012-10-17"}`

// EditKey changes an access key of a user by edit, which gets its present state. Another secret,
// scope or expiration replaces the key as ImportKey does, and so ends its sessions.
func (d *Directory) EditKey(ctx context.Context, a *iam.Account, user, id string, edit func(*ImportedKey)) error {
	var stored *AccessKey
	err := d.alterKey(ctx, a, user, id, func(ch *change, _ *Principal, k *AccessKey) error {
		secret, err := d.secretOf(ctx, k, id)
		if err != nil {
			return err
		}
		was := ImportedKey{ID: id, Secret: secret, Inactive: !k.Active, Scope: k.Scope, Origin: k.Origin, Name: k.Name, Description: k.Description}
		if k.ExpiresS != 0 {
			was.Expires = time.Unix(k.ExpiresS, 0)
		}
		want := was
		edit(&want)
		if want.Secret == was.Secret && want.Scope == was.Scope && want.Expires.Equal(was.Expires) {
			stored, err = k, checkLabels(want.Name, want.Description)
			k.Name, k.Description = want.Name, want.Description
			if want.Inactive != was.Inactive {
				d.switchKey(k, !want.Inactive)
			}
		} else {
			stored, err = ch.replacement(a, k, want)
		}
		if err != nil {
			return err
		}
		return ch.put(accessKeyRow(id), stored)
	})
	if err == nil {
		d.awaitActivation(stored)
	}
	return err
}

func (ch *change) replacement(a *iam.Account, stored *AccessKey, given ImportedKey) (*AccessKey, error) {
	d, ctx := ch.d, ch.ctx
	if err := d.checkImported(ctx, given); err != nil {
		return nil, err
	}
	k, err := d.sealImported(ctx, a, stored.User, given)
	if err != nil {
		return nil, err
	}
	k.UserId, given.repeatable = stored.UserId, true
	if err := ch.succeed(a, stored, k, given); err != nil {
		return nil, err
	}
	k.Revoked = k.Revoked || stored.Active && given.Inactive
	if k.ActivatedS, k.FormerSecrets, err = d.historyOfReplacement(ctx, stored, given); err != nil {
		return nil, err
	}
	if k.Root, err = d.rootOfReplacement(ctx, stored, given); err != nil {
		return nil, err
	}
	return k, d.keepFormer(ctx, stored, k, given)
}

func checkLabels(name, description string) error {
	if len(name) > otherNameMax || len(description) > descriptionMax || !utf8.ValidString(name) || !utf8.ValidString(description) {
		return invalid("An access key's name has at most %d bytes of UTF-8, and its description %d.", otherNameMax, descriptionMax)
	}
	return nil
}
