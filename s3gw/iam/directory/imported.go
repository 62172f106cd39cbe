package directory

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/sse"
)

// Limits of imported access keys. The lower ones are MinIO's.
const (
	idLengthMin, idLengthMax         = 3, 128
	secretLengthMin, secretLengthMax = 8, 256
	// importedKeysMax exceeds KeysMax because a user of MinIO has any number of service accounts.
	importedKeysMax         = 1000
	ordinarySecretLengthMin = secretBytes * 4 / 3
)

// ImportedKey is an access key that was created elsewhere.
type ImportedKey struct {
	ID, Secret string
	Inactive   bool
	// Scope is a policy that limits the user's permissions for this key, empty for none.
	Scope string
	// Expires is zero for a key that never expires.
	Expires time.Time
	// Ordinary applies the limits of CreateKey: KeysMax, and a secret of at least that length.
	Ordinary bool
	// Origin is a note of the program that manages the key. With one, a secret that was revoked is rejected.
	Origin string
	// Name and Description are for people.
	Name, Description string
	// Replace overwrites the user's key of this id if it has another secret, scope or expiration.
	Replace bool
	// From, with Replace, names another user who may have the key now, and then loses it.
	From string
	// KeepUntil, with Replace, keeps what is overwritten for RestoreKey until that time.
	KeepUntil time.Time

	// repeatable has the effect of an origin. undoes says that the secret is the one that KeepUntil has kept.
	repeatable, undoes bool
}

// ImportKey gives a user an access key with a given id and secret. If the user has exactly
// this key, nothing changes, not even its status.
func (d *Directory) ImportKey(ctx context.Context, a *iam.Account, user string, given ImportedKey) (*AccessKey, error) {
	if err := d.checkImported(ctx, given); err != nil {
		return nil, err
	}
	k, err := d.sealImported(ctx, a, user, given)
	if err != nil {
		return nil, err
	}
	var stored *AccessKey
	err = d.alter(ctx, a, User, user, func(ch *change, p *Principal) error {
		k.UserId, stored = p.Id, &AccessKey{}
		there, err := ch.read(accessKeyRow(given.ID), stored)
		switch {
		case err != nil:
			return err
		case p.External != nil:
			return errExternal(user, "Its access keys cannot be imported: create one instead.")
		case there && stored.UserId == p.Id:
			if same, err := d.sameKey(ctx, stored, k, given); err != nil || same {
				return err
			}
			if !given.Replace {
				return s3.E(s3.EntityAlreadyExists, "The user has the access key "+given.ID+" with another secret, policy or expiration. Delete it first.")
			}
			if err := ch.succeed(a, stored, k, given); err != nil {
				return err
			}
			if k.ActivatedS, k.FormerSecrets, err = d.historyOfReplacement(ctx, stored, given); err != nil {
				return err
			}
			if err := d.keepFormer(ctx, stored, k, given); err != nil {
				return err
			}
			if k.Root, err = d.rootOfReplacement(ctx, stored, given); err != nil {
				return err
			}
			stored = k
			return ch.put(accessKeyRow(given.ID), k)
		case there && !(given.Replace && stored.heldBy(a, given.From)):
			return errKeyTaken(given.ID)
		case given.Ordinary && len(p.Keys) >= KeysMax:
			return s3.E(s3.LimitExceeded, fmt.Sprintf("Cannot exceed quota for AccessKeysPerUser: %d. Importing more needs the permission iam:CreateUser on the user.", KeysMax))
		case len(p.Keys) >= importedKeysMax:
			return s3.E(s3.LimitExceeded, fmt.Sprintf("Cannot exceed quota for AccessKeysPerUser: %d", importedKeysMax))
		}
		if err := ch.succeed(a, stored, k, given); err != nil {
			return err
		}
		if there {
			if err := ch.releaseKey(a, given.From, given.ID); err != nil {
				return err
			}
			if err := d.keepFormer(ctx, stored, k, given); err != nil {
				return err
			}
		}
		if k.Root, err = d.rootOf(ctx, a, p); err != nil {
			return err
		}
		deleted, err := ch.mayBeDeleted(given.ID)
		if err != nil {
			return err
		}
		if deleted || there { // its presigned URLs must not return with it
			k.ActivatedS = d.nextSecond()
		}
		p.Keys, stored = append(p.Keys, given.ID), k
		return ch.put(accessKeyRow(given.ID), k)
	})
	if err != nil {
		return nil, err
	}
	d.awaitActivation(stored)
	stored.dropSecrets()
	return stored, nil
}

func (d *Directory) checkImported(ctx context.Context, given ImportedKey) error {
	if err := given.Check(); err != nil {
		return err
	}
	if _, err := d.Static.Lookup(ctx, given.ID, ""); err != sigv4.ErrUnknownKey {
		return errKeyTaken(given.ID)
	}
	if given.Scope == "" {
		return nil
	}
	return d.checkIdentityDocument(given.Scope, managedMax)
}

// Check returns an error if the id, the secret or the origin cannot be stored.
func (given ImportedKey) Check() error {
	switch n := len(given.Secret); {
	case !isAccessKey(given.ID):
		return invalid("AccessKeyId must have %d to %d printable ASCII characters, without spaces, commas and equals signs.", idLengthMin, idLengthMax)
	case strings.HasPrefix(given.ID, session.Prefix):
		return invalid("AccessKeyId must not begin with %s, which marks temporary credentials.", session.Prefix)
	case n < secretLengthMin || n > secretLengthMax || !utf8.ValidString(given.Secret) || strings.ContainsFunc(given.Secret, unicode.IsControl):
		return invalid("SecretAccessKey must have %d to %d bytes of UTF-8, without control characters.", secretLengthMin, secretLengthMax)
	case given.Ordinary && n < ordinarySecretLengthMin:
		return s3.E(s3.AccessDenied, fmt.Sprintf("Importing a secret of fewer than %d bytes needs the permission iam:CreateUser on the user.", ordinarySecretLengthMin))
	}
	return cmp.Or(checkLabels(given.Name, given.Description), checkOrigin(given.Origin))
}

