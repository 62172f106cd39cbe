package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/diskmgr"
	"ashlar/placement/topology"
	"ashlar/s3gw/keyring"
)

// DiskKeys are the newest sealed keys of a cluster.
type DiskKeys struct {
	*keyring.Sealed
	Written time.Time
}

// FindKeys reads the sealed keys on the devices that paths or globs name, or "auto" finds. Cluster is the start
// of an id; if it is empty, the cluster with most disks counts. The result is nil if the disks have no keys.
func FindKeys(ctx context.Context, patterns []string, cluster string) (*DiskKeys, error) {
	paths, _, _ := diskmgr.PlacesInTime(patterns)
	var best diskmgr.ClusterKeys
	var bestID ashlar.ClusterID
	for id, found := range diskmgr.FindKeys(ctx, paths) {
		if strings.HasPrefix(id.String(), cluster) && (found.Disks > best.Disks || found.Disks == best.Disks && id.String() < bestID.String()) {
			best, bestID = found, id
		}
	}
	return ParseKeys(topology.DiskKeys{Version: best.Version, Sealed: best.Sealed})
}

// ParseKeys returns nil if a cluster map has no sealed keys.
func ParseKeys(k topology.DiskKeys) (*DiskKeys, error) {
	if k.Version == 0 {
		return nil, nil
	}
	sealed, err := keyring.ParseSealed(k.Sealed)
	if err != nil {
		return nil, err
	}
	return &DiskKeys{sealed, time.UnixMicro(int64(k.Version)).UTC()}, nil
}

// Open is keyring.Sealed.Open with a Refusal for a wrong secret.
func (k *DiskKeys) Open(secret string) (*keyring.Opened, error) {
	opened, err := k.Sealed.Open(secret)
	if errors.Is(err, keyring.ErrSecret) {
		return nil, reject("nothing was changed, because this secret does not open the keys on the data disks. "+
			"They need the root secret that was in use on %s UTC, or the secret of recovery-secret-file if the gateways had one", k.Written.Format(time.DateTime))
	}
	return opened, err
}

// OpenUnnamed is for a caller who has named no secret. It tries that of a pasted export line, and then asks,
// unless ask is nil.
func (k *DiskKeys) OpenUnnamed(ctx context.Context, ask func(context.Context) (string, error)) (secret string, opened *keyring.Opened, err error) {
	err = reject("nothing was changed, because the keyring on the data disks needs the root secret: " +
		"paste the export line that `ashlar setup` has printed and run the command again, or name a file with the secret")
	for _, name := range []string{"AWS_SECRET_ACCESS_KEY", "ASHLAR_SECRET_KEY"} {
		if secret = os.Getenv(name); secret != "" {
			if opened, err = k.Open(secret); err == nil {
				return secret, opened, nil
			}
		}
	}
	if ask == nil {
		return "", nil, err
	}
	if typed, failed := ask(ctx); failed != nil {
		return "", nil, failed
	} else if typed != "" {
		opened, err = k.Open(typed)
		secret = typed
	}
	return secret, opened, err
}

// OpenKeys is FindKeys and Open. The result is nil if the disks have no keys.
func OpenKeys(ctx context.Context, patterns []string, cluster, secret string) (*keyring.Opened, error) {
	found, err := FindKeys(ctx, patterns, cluster)
	if found == nil {
		return nil, err
	}
	return found.Open(secret)
}

// unlock sets NamesKey, unless the cluster has none. The map may be nil or empty.
func (r *Run) unlock(ctx context.Context, m *topology.Map) (err error) {
	if r.NamesKey == nil {
		r.NamesKey = m.NamesKey()
	}
	if r.NamesKey != nil {
		return nil
	}
	var found *DiskKeys
	if m != nil && m.Laid() { // the local disks may belong to another cluster
		found, err = ParseKeys(m.Keys)
	} else {
		found, err = FindKeys(ctx, r.Devices, r.Cluster)
	}
	if found == nil {
		return err
	}
	if r.NamesKey = r.OpenNames(ctx, found.Sealed, r.Secret); r.NamesKey != nil {
		return nil
	}
	have := "no keyring was found"
	if r.Keyring != nil {
		have = "the keyring is wrong or too old"
	}
	next := "Name the cluster's keyring with --keyring"
	if found.HasKeyring {
		next = "Run `ashlar keyring recover`, which needs the root secret, or name the cluster's keyring with --keyring"
	}
	return lockedError{reject("nothing was changed, because the metadata on the data disks is encrypted, %s, and no root secret of this server opens it.\n%s%s", have, r.VaultAdvice(), next)}
}

// OpenNames returns the names key, or nil if neither Keyring, the secret nor Vault opens it. It may set VaultErr.
func (r *Run) OpenNames(ctx context.Context, sealed *keyring.Sealed, secret string) []byte {
	names, err := sealed.NamesKey(ctx, r.Keyring, secret, r.Vault)
	if err != nil {
		r.VaultErr = err
	}
	return names
}

// VaultAdvice returns a line that precedes the advice to name another key, or nothing without VaultErr.
func (r *Run) VaultAdvice() string {
	if r.VaultErr == nil {
		return ""
	}
	return fmt.Sprintf("The key server has failed (%v): check it and [vault] in gateway.toml, and try again. Or use another key:\n", r.VaultErr)
}

// lockedError is a Refusal that is also journal.ErrNoKey.
type lockedError struct{ error }

func (e lockedError) Unwrap() []error { return []error{e.error, journal.ErrNoKey} }
