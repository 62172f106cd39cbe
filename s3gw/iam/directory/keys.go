package directory

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// counter reads a counter.
func (d *Directory) counter(ctx context.Context, key []byte) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r, err := d.meta.Get(ctx, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return 0, nil
	}
	if err == nil && len(r.Value) != 8 {
		err = ashlar.E("directory: counter", "", ashlar.Corrupt, nil)
	}
	if err != nil {
		return 0, err
	}
	return int64(binary.LittleEndian.Uint64(r.Value)), nil
}

// seal keeps 32 secret bytes, bound to what they belong to.
func (d *Directory) seal(ctx context.Context, secret sse.Key, of string) (*Sealed, error) {
	if d.keys == nil {
		return d.sealWithoutKeyring(ctx, secret, of)
	}
	by, sealed, err := d.sealWithKeys(ctx, secret, boundTo(of))
	if errors.Is(err, store.ErrNoSuchEncryptionKey) { // the keyring has no key for this
		return d.sealWithoutKeyring(ctx, secret, of)
	}
	return &Sealed{Value: sealed, By: by}, err
}

// secretSealer is a store.Keys that may have a key for secrets although it has none for SSE-S3.
type secretSealer interface {
	SealSecret(ctx context.Context, secret sse.Key, aad []byte) (string, []byte, error)
}

func (d *Directory) sealWithKeys(ctx context.Context, secret sse.Key, aad []byte) (string, []byte, error) {
	if keys, ok := d.keys.(secretSealer); ok {
		return keys.SealSecret(ctx, secret, aad)
	}
	return d.keys.Seal(ctx, store.SSES3, "", secret, aad)
}

func (d *Directory) open(ctx context.Context, s *Sealed, of string) (secret sse.Key, err error) {
	const op = "directory: open secret"
	switch id, fallback := strings.CutPrefix(s.GetBy(), byFallback); {
	case s.GetBy() == "":
		if len(s.GetValue()) != len(secret) {
			return secret, ashlar.E(op, of, ashlar.Corrupt, nil)
		}
		return sse.Key(s.Value), nil
	case fallback:
		secret, err = d.openFallback(ctx, id, s.Value, of)
	case d.keys == nil:
		err = errors.New("the gateway has no keyring: keyring-file must name the one that sealed it, " + s.By)
	default:
		secret, err = d.keys.Open(ctx, store.SSES3, s.By, s.Value, boundTo(of))
	}
	if err != nil {
		return secret, ashlar.E(op, of, ashlar.Unavailable, err)
	}
	return secret, nil
}

// secretBytes of the 32 are what clients get, in base64: 40 characters, as AWS's.
const secretBytes = 30

func secretText(k sse.Key) string { return base64.StdEncoding.EncodeToString(k[:secretBytes]) }

// CreateKey gives a user an access key. Its secret is returned here and nowhere else.
func (d *Directory) CreateKey(ctx context.Context, a *iam.Account, user string) (id, secret string, k *AccessKey, err error) {
	id = newAccessKey()
	d.audit.Note("AccessKeyId", id)
	raw := sse.NewKey()
	k = &AccessKey{Format: format, User: user, Active: true, CreatedNs: d.clock().UnixNano()}
	if k.Account, err = hex.DecodeString(a.Canonical); err != nil {
		return "", "", nil, err
	}
	if k.Secret, err = d.seal(ctx, raw, id); err != nil {
		return "", "", nil, err
	}
	err = d.alter(ctx, a, User, user, func(ch *change, p *Principal) error {
		if len(p.Keys) >= KeysMax {
			return s3.E(s3.LimitExceeded, fmt.Sprintf("Cannot exceed quota for AccessKeysPerUser: %d", KeysMax))
		}
		if there, err := ch.read(accessKeyRow(id), &AccessKey{}); err != nil || there {
			return cmp.Or[error](err, ashlar.E("directory: create key", "", ashlar.Internal, errors.New("an access key came twice")))
		}
		root, err := d.rootOf(ctx, a, p)
		if err != nil {
			return err
		}
		k.UserId, k.Root = p.Id, root
		limitKey(p, k)
		p.Keys = append(p.Keys, id)
		return ch.put(accessKeyRow(id), k)
	})
	return id, secretText(raw), k, err
}

// Keys returns the access keys of a user, in the order of their making. The secrets in
// them are not for anybody.
func (d *Directory) Keys(ctx context.Context, a *iam.Account, user string) (ids []string, keys []*AccessKey, err error) {
	p, err := d.Get(ctx, a, User, user)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range p.Keys {
		k := &AccessKey{}
		version, err := d.get(ctx, accessKeyRow(id), k)
		if err != nil {
			return nil, nil, err
		}
		if version != 0 {
			k.dropSecrets()
			ids, keys = append(ids, id), append(keys, k)
		}
	}
	return ids, keys, nil
}

// SetKey switches an access key of a user on or off.
func (d *Directory) SetKey(ctx context.Context, a *iam.Account, user, id string, active bool) error {
	return d.SetKeyWithOrigin(ctx, a, user, id, active, "")
}

