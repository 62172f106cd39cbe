package bench

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"ashlar/bench/internal/installed"
	"ashlar/bench/peers"
)

// startPeers starts the servers, compares them, and stops them.
func startPeers(c *cobra.Command, start installed.Options, o peers.Options, page, save string) (err error) {
	if start.MinIO != "" {
		if inside, err := installed.Isolate(); !inside || err != nil {
			return err
		}
	}
	if start.Ashlar, err = os.Executable(); err != nil {
		return err
	}
	start.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
	ctx, release := untilInterrupted(c.Context())
	servers, err := installed.Start(ctx, start)
	release()
	if err != nil {
		return err
	}
	o.Servers = servers.All
	return errors.Join(runPeers(c, o, page, save), servers.Stop())
}
