package directory

// What a pair of sites needs to know of the keys in a configuration, which is not copied.

import (
	"context"

	"ashlar/daemon/meta"
)

// ConfiguredKeys returns a digest of the account and secret of each access key in the configuration.
func (m *Mirror) ConfiguredKeys() map[string]string {
	digests := map[string]string{}
	for id, cred := range m.d.Static.ConfiguredKeys() {
		digests[id] = digestOf(cred.Account + cred.Secret)
	}
	return digests
}

// DeactivateRootAccounts deactivates the service accounts of configured root keys that revoked selects.
// Each is changed in the context that audited returns for its id.
func (m *Mirror) DeactivateRootAccounts(ctx context.Context, revoked func(*AccessKey) bool, audited func(id string) context.Context) error {
	selected := func(k *AccessKey) bool { return k.Active && k.Root.isConfigured() && revoked(k) }
	prefix := accessKeyRow("")
	return m.d.pages(ctx, prefix, nil, func(r *meta.Row) (bool, error) {
		if k := new(AccessKey); decode(r, k) != nil || !selected(k) { // a damaged key works nowhere
			return true, nil
		}
		ctx := audited(string(r.Key[len(prefix):]))
		return true, m.d.changeWith(ctx, forRequest(ctx).asRemoval(), func(ch *change) error {
			k := &AccessKey{}
			if there, err := ch.read(r.Key, k); !there || !selected(k) {
				return err
			}
			m.d.switchKey(k, false)
			return ch.put(r.Key, k)
		})
	})
}
