package container

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"ashlar/internal/secrets"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

// restoreKeyring uses the disks if the keyring of a store is missing or does not open. It leaves all else to followKeyring.
func (c *container) restoreKeyring(ctx context.Context) error {
	if c.isUnused() {
		return nil
	}
	path := c.ConfigPath(setup.KeyringFile)
	text, err := textfile.Read(path)
	_, malformed := keyring.Parse(text)
	switch {
	case errors.Is(err, secrets.ErrDamaged) || malformed != nil:
		return denied("%s is damaged: %w. Move it away, and the next start takes the keyring from the disks", path, cmp.Or(malformed, secrets.ErrDamaged))
	case lacksKey(err) && c.isGivenKeyringComplete(ctx): // as after a change of the cluster secret
		return c.SetAside(path, nil)
	case !errors.Is(err, fs.ErrNotExist):
		return nil
	}
	ring, _, _ := c.keyringOfDisks(ctx) // a variable or --keyring may have it, or else sealVolume explains
	if ring == nil {
		return nil
	}
	c.Say("%s was missing, and is restored from the disks.", path)
	return writeSealed(path, ring)
}

// isGivenKeyringComplete reports whether ASHLAR_KEYRING_FILE has all keys that the disks list.
func (c *container) isGivenKeyringComplete(ctx context.Context) bool {
	if c.env.keyring == nil || c.env.keyring.derived {
		return false
	}
	given, _ := keyring.Parse(c.env.keyring.text) // it was parsed before
	found, _ := c.keysOnDisks(ctx)                // the start then names the missing key
	return found != nil && len(found.Digests) > 0 && !found.HasMoreThan(given)
}

func (c *container) keysOnDisks(ctx context.Context) (*recovery.DiskKeys, error) {
	cluster := ""
	if !c.isUnused() {
		cluster = c.Record.Plan.ID.String()
	}
	return c.findKeys(ctx, c.diskPatterns(), cluster)
}

// keyringOfDisks returns nil if the volume's keyring has to do. It also reports whether the root secret has opened it.
func (c *container) keyringOfDisks(ctx context.Context) (ring []byte, byRoot bool, err error) {
	found, err := c.keysOnDisks(ctx)
	if found == nil || !found.HasKeyring {
		return nil, false, err
	}
	var candidates []string
	for _, key := range c.env.supplied.All {
		candidates = append(candidates, recoverySecret(key))
	}
	own, missing := secrets.ReadFile(c.ConfigPath(setup.KeyringFile))
	for _, secret := range append(candidates, c.env.secret) {
		switch opened, err := c.openKeys(found.Sealed, secret); {
		case errors.Is(err, keyring.ErrSecret):
		case err != nil || setup.IsOlderKeyring(opened.Keyring, own):
			return nil, false, err
		default:
			return opened.Keyring, secret == c.env.secret, nil
		}
	}
	if missing == nil {
		return nil, false, nil
	}
	return nil, false, denied("nothing was changed, because no variable opens the keyring on the disks. Set them as on %s UTC: "+
		"%s or ASHLAR_CLUSTER_SECRET if the store had one, and otherwise the root key. Or name a copy of the keyring with --keyring",
		found.Written.Format(time.DateTime), kmsVariable)
}
