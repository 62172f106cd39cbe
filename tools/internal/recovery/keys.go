package recovery

import (
	"context"
	"errors"
	"fmt"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
)

// keyCheck tries a keyring on the sealed keys in rows. What a key server has sealed is left out.
type keyCheck struct {
	ring   *keyring.Ring // nil if there is none
	opened int
	failed map[string]int // by cause
}

func newKeyCheck(ring *keyring.Ring) *keyCheck {
	return &keyCheck{ring: ring, failed: map[string]int{}}
}

func (k *keyCheck) add(other *keyCheck) {
	k.opened += other.opened
	for cause, n := range other.failed {
		k.failed[cause] += n
	}
}

// see tries the keyring on the sealed key in a row, if that has one.
func (k *keyCheck) see(ctx context.Context, r meta.Row) {
	sealed, ok := store.SealedKeyOf(r)
	if !ok {
		sealed, ok = directory.SealedKeyOf(r)
	}
	if ok {
		k.try(ctx, sealed)
	}
}

func (k *keyCheck) try(ctx context.Context, sealed store.SealedKey) {
	if sealed.KeyID == "" || transit.Sealed(sealed.Sealed) {
		return
	}
	err := store.ErrNoSuchEncryptionKey
	if k.ring != nil {
		_, err = k.ring.Open(ctx, sealed.Mode, sealed.KeyID, sealed.Sealed, sealed.AAD)
	}
	switch {
	case err == nil:
		k.opened++
	case errors.Is(err, store.ErrNoSuchEncryptionKey):
		k.failed[fmt.Sprintf("has no key %q", sealed.KeyID)]++
	default:
		k.failed[fmt.Sprintf("has a different key under the name %q", sealed.KeyID)]++
	}
}
