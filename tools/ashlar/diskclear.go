package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/disks/drives"
)

func diskClearCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clear DISK",
		Short: "Clear the errors of a disk, or dismiss a dead one",
		Long: `Clear the errors of a disk, or dismiss a dead one.

Use it after you have removed the cause, such as a bad cable. The disk's error counts and its
state are reset, and an automatic drain ends. Ashlar then relies on the disk again, until it
shows new errors.

A dead or missing disk whose data was rebuilt leaves the status. It rejoins if it works again.`,
		Example: "  ashlar disk clear b1/d02",
		Args:    exactArgs(1, "the name of a disk, for example b1/d02"),
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		cleared, err := drives.Clear(ctx, q, args[0])
		if err != nil {
			return err
		}
		return render(cmd, cleared)
	})
}
