package container

import (
	"context"
	"errors"
	"time"

	"ashlar/internal/secrets"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

// keyringOfDisks is for a recovery. It returns nil if the volume's keyring has to do.
func (c *container) keyringOfDisks(ctx context.Context) ([]byte, error) {
	found, err := recovery.FindKeys(ctx, c.diskPatterns(), "")
	if found == nil || !found.HasKeyring {
		return nil, err
	}
	var candidates []string
	for _, key := range c.env.supplied.All {
		candidates = append(candidates, recoverySecret(key))
	}
	own, missing := secrets.ReadFile(c.ConfigPath(setup.KeyringFile))
	for _, secret := range append(candidates, c.env.secret) {
		switch opened, err := found.Sealed.Open(secret); {
		case errors.Is(err, keyring.ErrSecret):
		case err != nil || setup.IsOlderKeyring(opened.Keyring, own):
			return nil, err
		default:
			return opened.Keyring, nil
		}
	}
	if missing == nil {
		return nil, nil
	}
	return nil, denied("nothing was changed, because no variable opens the keyring on the disks. Set them as on %s UTC: "+
		"%s or ASHLAR_CLUSTER_SECRET if the store had one, and otherwise the root key. Or name a copy of the keyring with --keyring",
		found.Written.Format(time.DateTime), kmsVariable)
}
