package directory

// A provision file, an import and a script of mc repeat their requests, at every start or run. They must not
// bring back a key that somebody has deleted, deactivated or given another secret. Such a request has an origin.
// One without is a person's decision, and may.
//
// A secret that has left its key is remembered by a digest. One that is still there has AccessKey.Revoked.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/s3"
)

const (
	// revokedSecretsMax bounds the digests of one access key id. The oldest give way.
	revokedSecretsMax = 1000
	// revokedRounds slows down guessing a secret that is short enough to be a password.
	revokedRounds = 100_000
)

// MinIOOrigin is the origin of what mc has created.
const MinIOOrigin = "mc"

// revokedPrefix cannot begin the row of a deleted or forgotten key. It is below those, so a standby gets it.
var revokedPrefix = deletedKeyRow("  ")

// revokedRow is by account, so that no account can learn or push out what another has revoked.
func revokedRow(a *iam.Account, id string) []byte {
	return slices.Concat(revokedPrefix, []byte(a.Canonical+" "+id))
}

// revokedDigest has only 32 bits, so that countless secrets share it. Both sites of a pair compute the same.
func revokedDigest(a *iam.Account, id, secret string) (uint32, error) {
	rounds := revokedRounds
	if len(secret) >= ordinarySecretLengthMin {
		rounds = 1
	}
	sum, err := kdf.PBKDF2(secret, []byte("ashlar revoked secret "+a.Canonical+" "+id), rounds)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint32(sum), nil
}

// add reports whether any digest was new.
func (r *RevokedSecrets) add(digests ...uint32) (changed bool) {
	for _, digest := range digests {
		if !slices.Contains(r.Digests, digest) {
			r.Digests, changed = append(r.Digests, digest), true
		}
	}
	r.Format, r.Digests = format, r.Digests[max(len(r.Digests)-revokedSecretsMax, 0):]
	return changed
}

// secretSince identifies the key's secret without revealing it. It grows with each new secret of an id.
func (k *AccessKey) secretSince() int64 { return cmp.Or(k.GetSecretNs(), k.GetCreatedNs()) }

// IsRevoked reports whether the key is inactive, and not known to be so by its program's decision. Older
// releases do not say who has deactivated a key.
func (k *AccessKey) IsRevoked() bool {
	if k == nil || k.Active {
		return false
	}
	createdInactive := k.Origin != "" && k.Deactivations == 0 && k.ActivatedS == 0
	return k.Revoked || !createdInactive && k.Paused != k.Deactivations+1
}

// setRevoked records whose decision it is if the key is inactive. Call it after any change of Deactivations.
func (k *AccessKey) setRevoked(revoked bool) {
	k.Revoked, k.Paused = revoked, 0
	if !revoked && !k.Active {
		k.Paused = k.Deactivations + 1
	}
}

// revokeSecret remembers a secret that leaves its key.
func (ch *change) revokeSecret(a *iam.Account, id, secret string) error {
	digest, err := revokedDigest(a, id, secret)
	if err != nil {
		return err
	}
	revoked := &RevokedSecrets{}
	if _, err := ch.read(revokedRow(a, id), revoked); err != nil {
		return err
	}
	revoked.add(digest)
	return ch.put(revokedRow(a, id), revoked)
}

// revokeDeleted reports false if the key's secret cannot be opened now, which must not prevent a deletion.
func (ch *change) revokeDeleted(a *iam.Account, k *AccessKey, id string) (remembered bool, err error) {
	ctx, cancel := context.WithTimeout(ch.ctx, readTimeout)
	defer cancel()
	secret, err := ch.d.secretOf(ctx, k, id)
	if err != nil {
		return false, nil
	}
	return true, ch.revokeSecret(a, id, secret)
}

