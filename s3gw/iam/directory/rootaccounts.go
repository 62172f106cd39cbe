package directory

// A root's service accounts are access keys of a user with RootPolicy and the root key's name. As at
// MinIO, they stop when no root key has that name, and outlast a new secret, so that a routine rotation
// stops no application. Each records its root key, and so the gateway can warn of service accounts that
// are older than the root's secret.

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"log/slog"
	"regexp"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// errRootReplaced is an unknown key for all callers, and tells a client the cause.
var errRootReplaced = errors.Join(sigv4.ErrUnknownKey, s3.E(s3.AccessDenied,
	"This service account belongs to a root key that was replaced. Remove it with `mc admin accesskey rm`, and create it with a new secret."))

// isConfigured is false for the root key of a tenant.
func (r *RootKey) isConfigured() bool { return r.GetCluster() != "" }

func (d *Directory) clusterID() string { return clusterIDOf(d.maps) }

func clusterIDOf(maps func() *topology.Map) string {
	var id ashlar.ClusterID
	if maps != nil {
		if m := maps(); m != nil {
			id = m.Cluster
		}
	}
	return id.String()
}

// rootOf returns the root key that a user's access keys belong to, if any. An import from a
// MinIO with another root key has none.
func (d *Directory) rootOf(ctx context.Context, a *iam.Account, user *Principal) (*RootKey, error) {
	if _, found := findInline(user, RootPolicy); !found {
		return nil, nil
	}
	id := MinIOName(user.Path, user.Name)
	if cred, _ := d.Static.Lookup(ctx, id, ""); cred.Account == a.Canonical { // an unknown key has no account
		hash, err := d.hashOfRoot(id, cred.Secret)
		return &RootKey{Id: id, Cluster: d.clusterID(), SecretHash: hash}, err
	}
	k := &AccessKey{} // Lookup would reject the root key of a suspended tenant
	if _, err := d.get(ctx, accessKeyRow(id), k); err != nil {
		return nil, err
	}
	if hex.EncodeToString(k.Account) != a.Canonical || !k.isRootKeyAt(d.clock()) {
		return nil, nil
	}
	return &RootKey{Id: id}, nil
}

// isRootKeyAt reports whether a stored key is a tenant's root key that has not expired.
func (k *AccessKey) isRootKeyAt(now time.Time) bool {
	return k.User == "" && (k.ExpiresS == 0 || now.Unix() < k.ExpiresS)
}

// BindRootAccounts records the present root keys in those of their service accounts that record none. The caller
// must know that all gateways have this gateway's root key, because the others reject what it binds.
// It skips damaged rows, whose keys work nowhere.
//
// The check of a key cannot do without that record. The user's name alone does not tell a replaced root key
// from that of an imported MinIO or of the other site, whose service accounts must work.
func (d *Directory) BindRootAccounts(ctx context.Context, log *slog.Logger) error {
	for id, cred := range d.Static.ConfiguredKeys() {
		if err := d.bindTo(ctx, log, d.Static.Account(cred.Account), id); err != nil {
			return err
		}
	}
	return d.pages(ctx, tenantRow(""), nil, func(r *meta.Row) (bool, error) {
		t := &Tenant{}
		if decode(r, t) != nil {
			return true, nil
		}
		for _, id := range t.RootKeys {
			k := &AccessKey{}
			_, err := d.get(ctx, accessKeyRow(id), k)
			if err == nil && k.ExpiresS == 0 { // one that expires was replaced already
				err = d.bindTo(ctx, log, t.Account(), id)
			}
			if unlessCorrupt(err) != nil {
				return false, err
			}
		}
		return true, nil
	})
}

// keptOfName matches the start that a name of MinIO shares with its user's name here, even if that has
// replaced characters, or is shortened for a suffix.
var keptOfName = regexp.MustCompile(`^[A-Za-z0-9_+=,.@-]{0,32}`)

// bindTo binds the service accounts of one root key.
func (d *Directory) bindTo(ctx context.Context, log *slog.Logger, a *iam.Account, rootID string) error {
	return d.pages(ctx, keyOf(a, byte(User), keptOfName.FindString(rootID)), nil, func(r *meta.Row) (bool, error) {
		user := &Principal{}
		if decode(r, user) != nil || MinIOName(user.Path, user.Name) != rootID {
			return true, nil
		}
		root, err := d.rootOf(ctx, a, user)
		if root == nil || err != nil {
			return true, unlessCorrupt(err)
		}
		for _, id := range user.Keys {
			bound, err := d.bind(ctx, id, user, root)
			if unlessCorrupt(err) != nil {
				return false, err
			}
			if bound {
				log.Info("a service account is now bound to its root key, and stops if that gets another id", "access_key", id, "user", user.Name)
			}
		}
		return true, nil
	})
}

