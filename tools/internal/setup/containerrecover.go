package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/placement/client"
)

// Recover gives a volume the configuration and the placement member that rebuild needs, which
// is `ashlar recover`. The keyring at keyringPath becomes the store's.
func (o *Container) Recover(ctx context.Context, keyringPath string, rebuild func(ctx context.Context, startDaemon func() error) error) error {
	return o.with(ctx, func(ctx context.Context, c *container) (err error) {
		if c.env.cluster != nil {
			return errInCluster
		}
		var ring []byte
		if keyringPath != "" {
			_, ring, err = readKeyring(keyringPath)
			if info, _ := os.Stat(keyringPath); errors.Is(err, fs.ErrPermission) || info != nil && info.Mode().Perm()&0o007 != 0 {
				return invalid("--keyring: only the container's user may read %s. On the host, run `chown %d` and `chmod 600` on that file", keyringPath, os.Geteuid())
			} else if err != nil {
				return invalid("--keyring: %w", err)
			}
		}
		if c.record == nil {
			err = c.agreeToRecover(ctx)
		} else if c.record.Container.Restoring != nil {
			err = errRestoring
		} else {
			err = c.checkState("move " + c.ConfigDir + " away too, and name its keyring with --keyring")
		}
		if err == nil && ring != nil {
			err = c.checkNoNewerCopy(ring)
		}
		if err != nil {
			return err
		}
		adopt := func(context.Context) error { return c.adoptKeyring(ring) }
		if err := inTurn(ctx, c.writeFiles, adopt, c.configure, c.startMember); err != nil {
			return err
		}
		if _, err := c.clusterMap(ctx); err != nil {
			return err
		}
		if err := rebuild(ctx, func() error { return c.Start(ctx, daemonService.name) }); err != nil {
			return err
		}
		if err := c.rememberCluster(ctx); err != nil {
			return err
		}
		c.record.Container.Recovering, c.record.Done = false, true
		return c.save()
	})
}

// agreeToRecover claims nothing. The erasure codes come from the disks later.
func (c *container) agreeToRecover(ctx context.Context) error {
	if err := c.checkUnused(); err != nil {
		return denied("%s and %s must be empty: move their content away, and name the keyring with --keyring", c.ConfigDir, c.StateDir)
	}
	found, err := c.Devices(ctx, ashlar.ClusterID{})
	if err != nil {
		return err
	}
	state := &containerState{Recovering: true}
	state.countFiles(found)
	for _, f := range found {
		if f.State != diskmgr.Ours {
			c.say("Warning: %s.", problem(f))
		}
	}
	if !slices.ContainsFunc(found, isOurs) {
		return denied("there is no disk of a store in %s or %s", deviceDir, volumeDiskDir)
	}
	keys, err := c.firstSecrets()
	if err != nil {
		return err
	}
	one := ashlar.Code{K: 1}
	c.record = &record{
		Plan:  plan{Cluster: "main", Zone: "main", Servers: 1, Large: one, Small: one, DisksNeeded: 1},
		First: true, Member: true, Name: c.opt.Name, Address: c.opt.Address, Zone: "main", Patterns: c.opt.Disks, Listen: defaultListen, Container: state,
	}
	c.record.Members = []client.Member{c.self()}
	if err := c.createCA(keys); err != nil {
		return err
	}
	return c.save()
}

// adoptKeyring precedes the rebuild, so that one that is continued without --keyring does not end
// with a random keyring. The previous file is kept.
func (c *container) adoptKeyring(ring []byte) error {
	path := c.config(keyringFile)
	old, err := os.ReadFile(path)
	if err != nil || ring == nil || bytes.Equal(old, ring) {
		return err
	}
	if isOlderKeyring(ring, old) {
		return denied("--keyring is older than %s, which has a later key: omit it", path)
	}
	if !c.record.Container.Recovering {
		return denied("--keyring differs from %s, which this volume's store uses: omit it", path)
	}
	if err := ashlar.WriteFile(fmt.Sprintf("%s.before-%d", path, time.Now().UnixNano()), old, 0o600); err != nil {
		return err
	}
	return ashlar.WriteFile(path, ring, 0o600)
}