func checkOrigin(origin string) error {
	if origin == "" {
		return nil
	}
	return checkName("Origin", origin, userNameMax)
}

// Imported reports whether the key's id and secret were given, not generated.
func (k *AccessKey) Imported() bool { return k.Format == importedFormat }

func errKeyTaken(id string) error {
	return s3.E(s3.EntityAlreadyExists, "The access key "+id+" belongs to another user or is a root key. Choose another id.")
}

func (d *Directory) sealImported(ctx context.Context, a *iam.Account, user string, given ImportedKey) (k *AccessKey, err error) {
	k = &AccessKey{Format: importedFormat, User: user, Active: !given.Inactive, CreatedNs: d.clock().UnixNano(), Scope: given.Scope, Origin: given.Origin,
		Name: given.Name, Description: given.Description}
	if !given.Expires.IsZero() {
		k.ExpiresS = given.Expires.Unix()
	}
	if k.Account, err = hex.DecodeString(a.Canonical); err != nil {
		return nil, err
	}
	raw := sse.NewKey() // encrypts this one stream, which therefore needs no salt
	if k.Secret, err = d.seal(ctx, raw, given.ID); err != nil {
		return nil, err
	}
	k.GivenSecret, err = io.ReadAll(sse.NewSealer(strings.NewReader(given.Secret), raw, nil, []byte(given.ID)))
	return k, err
}

// sameKey reports whether storing k would only repeat what is stored.
func (d *Directory) sameKey(ctx context.Context, stored, k *AccessKey, given ImportedKey) (bool, error) {
	same, err := d.hasSecret(ctx, stored, given.ID, given.Secret)
	return same && stored.Scope == k.Scope && stored.ExpiresS == k.ExpiresS, err
}

// formerSecretsMax bounds AccessKey.FormerSecrets.
const formerSecretsMax = 100

// historyOfReplacement returns ActivatedS and FormerSecrets for the key that replaces stored. If stored
// has ended or ends now, its presigned URLs must not return, also not with a later replacement. A secret
// that the key never had revives none, so a rotation does not cost the key Signature Version 2.
func (d *Directory) historyOfReplacement(ctx context.Context, stored *AccessKey, given ImportedKey) (activatedS int64, former []uint32, err error) {
	secret, err := d.secretOf(ctx, stored, given.ID)
	if err != nil {
		return 0, nil, err
	}
	sameSecret := subtle.ConstantTimeCompare([]byte(secret), []byte(given.Secret)) == 1
	expired := stored.ExpiresS != 0 && d.clock().Unix() >= stored.ExpiresS
	deactivated := stored.Active && given.Inactive || !stored.Active && stored.Deactivations > 0
	switch former = stored.FormerSecrets; {
	case sameSecret && !expired && !deactivated:
		return stored.ActivatedS, former, nil
	case !sameSecret && stored.ActivatedS == 0 && len(former) < formerSecretsMax && !slices.Contains(former, shortHash(given.ID, given.Secret)):
		return 0, append(former, shortHash(given.ID, secret)), nil
	}
	return d.nextSecond(), nil, nil
}

// shortHash is too short to confirm a guess of the secret.
func shortHash(id, secret string) uint32 {
	sum := sha256.Sum256([]byte(id + " " + secret))
	return uint32(binary.BigEndian.Uint16(sum[:]))
}

func (d *Directory) hasSecret(ctx context.Context, k *AccessKey, id, secret string) (bool, error) {
	stored, err := d.secretOf(ctx, k, id)
	return err == nil && subtle.ConstantTimeCompare([]byte(stored), []byte(secret)) == 1, err
}

// CompareKey returns an access key of a user without its secret, and whether that is the given one.
func (d *Directory) CompareKey(ctx context.Context, a *iam.Account, user, id, secret string) (k *AccessKey, matches bool, err error) {
	p, err := d.Get(ctx, a, User, user)
	k = &AccessKey{}
	if err == nil && isAccessKey(id) {
		_, err = d.get(ctx, accessKeyRow(id), k)
	}
	switch {
	case err != nil:
		return nil, false, err
	case k.UserId != p.Id:
		return nil, false, noSuch("access key", id)
	case secret != "":
		matches, err = d.hasSecret(ctx, k, id, secret)
	}
	k.dropSecrets()
	return k, matches, err
}

// secretOf returns the secret that clients sign with.
func (d *Directory) secretOf(ctx context.Context, k *AccessKey, id string) (string, error) {
	raw, err := d.open(ctx, k.Secret, id)
	if err != nil || k.Format != importedFormat {
		return secretText(raw), err
	}
	return openGiven(k.GivenSecret, raw, nil, id)
}

func openGiven(stream []byte, raw sse.Key, salt []byte, id string) (string, error) {
	size := uint64(len(stream))
	span := sse.SpanOf(size, 0, sse.PlainBytes(size))
	secret, err := io.ReadAll(sse.NewOpener(io.NopCloser(bytes.NewReader(stream)), span, raw, salt, []byte(id)))
	if err != nil || len(secret) < secretLengthMin {
		return "", ashlar.E("directory: open secret", id, ashlar.Corrupt, err)
	}
	return string(secret), nil
}

func (k *AccessKey) dropSecrets() { k.Secret, k.GivenSecret, k.Former = nil, nil, nil }
