package setup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/internal/moments"
)

// checkMoments keeps all services from starting on a volume that a backup was unpacked over. A container of a
// cluster or with probes waits for `ashlar recover`, because a pod that has ended cannot run a command.
func (c *container) checkMoments(ctx context.Context) error {
	check := func() error {
		return cmp.Or(moments.Daemon.Check(c.state(daemonService.name)), moments.Placement.Check(c.state(placementService.name)))
	}
	err := check()
	if !ashlar.Is(err, ashlar.Denied) {
		return err
	}
	if c.env.cluster == nil && c.env.probeListen == "" {
		return denied("%w. Run the image once with the same options and the command `recover`", errors.Unwrap(err))
	}
	return c.waitFor(ctx, func() error { return errors.Unwrap(check()) }) // without its kind, which would end the wait
}

// checkReadable finds the files that root has restored without their owner. They would pass for damaged ones.
func (c *container) checkReadable() error {
	check := func(path string, _ fs.DirEntry, _ error) error { // the services report other errors
		if !errors.Is(unix.Access(path, unix.R_OK), fs.ErrPermission) {
			return nil
		}
		return invalid("the user %d cannot read %s: run `chown -R %[1]d:%[3]d` on the volume's directory", os.Geteuid(), path, os.Getegid())
	}
	return cmp.Or(filepath.WalkDir(c.state(daemonService.name), check), filepath.WalkDir(c.state(placementService.name), check))
}