// SetKeyWithOrigin also replaces the key's ImportedKey.Origin, unless origin is empty. With an origin, the caller
// is the program that manages the key: it can undo its own deactivation, but not that of a person.
func (d *Directory) SetKeyWithOrigin(ctx context.Context, a *iam.Account, user, id string, active bool, origin string) error {
	if err := checkOrigin(origin); err != nil {
		return err
	}
	var stored *AccessKey
	err := d.alterKey(ctx, a, user, id, func(ch *change, _ *Principal, k *AccessKey) error {
		revoked := k.IsRevoked()
		if origin != "" && active && revoked {
			return errDeactivated(id)
		}
		d.switchKey(k, active)
		if origin != "" {
			k.setRevoked(revoked)
		}
		k.Origin = cmp.Or(origin, k.Origin)
		stored = k
		return ch.put(accessKeyRow(id), k)
	})
	if err == nil {
		d.awaitActivation(stored)
	}
	return err
}

func (d *Directory) switchKey(k *AccessKey, active bool) {
	if k.Active && !active {
		k.Deactivations++
	}
	if !k.Active && active && (k.Deactivations > 0 || k.ActivatedS != 0) { // a key that was imported as inactive has not ended here
		k.ActivatedS = d.nextSecond()
	}
	k.Active = active
	k.setRevoked(!active)
}

// nextSecond is the time of an activation. Signatures are dated in whole seconds, so one of the
// present second may be from the key's earlier life.
func (d *Directory) nextSecond() int64 { return d.clock().Unix() + 1 }

// awaitActivation waits up to a second, so that what the caller signs next is accepted.
func (d *Directory) awaitActivation(k *AccessKey) {
	if left := time.Unix(k.ActivatedS, 0).Sub(d.clock()); k.Active && left > 0 {
		d.sleep(min(left, time.Second))
	}
}

// DeleteKey deletes an access key of a user.
func (d *Directory) DeleteKey(ctx context.Context, a *iam.Account, user, id string) error {
	return d.alterKey(ctx, a, user, id, func(ch *change, p *Principal, _ *AccessKey) error {
		return ch.deleteUserKey(a, p, id, false)
	})
}

// DeleteKeyToMove is DeleteKey for a program that is going to import the key for another user.
func (d *Directory) DeleteKeyToMove(ctx context.Context, a *iam.Account, user, id string) error {
	return d.alterKey(ctx, a, user, id, func(ch *change, p *Principal, _ *AccessKey) error {
		return ch.deleteUserKey(a, p, id, true)
	})
}

func (d *Directory) alterKey(ctx context.Context, a *iam.Account, user, id string, fn func(*change, *Principal, *AccessKey) error) error {
	return d.alter(ctx, a, User, user, func(ch *change, p *Principal) error {
		if !slices.Contains(p.Keys, id) {
			return s3.E(s3.NoSuchEntity, "The Access Key with id "+id+" cannot be found.")
		}
		k := &AccessKey{}
		if there, err := ch.read(accessKeyRow(id), k); err != nil || !there {
			return cmp.Or[error](err, s3.E(s3.NoSuchEntity, "The Access Key with id "+id+" cannot be found."))
		}
		return fn(ch, p, k)
	})
}

// vault remembers the session secret, which changes only when a cluster becomes a standby site, or leaves as one.
type vault struct {
	mu     sync.Mutex
	secret *session.Secret
	read   time.Time
}

// sessionSecret returns what session tokens are sealed with. make has it made if there
// is none yet; without, the error is session.ErrInvalid: nothing was ever sealed.
func (d *Directory) sessionSecret(ctx context.Context, make bool) (session.Secret, error) {
	d.vault.mu.Lock()
	defer d.vault.mu.Unlock()
	if d.vault.secret != nil && (!d.paired() || d.clock().Sub(d.vault.read) < keepFor) {
		return *d.vault.secret, nil
	}
	const of = sessionName
	m := &SessionSecret{}
	version, err := d.get(ctx, sessionRow(), m)
	if err == nil && version == 0 && !make {
		err = session.ErrInvalid
	}
	if err == nil && version == 0 {
		err = d.change(ctx, func(ch *change) error {
			m.Reset()
			if there, err := ch.read(sessionRow(), m); err != nil || there {
				return err
			}
			sealed, err := d.seal(ctx, sse.NewKey(), of)
			if err != nil {
				return err
			}
			m = &SessionSecret{Format: format, Secret: sealed, CreatedNs: d.clock().UnixNano()}
			return ch.put(sessionRow(), m)
		})
	}
	if err != nil {
		return session.Secret{}, err
	}
	raw, err := d.open(ctx, m.Secret, of)
	if err != nil {
		return session.Secret{}, err
	}
	secret := session.Secret(raw)
	d.vault.secret, d.vault.read = &secret, d.clock()
	return secret, nil
}

// paired reports whether the cluster is or was one of two sites.
func (d *Directory) paired() bool {
	if d.maps == nil {
		return false
	}
	m := d.maps()
	return m != nil && m.Stored&topology.StoresSitePair != 0
}
