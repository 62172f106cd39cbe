package provision

import (
	"context"
	"errors"
	"strings"

	"ashlar/tools/identity"
)

var errOwnKey = errors.New("the file would revoke or replace the access key of this run: apply it with another key")

// over returns a key with the declared values in place of those that it has.
func (k *accessKey) over(key identity.ImportedKey) identity.ImportedKey {
	key.ID, key.Secret, key.Origin = k.ID, k.secret, "provision"
	if k.Disabled != nil {
		key.Inactive = *k.Disabled
	}
	if k.Policy != nil {
		key.Policy = string(*k.Policy)
	}
	if k.Expires != nil {
		key.Expires = k.Expires.time()
	}
	return key
}

func (p *principalPlan) key(ctx context.Context, k *accessKey) (err error) {
	var has *identity.ImportedKey
	if p.exists {
		if has, err = p.account.readKey(ctx, p.name, k.ID, k.secret); err != nil {
			return err
		}
	}
	want, item, before := k.over(value(has)), "access key "+k.ID+" of "+p.name, len(p.steps)
	store := func(change Change) {
		if k.secret == "" {
			err = errors.New("creating or changing it needs secret-file or secret-env")
		}
		want.Replace = has != nil
		p.add(issuing, &k.position, change, func() error {
			_, err := p.account.ImportKey(ctx, p.name, want)
			return err
		})
	}
	expired := value(k.Expires).past() // IAM accepts no such date
	switch {
	case has == nil && (k.Remove || expired):
	case has == nil:
		store(Change{Action: create, Item: item})
	case k.Remove:
		p.add(revoking, &k.position, Change{Action: remove, Item: item}, func() error {
			return unless(p.do(ctx, "DeleteAccessKey", "AccessKeyId", k.ID), "NoSuchEntity")
		})
	case expired:
		p.keyStatus(ctx, k, item, has.Inactive, has.Inactive || !timestampOf(has.Expires).past())
	default:
		if differing := differences(*has, want); differing != "" {
			store(Change{Action: update, Item: item, Key: differing})
		}
		p.keyStatus(ctx, k, item, has.Inactive, want.Inactive)
	}
	if len(p.steps) > before && k.ID == p.Gateway.AccessKey {
		return errOwnKey
	}
	return err
}

func differences(has, want identity.ImportedKey) string {
	var names []string
	for name, differs := range sorted(map[string]bool{"secret": has.Secret != want.Secret, "policy": has.Policy != want.Policy, "expires": !has.Expires.Equal(want.Expires)}) {
		if differs {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

func (p *principalPlan) keyStatus(ctx context.Context, k *accessKey, item string, isDisabled, disable bool) {
	when, status := issuing, "Active"
	if disable {
		when, status = revoking, "Inactive"
	}
	if isDisabled != disable {
		p.add(when, &k.position, Change{update, item, "disabled", show(isDisabled), show(disable)}, func() error {
			return p.do(ctx, "UpdateAccessKey", "AccessKeyId", k.ID, "Status", status)
		})
	}
}
