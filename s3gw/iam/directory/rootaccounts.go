package directory

// A root's service accounts are access keys of a user with RootPolicy and the root key's name. As at
// MinIO, they stop when no root key has that name, and outlast a new secret, so that a routine rotation
// stops no application. Each records its root key, and so the gateway can warn of service accounts that
// are older than the root's secret.

import (
	"context"
	"encoding/binary"
	"errors"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// errRootReplaced is an unknown key for all callers, and tells a client the cause.
var errRootReplaced = errors.Join(sigv4.ErrUnknownKey, s3.E(s3.AccessDenied,
	"This service account belongs to a root key that was replaced. Remove it with `mc admin accesskey rm`, and create it again."))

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

// rootOf returns the root key that a user's new access key belongs to, if any. An import from a
// MinIO with another root key has none.
func (d *Directory) rootOf(ctx context.Context, a *iam.Account, user *Principal) (*RootKey, error) {
	if _, found := findInline(user, RootPolicy); !found {
		return nil, nil
	}
	id := MinIOName(user.Path, user.Name)
	cred, err := d.Lookup(ctx, id, "")
	if err != nil && !definite(err) {
		return nil, err
	}
	if who, _ := cred.Holder.(*iam.Identity); who == nil || who.Kind != iam.Root || cred.Account != a.Canonical {
		return nil, nil
	}
	if d.Static.Account(a.Canonical) == nil {
		return &RootKey{Id: id}, nil
	}
	hash, err := d.hashOfRoot(id, cred.Secret)
	return &RootKey{Id: id, Cluster: d.clusterID(), SecretHash: hash}, err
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
	return version == 0 || k.User != "" || k.ExpiresS != 0 && r.clock().Unix() >= k.ExpiresS, err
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
	sum, err := kdf.PBKDF2(secret, []byte(salt), wrapRounds)
	if err != nil {
		return 0, err
	}
	hash := binary.BigEndian.Uint32(sum)
	d.rootHashes.Store([2]string{salt, secret}, hash)
	return hash, nil
}
