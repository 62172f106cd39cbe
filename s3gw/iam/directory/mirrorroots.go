package directory

// What a pair of sites needs to know of the keys in a configuration, which is not copied.

import (
	"context"
	"encoding/hex"

	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/auth/kdf"
)

// A secret may be a password, and its digest is stored. So that is slow to compute, and too short to identify it.
const keyDigestRounds, keyDigestBytes = 20_000, 4

// ConfiguredKey returns a digest of the account and secret of an access key in the configuration. It is empty
// for the root key, which the other site must not be able to guess, and for a key that is not configured.
func (m *Mirror) ConfiguredKey(id string) string {
	cred, err := m.d.Static.Lookup(context.Background(), id, "")
	if err != nil || id == m.d.RootKey() {
		return ""
	}
	name := [2]string{id, cred.Secret}
	if digest, known := m.d.keyDigests.Load(name); known {
		return digest.(string)
	}
	sum, err := kdf.PBKDF2(cred.Secret, []byte("ashlar configured key "+cred.Account+" "+id), keyDigestRounds)
	if err != nil {
		panic(err) // only for a salt or key that is shorter than these
	}
	digest := hex.EncodeToString(sum[:keyDigestBytes])
	m.d.keyDigests.Store(name, digest)
	return digest
}

// ConfiguredKeys returns ConfiguredKey for each access key in the configuration.
func (m *Mirror) ConfiguredKeys() map[string]string {
	digests := map[string]string{}
	for id := range m.d.Static.ConfiguredKeys() {
		digests[id] = m.ConfiguredKey(id)
	}
	return digests
}

// DeactivateRootAccounts deactivates the service accounts of configured root keys that revoked selects.
// Each is changed with the record that audited returns for its id.
func (m *Mirror) DeactivateRootAccounts(ctx context.Context, revoked func(*AccessKey) bool, audited func(id string) *audit.Change) error {
	selected := func(k *AccessKey) bool { return k.Active && k.Root.isConfigured() && revoked(k) }
	prefix := accessKeyRow("")
	return m.d.pages(ctx, prefix, nil, func(r *meta.Row) (bool, error) {
		if k := new(AccessKey); decode(r, k) != nil || !selected(k) { // a damaged key works nowhere
			return true, nil
		}
		options := commitOptions{audit: audited(string(r.Key[len(prefix):]))}
		return true, m.d.changeWith(ctx, options.asRemoval(), func(ch *change) error {
			k := &AccessKey{}
			if there, err := ch.read(r.Key, k); !there || !selected(k) {
				return err
			}
			m.d.switchKey(k, false)
			return ch.put(r.Key, k)
		})
	})
}
