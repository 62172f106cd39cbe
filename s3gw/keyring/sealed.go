package keyring

// The keys on the data disks are topology.DiskKeys.Sealed, as the JSON of a Sealed. They have the key for
// names several times, so that the secret, any copy of the keyring, or the key server opens it. Only the
// secret opens the keyring. Each version has a new salt, so nothing opens the remains of an overwritten one.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

const sealedFormat = 1

var sealedAAD = []byte("ashlar disk keys 1")

// ErrSecret says that a secret does not open the keys on the data disks.
var ErrSecret = errors.New("the secret does not open the keys on the data disks")

// Sealed is what the data disks keep. It shows no secret, and no name of a key of the keyring.
type Sealed struct {
	Format int    `json:"format"`
	Salt   []byte `json:"salt"`
	// Gateway has sealed this version. Another one replaces it only while that is offline.
	Gateway string `json:"gateway"`
	// Digests are those of the keyring's keys, in their order. HasKeyring says that the secret opens them.
	Digests    []string `json:"digests"`
	HasKeyring bool     `json:"has_keyring"`
	// ByKeys has the key for names, sealed with each key that Ring.namesSealers returns.
	ByKeys  [][]byte    `json:"by_keys"`
	ByVault *vaultsCopy `json:"by_vault,omitempty"`
	// BySecret is the JSON of Opened, encrypted with a key that is derived from the secret, History.Salt and Salt.
	BySecret []byte `json:"by_secret"`
	// History keeps a replaced secret from sealing again.
	History secretHistory `json:"history"`
}

type vaultsCopy struct {
	Mode  store.EncryptionMode `json:"mode"`
	Key   string               `json:"key"`
	Names []byte               `json:"names"`
}

// Opened is what the secret yields.
type Opened struct {
	Names []byte `json:"names"`
	// Keyring is the text of the file, or nil if it is kept off the disks.
	Keyring []byte `json:"keyring,omitempty"`
	// RootAccessKey is empty unless the secret is that of the root key.
	RootAccessKey string `json:"root_access_key,omitempty"`
}

// Secret seals the keys on the data disks.
type Secret struct {
	Value string
	// RootAccessKey is set if Value is its secret.
	RootAccessKey string
}

// ParseSealed reads topology.DiskKeys.Sealed. Kinds: Corrupt, and Invalid for a later format.
func ParseSealed(text string) (*Sealed, error) {
	const op = "keyring: read the keys of the data disks"
	s := &Sealed{}
	if err := json.Unmarshal([]byte(text), s); err != nil {
		return nil, ashlar.E(op, "", ashlar.Corrupt, err)
	}
	if s.Format != sealedFormat {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("they have format %d, which needs a later release", s.Format))
	}
	return s, nil
}

// Open is slow on purpose. It fails with ErrSecret for another secret than the one that sealed this version.
func (s *Sealed) Open(secret string) (*Opened, error) { return s.open(secret, &stretched{}) }

func (s *Sealed) open(secret string, with *stretched) (*Opened, error) {
	if err := with.derive(secret, s.History.Salt); err != nil {
		return nil, err
	}
	text, err := sse.OpenBytes(with.sealer(s.Salt), s.BySecret, sealedAAD)
	if err != nil {
		return nil, ErrSecret
	}
	o := &Opened{}
	return o, json.Unmarshal(text, o)
}

// NamesKey opens the key for names with a keyring, a secret or a key server. Each may be absent.
// It returns nil if none of them does. The error is that of the key server.
func (s *Sealed) NamesKey(ctx context.Context, ring *Ring, secret string, vault store.Keys) ([]byte, error) {
	for _, with := range ring.namesSealers() {
		for _, sealed := range s.ByKeys {
			if names, err := sse.OpenKey(with, sealed, sealedAAD); err == nil {
				return names[:], nil
			}
		}
	}
	if secret != "" {
		if o, err := s.Open(secret); err == nil {
			return o.Names, nil
		}
	}
	if vault == nil || s.ByVault == nil {
		return nil, nil
	}
	names, err := vault.Open(ctx, s.ByVault.Mode, s.ByVault.Key, s.ByVault.Names, sealedAAD)
	if err != nil {
		return nil, err
	}
	return names[:], nil
}

// namesSealers returns the sse-s3 keys, or without any the first kms key. A nil keyring has none.
func (r *Ring) namesSealers() (keys []sse.Key) {
	if r == nil {
		return nil
	}
	for _, k := range r.master {
		keys = append(keys, k)
	}
	if len(keys) == 0 && r.first != "" {
		keys = append(keys, r.kms[r.first])
	}
	return keys
}

func digestsOf(keys []Key) (digests []string) {
	for _, k := range keys {
		digests = append(digests, k.Digest)
	}
	return digests
}

// HasMoreThan reports whether the keyring that was sealed has a key that another one lacks.
func (s *Sealed) HasMoreThan(ring *Ring) bool {
	has := digestsOf(ring.keys)
	return slices.ContainsFunc(s.Digests, func(digest string) bool { return !slices.Contains(has, digest) })
}

// has reports whether a key was in the keyring that was sealed.
func (s *Sealed) has(k Key) bool { return slices.Contains(s.Digests, k.Digest) }

// wish is what a gateway wants the disks to have.
type wish struct {
	ring        *Ring
	withKeyring bool
	secret      Secret
	vault       store.Keys
}

func (w wish) opened(names []byte) Opened {
	o := Opened{Names: names, RootAccessKey: w.secret.RootAccessKey}
	if w.withKeyring {
		o.Keyring = w.ring.text
	}
	return o
}

// seal returns a new version.
func (w wish) seal(ctx context.Context, gateway string, names sse.Key, history secretHistory, with *stretched) (string, error) {
	s := Sealed{Format: sealedFormat, Salt: sse.NewSalt(), Gateway: gateway, Digests: digestsOf(w.ring.keys), HasKeyring: w.withKeyring, History: history}
	for _, key := range w.ring.namesSealers() {
		s.ByKeys = append(s.ByKeys, sse.SealKey(key, names, sealedAAD))
	}
	if w.vault != nil {
		s.ByVault = &vaultsCopy{Mode: store.SSEKMS}
		if store.Seals(w.vault, store.SSES3) {
			s.ByVault.Mode = store.SSES3
		}
		var err error
		if s.ByVault.Key, s.ByVault.Names, err = w.vault.Seal(ctx, s.ByVault.Mode, "", names, sealedAAD); err != nil {
			return "", fmt.Errorf("the key server does not seal: %w", err)
		}
	}
	if err := with.derive(w.secret.Value, history.Salt); err != nil {
		return "", err
	}
	text, _ := json.Marshal(w.opened(names[:])) // bytes and strings
	s.BySecret = sse.SealBytes(with.sealer(s.Salt), text, sealedAAD)
	if text, _ = json.Marshal(s); len(text) > topology.SealedKeysBytesMax {
		return "", fmt.Errorf("the keyring is too large for them (%s sealed, at most %s): remove unused keys and comments, "+
			"or set keyring-on-disks = false and keep a copy", ashlar.FormatSize(int64(len(text))), ashlar.FormatSize(topology.SealedKeysBytesMax))
	}
	return string(text), nil
}
