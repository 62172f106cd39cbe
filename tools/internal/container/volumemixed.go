package container

import (
	"context"
	"fmt"
	"os"

	"ashlar/internal/moments"
	"ashlar/tools/internal/config/fileaccess"
	"ashlar/tools/internal/setup"
)

// checkMoments keeps all services from starting on a volume that a backup was unpacked over. A container of a
// cluster or with probes waits for `ashlar recover`, because a pod that has ended cannot run a command.
func (c *container) checkMoments(ctx context.Context) error {
	return c.waitFor(ctx, func() error {
		found, err := moments.Find(c.StatePath(setup.DaemonService.Name), c.StatePath(setup.PlacementService.Name))
		switch {
		case err != nil:
			return denied("%w", err)
		case len(found) == 0:
			return nil
		case c.env.cluster == nil && c.env.probeListen == "":
			return denied("%v. Nothing was changed. To return to that backup, %s", found[0], seeRecover)
		}
		return fmt.Errorf("%v. To return to that backup, run `ashlar recover` in this container", found[0])
	})
}

// checkReadable finds the files that root has restored without their owner. They would pass for damaged ones.
func (c *container) checkReadable() error {
	path := c.UnreadableState(fileaccess.Self())
	if path == "" {
		return nil
	}
	return invalid("the user %d cannot read %s: run `chown -R %[1]d:%[3]d` on the volume's directory", os.Geteuid(), path, os.Getegid())
}
