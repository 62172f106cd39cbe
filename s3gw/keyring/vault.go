package keyring

// A key server does not reveal its keys, so they have no digests. Instead the roster has a value
// that each key has sealed, and a gateway proves that it has the key by opening that.
// The value is sealed again after a rotation, because the server may disable the earlier versions.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/transit"
)

const (
	kindVault = "vault"
	// vaultTimeout keeps a key server that is offline from delaying a start.
	vaultTimeout = time.Second
	// vaultEvery is how long a proof is valid: the server may be replaced or restored too.
	vaultEvery = time.Minute
	// proofsMax bounds the sampled rows that are tried with one key.
	proofsMax = 3
)

var vaultCheckAAD = []byte("ashlar key check 1")

// VaultKey is a key of the key server that has sealed something.
type VaultKey struct {
	Name string `json:"name"`
	// Check is a random value that the key has sealed.
	Check []byte `json:"check"`
}

// vaultProofs returns, by name of the key, what the cluster's key server must open.
func (r *Roster) vaultProofs(s sample) map[string][]store.SealedKey {
	proofs := map[string][]store.SealedKey{}
	for _, sealed := range s.keys {
		if k := r.NeededBy(sealed); k.Kind == kindVault && !r.abandoned(k) && len(proofs[k.Name]) < proofsMax {
			proofs[k.Name] = append(proofs[k.Name], sealed)
		}
	}
	for _, k := range r.VaultKeys {
		proofs[k.Name] = []store.SealedKey{{KeyID: k.Name, Sealed: k.Check, AAD: vaultCheckAAD}}
	}
	return proofs
}

// CheckVault fails unless a key server opens what the cluster's has sealed.
func (r *Roster) CheckVault(ctx context.Context, vault store.Keys) error {
	for _, k := range r.VaultKeys {
		if _, err := vault.Open(ctx, store.SSES3, k.Name, k.Check, vaultCheckAAD); err != nil && !errors.Is(err, transit.ErrVersionDisabled) {
			return fmt.Errorf("the key server does not open what the cluster's key %s has sealed: %w", k.Name, err)
		}
	}
	return nil
}

// vaultLacks opens one of the proofs of a key. An error means that the result is not known.
func (l *Live) vaultLacks(ctx context.Context, proofs []store.SealedKey) (bool, error) {
	if l.Vault == nil {
		return true, nil
	}
	lacks := false
	for _, p := range proofs {
		if at, ok := l.proved.Load(string(p.Sealed)); ok && time.Since(at.(time.Time)) < vaultEvery {
			return false, nil
		}
		_, err := l.Vault.Open(ctx, p.Mode, p.KeyID, p.Sealed, p.AAD)
		if err == nil {
			l.proved.Store(string(p.Sealed), time.Now())
		}
		if errors.Is(err, sse.ErrKey) || errors.Is(err, store.ErrNoSuchEncryptionKey) {
			lacks = true
		} else if !errors.Is(err, transit.ErrVersionDisabled) { // that proves nothing
			return false, err
		}
	}
	return lacks, nil
}

// missingInVault returns the cluster's keys that the key server is known to lack. While the server does
// not respond, its last response stands.
func (m *member) missingInVault(ctx context.Context, r *Roster) (missing []Key) {
	ctx, cancel := context.WithTimeout(ctx, vaultTimeout)
	defer cancel()
	for name, proofs := range r.vaultProofs(m.sample) {
		k := Key{Kind: kindVault, Name: name}
		if lacks, err := m.vaultLacks(ctx, proofs); lacks || err != nil && slices.Contains(m.notInVault, k) {
			missing = append(missing, k)
		}
	}
	slices.SortFunc(missing, compareNames)
	m.notInVault = missing
	return missing
}

// SealWithVault is the Seal of the key server. It returns nothing that a key has sealed unless
// the roster has that very key.
func (l *Live) SealWithVault(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	v, err := l.checkedView(ctx)
	if err != nil {
		return "", nil, err
	}
	used, sealed, err := l.Vault.Seal(ctx, mode, name, data, aad)
	if err != nil || l.cluster == nil {
		return used, sealed, err
	}
	named := func(k VaultKey) bool { return k.Name == used }
	current := func(k VaultKey) bool { return named(k) && transit.Version(k.Check) >= transit.Version(sealed) }
	prove := func(r *Roster, s sample) error {
		lacks, err := l.vaultLacks(ctx, r.vaultProofs(s)[used])
		if lacks {
			l.hurry()
			return ashlar.E("keyring: seal", used, ashlar.Unavailable, l.mismatch(v.ring, []Key{{Kind: kindVault, Name: used}}))
		}
		return err
	}
	if slices.ContainsFunc(v.roster.VaultKeys, current) {
		err = prove(v.roster, sample{})
	} else {
		err = l.record(ctx, func(r *Roster) error {
			if err := prove(r, v.sample); err != nil || slices.ContainsFunc(r.VaultKeys, current) {
				return err
			}
			_, check, err := l.Vault.Seal(ctx, mode, name, sse.NewKey(), vaultCheckAAD)
			r.VaultKeys = append(slices.DeleteFunc(r.VaultKeys, named), VaultKey{Name: used, Check: check})
			return err
		})
	}
	if err != nil {
		return "", nil, err
	}
	return used, sealed, nil
}

// SealSecret seals the secret of an access key or of sessions. It is opened as a data key of SSE-S3 is.
func (l *Live) SealSecret(ctx context.Context, secret sse.Key, aad []byte) (string, []byte, error) {
	v, err := l.checkedView(ctx)
	if err != nil {
		return "", nil, err
	}
	if l.Vault == nil || l.fileSealsSecrets(v.ring, v.roster) {
		return l.Seal(ctx, store.SSES3, "", secret, aad)
	}
	return l.SealWithVault(ctx, store.SSES3, "", secret, aad)
}

// fileSealsSecrets reports whether the file's current key stands in for a key server without a key for SSE-S3.
// Only a key that every gateway must have does. Other gateways may have dropped the file, or be about to.
func (l *Live) fileSealsSecrets(ring *Ring, r *Roster) bool {
	if store.Seals(l.Vault, store.SSES3) {
		return false
	}
	if r == nil {
		return true
	}
	a := r.Find(ring.Selected(store.SSES3, ""))
	return a != nil && a.needed()
}
