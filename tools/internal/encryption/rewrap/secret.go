package rewrap

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/keyring"
)

const (
	resealWait  = 20 * time.Second
	resealEvery = 100 * time.Millisecond
)

// AcceptEarlierSecret lets a gateway seal the data disks with a secret that was replaced, and waits until they
// have that version. The permission ends with the call, so that it cannot cover a later accident.
func (c *Cluster) AcceptEarlierSecret(ctx context.Context, maps func() *topology.Map) error {
	version := maps().Keys.Version
	st, err := c.Status(ctx)
	if err != nil {
		return err
	}
	waits := func(code health.Code) bool {
		return code.Code == health.KeysNotOnDisks && keyring.IsReplacedSecret(code.Summary)
	}
	if !slices.ContainsFunc(st.Codes, waits) {
		return errors.New("nothing was changed, because the status shows no gateway with a replaced secret: " +
			"give all gateways the earlier secret, and wait for KEYS_NOT_ON_DISKS")
	}
	permit := func(ctx context.Context, version uint64) error {
		_, err := keyring.UpdateRoster(ctx, c.Meta, func(r *keyring.Roster) error {
			r.Overwrite = version
			return nil
		})
		return err
	}
	err = permit(ctx, version)
	for began := time.Now(); err == nil && (maps().Keys.Version == version || !maps().Keys.Current()); {
		err = ashlar.Sleep(ctx, resealEvery)
		if time.Since(began) > resealWait {
			err = errors.New("the data disks do not have the earlier secret yet: give it to all gateways, see `ashlar status`, and run the command again")
		}
	}
	return errors.Join(err, permit(context.WithoutCancel(ctx), 0))
}