// succeed prepares k to take the place of stored, which is empty if the id is free. Every key with a
// given secret passes here.
func (ch *change) succeed(a *iam.Account, stored, k *AccessKey, given ImportedKey) error {
	same, err := ch.checkRevoked(a, stored, given)
	switch {
	case err != nil:
		return err
	case same:
		k.SecretNs, k.SecretMayBeOlder = stored.secretSince(), stored.datedByVersion6()
		k.setRevoked(stored.IsRevoked())
		return nil
	}
	deleted := &DeletedKey{}
	if _, err := ch.read(deletedKeyRow(given.ID), deleted); err != nil {
		return err
	}
	k.SecretNs = max(k.CreatedNs, stored.secretSince()+1, deleted.SecretNs+1) // clocks can differ
	k.SecretMayBeOlder = false                                                // the change may be attempted again
	k.setRevoked(false)
	if stored.Secret == nil || given.undoes {
		return nil
	}
	secret, err := ch.d.secretOf(ch.ctx, stored, given.ID)
	if err != nil {
		return err
	}
	return ch.revokeSecret(a, given.ID, secret)
}

// checkRevoked returns an error if a program gives what was revoked. same says that stored has the given secret.
func (ch *change) checkRevoked(a *iam.Account, stored *AccessKey, given ImportedKey) (same bool, err error) {
	if stored.Secret != nil {
		if same, err = ch.d.hasSecret(ch.ctx, stored, given.ID, given.Secret); err != nil {
			return false, err
		}
	}
	switch {
	case given.Origin == "" && !given.repeatable:
		return same, nil
	case same && stored.IsRevoked() && !given.Inactive:
		return same, errDeactivated(given.ID)
	case same, given.undoes:
		return same, nil
	}
	deleted, revoked := &DeletedKey{}, &RevokedSecrets{}
	wasDeleted, err := ch.read(deletedKeyRow(given.ID), deleted)
	if err != nil {
		return false, err
	}
	// Version 6 remembered no secret. With mc the id is a user's name, which must stay usable.
	excused := deleted.SecretNs == 0 && given.Origin == MinIOOrigin
	if wasDeleted && stored.Secret == nil && (deleted.Account == a.ID || deleted.Account == a.Canonical) && !deleted.Remembered && !excused {
		return false, s3.E(s3.AccessKeyRevoked, "The access key "+given.ID+" was revoked, and its secret is not known. "+
			"Choose another id, or create it with `ashlar key create USER --id ID --secret-file FILE`.")
	}
	if there, err := ch.read(revokedRow(a, given.ID), revoked); err != nil {
		return false, err
	} else if !there { // version 6 has left only these
		return false, errIfRevoked(slices.Contains(stored.FormerSecrets, shortHash(given.ID, given.Secret)), given.ID)
	}
	digest, err := revokedDigest(a, given.ID, given.Secret)
	return false, cmp.Or(err, errIfRevoked(slices.Contains(revoked.Digests, digest), given.ID))
}

func errIfRevoked(revoked bool, id string) error {
	if !revoked {
		return nil
	}
	return s3.E(s3.AccessKeyRevoked, "The access key "+id+" was deleted or replaced with this secret, which stays revoked. Give it a new secret.")
}

func errDeactivated(id string) error {
	return s3.E(s3.AccessKeyRevoked, "The access key "+id+" was deactivated by hand or before version 7. Give it a new secret, or activate it with `ashlar key activate`.")
}

// addDeleted adds to a row below deletedKeyRow what another state of it says. Either may be nil.
func (ch *change) addDeleted(key []byte, ours *meta.Row, theirs []byte) error {
	if theirs == nil {
		return nil
	}
	if ours == nil {
		ch.txn.Puts = append(ch.txn.Puts, meta.Put{Key: key, Value: theirs})
		return nil
	}
	both := func(a, b record) error {
		return cmp.Or(decode(ours, a), decode(&meta.Row{Key: key, Value: theirs}, b))
	}
	if bytes.HasPrefix(key, revokedPrefix) {
		a, b := &RevokedSecrets{}, &RevokedSecrets{}
		if err := both(a, b); err != nil || !a.add(b.Digests...) {
			return err
		}
		return ch.put(key, a)
	}
	a, b := &DeletedKey{}, &DeletedKey{}
	switch err := both(a, b); {
	case err != nil:
		return err
	case isForgottenKeyRow(string(key)):
		return ch.addForgotten(key, a, b)
	case b.SecretNs <= a.SecretNs:
		return nil
	}
	return ch.put(key, b)
}
