package storetest

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// Keys is a keyring of two keys by name.
type Keys map[string]sse.Key

func (k Keys) Seal(_ context.Context, _ store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	if name == "" {
		name = "default"
	}
	with, ok := k[name]
	if !ok {
		return "", nil, store.ErrNoSuchEncryptionKey
	}
	return name, sse.SealKey(with, data, aad), nil
}

func (k Keys) Open(_ context.Context, _ store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	with, ok := k[name]
	if !ok {
		return sse.Key{}, store.ErrNoSuchEncryptionKey
	}
	return sse.OpenKey(with, sealed, aad)
}

// Encrypted returns a rig with the encryption keys "default" and "other".
func Encrypted(t *testing.T) *Rig {
	r := NewRig(t)
	*r.Internals().Keys = Keys{"default": sse.NewKey(), "other": sse.NewKey()}
	return r
}

// Customer is a key for SSE-C.
var Customer = func() []byte { k := sse.NewKey(); return k[:] }()

// ReadLocked reads a range of the current object with the customer's key.
func (r *Rig) ReadLocked(t *testing.T, key string, customerKey []byte, off, n uint64) string {
	t.Helper()
	o, err := r.HeadObject(r.Ctx, "b", key, "")
	Want(t, err, nil)
	Want(t, r.Unlock(r.Ctx, &o, customerKey), nil)
	return r.Content(t, &o, off, n)
}

// ResealAll moves every key to "other", and counts those that it found at "default".
func (r *Rig) ResealAll(t *testing.T, change bool) (found int) {
	for shard := range ashlar.ShardID(Shards) {
		_, err := store.Reseal(r.Ctx, r.Meta, shard, func(k *store.SealedKey) (bool, error) {
			if k.KeyID != "default" {
				return false, nil
			}
			found++
			data, err := (*r.Internals().Keys).Open(r.Ctx, k.Mode, k.KeyID, k.Sealed, k.AAD)
			Want(t, err, nil)
			k.KeyID, k.Sealed, err = (*r.Internals().Keys).Seal(r.Ctx, k.Mode, "other", data, k.AAD)
			return change, err
		})
		Want(t, err, nil)
	}
	return found
}

func SealedRig(t *testing.T) *Rig {
	r := Encrypted(t)
	Want(t, r.SetEncryption(r.Ctx, "b", &store.Encryption{Mode: store.SSES3}), nil)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	return r
}

// Once runs fn before the next commit.
func (r *Rig) Once(fn func()) {
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
		r.Meta.OnCommit(nil)
		fn()
		return next()
	})
}