func unlessCorrupt(err error) error {
	if ashlar.Is(err, ashlar.Corrupt) {
		return nil
	}
	return err
}

// bind records root in an access key, if that still belongs to the user and records none.
func (d *Directory) bind(ctx context.Context, id string, user *Principal, root *RootKey) (bound bool, err error) {
	unbound := func(k *AccessKey) bool { return k.UserId == user.Id && k.Root == nil }
	k := &AccessKey{}
	if _, err := d.get(ctx, accessKeyRow(id), k); err != nil || !unbound(k) {
		return false, err
	}
	err = d.changeWith(ctx, unaudited.asRemoval(), func(ch *change) error {
		k := &AccessKey{}
		_, err := ch.read(accessKeyRow(id), k)
		bound = err == nil && unbound(k)
		if !bound {
			return err
		}
		k.Root = root
		return ch.put(accessKeyRow(id), k)
	})
	return bound && err == nil, err
}

// rootOfReplacement keeps the root key of a service account. One with a new secret no longer predates the root's.
func (d *Directory) rootOfReplacement(ctx context.Context, stored *AccessKey, given ImportedKey) (*RootKey, error) {
	root := stored.Root
	secret, configured := d.configuredSecret(ctx, root)
	if !configured {
		return root, nil
	}
	if same, err := d.hasSecret(ctx, stored, given.ID, given.Secret); err != nil || same {
		return root, err
	}
	hash, err := d.hashOfRoot(root.Id, secret)
	return &RootKey{Id: root.Id, Cluster: root.Cluster, SecretHash: hash}, err
}

// configuredSecret returns the present secret of a root key, if this cluster's configuration has it.
func (d *Directory) configuredSecret(ctx context.Context, root *RootKey) (secret string, found bool) {
	if !root.isConfigured() || root.Cluster != d.clusterID() {
		return "", false
	}
	cred, err := d.Static.Lookup(ctx, root.Id, "")
	return cred.Secret, err == nil
}

// isReplaced reports whether an account no longer has a root key. It is false for nil, and for a key
// that another cluster configured: a standby has its own, and must serve the applications of its primary.
// A pair of sites ends those with Mirror.DeactivateRootAccounts.
func (r identityReader) isReplaced(ctx context.Context, a *iam.Account, root *RootKey) (bool, error) {
	if root == nil {
		return false, nil
	}
	if root.isConfigured() {
		cred, _ := r.configured.Lookup(ctx, root.Id, "") // an unknown key has no account
		return root.Cluster == clusterIDOf(r.maps) && cred.Account != a.Canonical, nil
	}
	k := &AccessKey{}
	version, err := r.get(ctx, accessKeyRow(root.Id), k)
	r.expireAt(k.ExpiresS)
	return version == 0 || !k.isRootKeyAt(r.clock()), err
}

// PredatesRootSecret reports whether a service account of a configured root key got its secret
// while that key had another one.
func (d *Directory) PredatesRootSecret(ctx context.Context, k *AccessKey) (bool, error) {
	secret, configured := d.configuredSecret(ctx, k.Root)
	if !configured {
		return false, nil
	}
	hash, err := d.hashOfRoot(k.Root.Id, secret)
	return hash != k.Root.SecretHash, err
}

// hashOfRoot is as slow as wrap, or it would speed up guessing the root secret from a disk.
func (d *Directory) hashOfRoot(id, secret string) (uint32, error) {
	salt := "ashlar root of service accounts " + d.clusterID() + " " + id
	if hash, known := d.rootHashes.Load([2]string{salt, secret}); known {
		return hash.(uint32), nil
	}
	sum, err := kdf.PBKDF2(secret, []byte(salt), kdf.RootRounds)
	if err != nil {
		return 0, err
	}
	hash := binary.BigEndian.Uint32(sum)
	d.rootHashes.Store([2]string{salt, secret}, hash)
	return hash, nil
}
