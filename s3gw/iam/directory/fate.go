package directory

// Whether the secret of a restored key was revoked after the backup.

import (
	"bytes"
	"context"
	"encoding/hex"
	"slices"
	"strings"

	"ashlar/s3gw/iam"
)

// fate is what the present state says about the secret of a restored key.
type fate int

const (
	kept fate = iota
	// continued keys have the same secret in the present state, so its deactivations apply to them.
	continued
	// doubtful keys are only deactivated, because deleting one would lose a secret that may be in use.
	doubtful
	ended // deleted, or replaced by another
)

func (c *carrying) fateOf(ctx context.Context, id string, k *AccessKey) (fate, error) {
	now, deleted := &AccessKey{}, &DeletedKey{}
	live, wasDeleted := c.present.get(accessKeyRow(id), now), c.present.get(deletedKeyRow(id), deleted)
	if live {
		same, certain := c.compareSecrets(ctx, id, now, k)
		switch {
		case same:
			return continued, nil
		case now.secretSince() < k.secretSince(): // the backup is the newer state
		case certain:
			return ended, nil
		default:
			return doubtful, nil
		}
	}
	switch {
	case wasDeleted && deleted.SecretNs == 0 && k.Imported() && k.ActivatedS != 0: // it may be newer than that deletion
		return doubtful, nil
	case wasDeleted && (deleted.SecretNs == 0 || deleted.SecretNs >= k.secretSince()):
		return ended, nil
	case wasDeleted, live, k.Imported():
		return kept, nil
	}
	return c.fateOfMissing(ctx, id, k)
}

// datedByVersion6 reports whether the secret may be older than secretSince. Version 6 dates any replacement
// like a new secret, also one of only the policy.
func (k *AccessKey) datedByVersion6() bool { return k.SecretNs == 0 || k.SecretMayBeOlder }

func (k *AccessKey) owner() *iam.Account {
	return &iam.Account{Canonical: hex.EncodeToString(k.Account)}
}

// compareSecrets reports whether now continues k with the same secret. It opens the secrets if it can, and
// otherwise relies on the key's history.
func (c *carrying) compareSecrets(ctx context.Context, id string, now, k *AccessKey) (same, certain bool) {
	if now.secretSince() == k.secretSince() {
		return true, true
	}
	if !bytes.Equal(now.Account, k.Account) {
		return false, true
	}
	revoked := &RevokedSecrets{}
	anyRevoked := c.present.get(revokedRow(k.owner(), id), revoked)
	if was, is := c.open(ctx, id, k), c.open(ctx, id, now); was != "" && is != "" {
		if was != is || now.User == k.User {
			return was == is, true
		}
		digest, err := revokedDigest(k.owner(), id, was) // a key that has only moved to another user was not revoked
		return err == nil && !slices.Contains(revoked.Digests, digest), err == nil
	}
	if now.datedByVersion6() { // a new secret changes the history
		return k.Imported() && now.secretSince() > k.secretSince() && now.UserId == k.UserId &&
			now.ActivatedS == k.ActivatedS && slices.Equal(now.FormerSecrets, k.FormerSecrets), false
	}
	// A key that an earlier restore has dropped can be created again without any revocation.
	return k.Imported() && c.complete && !anyRevoked && len(now.FormerSecrets) == 0 && now.ActivatedS == 0, true
}

// open returns a key's secret, or "" if nothing opens it.
func (c *carrying) open(ctx context.Context, id string, k *AccessKey) string {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if fallbackID, ok := strings.CutPrefix(k.Secret.GetBy(), byFallback); ok {
		if stored, _ := c.d.readFallback(ctx, fallbackID); !stored { // only a gateway has the root secret for the other row
			return ""
		}
		secret, _ := c.d.secretOf(ctx, k, id)
		return secret
	}
	for _, d := range c.openers {
		if secret, err := d.secretOf(ctx, k, id); err == nil {
			return secret
		}
	}
	return ""
}

// fateOfMissing decides about a generated key of which the present state has no row. It was forgotten, or an earlier
// restore has dropped it.
func (c *carrying) fateOfMissing(ctx context.Context, id string, k *AccessKey) (fate, error) {
	now, was, holder := &DeletedKey{}, &DeletedKey{}, &Principal{}
	switch {
	case k.User == "" || !c.present.get(forgottenKeyRow(id), now):
		return kept, nil
	case slices.Contains(now.Forgotten, forgottenHash(id)):
		return ended, nil
	case !now.hasUnlisted() || slices.Contains(now.Spared, forgottenHash(id)) || !c.complete:
		return kept, nil
	}
	// Only an id that was left unlisted since the backup can be this one.
	version, err := c.d.get(ctx, forgottenKeyRow(id), was)
	changed := version == 0 || !was.hasUnlisted() || now.SecretNs > was.SecretNs
	if now.SecretNs == 0 && !changed { // version 6 writes no time
		changed = !c.present.get(holderRow(k), holder) || len(holder.DeletedKeys) >= deletedKeysMax
	}
	if changed {
		return doubtful, unlessCorrupt(err)
	}
	return kept, unlessCorrupt(err)
}
