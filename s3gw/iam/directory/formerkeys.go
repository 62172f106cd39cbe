package directory

// A replaced access key can keep its former secrets for a while, so that the replacement can be
// undone although no client can read a secret. They are encrypted under the key's own sealed
// secret, and so follow it when the keyring changes.

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"io"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sse"
)

const (
	formerKeysMax   = 10
	formerSaltBytes = 32
)

// heldBy is false for a root key, which has no user.
func (k *AccessKey) heldBy(a *iam.Account, user string) bool {
	return user != "" && k.User == user && hex.EncodeToString(k.Account) == a.Canonical
}

// releaseKey takes an access key from a user. The caller gives it to another.
func (ch *change) releaseKey(a *iam.Account, user, id string) error {
	p, row, err := ch.principal(a, User, user)
	if err != nil {
		return err
	}
	p.Keys = slices.DeleteFunc(p.Keys, func(other string) bool { return other == id })
	return ch.put(row, p)
}

// keepFormer gives k, which replaces stored, the former keys that have not run out. With
// given.KeepUntil, stored becomes one of them.
func (d *Directory) keepFormer(ctx context.Context, stored, k *AccessKey, given ImportedKey) error {
	k.Former = nil // the change may be attempted again
	if len(stored.Former) == 0 && given.KeepUntil.IsZero() {
		return nil
	}
	raw, err := d.open(ctx, k.Secret, given.ID)
	if err != nil {
		return err
	}
	keep := func(f *FormerKey, secret string) (err error) {
		f.Salt = make([]byte, formerSaltBytes)
		rand.Read(f.Salt)
		f.GivenSecret, err = io.ReadAll(sse.NewSealer(strings.NewReader(secret), raw, f.Salt, []byte(given.ID)))
		k.Former = append(k.Former, f)
		return err
	}
	for _, f := range stored.Former {
		if f.KeptUntilNs <= d.clock().UnixNano() {
			continue
		}
		secret, err := d.formerSecret(ctx, stored, f, given.ID)
		if err != nil {
			return err
		}
		if err := keep(f, secret); err != nil {
			return err
		}
	}
	if given.KeepUntil.IsZero() {
		return nil
	}
	if len(k.Former) >= formerKeysMax {
		k.Former = k.Former[1:]
	}
	secret, err := d.secretOf(ctx, stored, given.ID)
	if err != nil {
		return err
	}
	return keep(&FormerKey{Scope: stored.Scope, ExpiresS: stored.ExpiresS, UserId: stored.UserId, KeptUntilNs: given.KeepUntil.UnixNano()}, secret)
}

func (d *Directory) formerSecret(ctx context.Context, k *AccessKey, f *FormerKey, id string) (string, error) {
	raw, err := d.open(ctx, k.Secret, id)
	if err != nil {
		return "", err
	}
	return openGiven(f.GivenSecret, raw, f.Salt, id)
}

// RestoreKey undoes the ImportKey that had the same KeepUntil: the user gets its key back, with
// the former secret, scope and expiration. Sessions and presigned URLs that have ended stay invalid.
func (d *Directory) RestoreKey(ctx context.Context, a *iam.Account, user string, given ImportedKey) (*AccessKey, error) {
	p, err := d.Get(ctx, a, User, user)
	if err != nil {
		return nil, err
	}
	stored := &AccessKey{}
	if isAccessKey(given.ID) {
		if _, err := d.get(ctx, accessKeyRow(given.ID), stored); err != nil {
			return nil, err
		}
	}
	at := slices.IndexFunc(stored.Former, func(f *FormerKey) bool {
		return f.UserId == p.Id && f.KeptUntilNs == given.KeepUntil.UnixNano() && f.KeptUntilNs > d.clock().UnixNano()
	})
	if at < 0 {
		return nil, s3.E(s3.NoSuchEntity, "No former secret of the access key "+given.ID+" is kept for this user until that time.")
	}
	f := stored.Former[at]
	if given.Secret, err = d.formerSecret(ctx, stored, f, given.ID); err != nil {
		return nil, err
	}
	given.Scope, given.Expires, given.KeepUntil = f.Scope, time.Time{}, time.Time{}
	given.undoes = true
	if f.ExpiresS != 0 {
		given.Expires = time.Unix(f.ExpiresS, 0)
	}
	return d.ImportKey(ctx, a, user, given)
}
