package main

import (
	"github.com/spf13/cobra"

	"ashlar/tools/operate"
)

func gcCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gc",
		Short: "Show garbage, and why space is still in use",
		Long: `Show garbage, and why space is still in use.

Deleted and replaced data stays in its metadata shard's trash for trash-grace. Orphans, such as
the pieces of an interrupted upload, are found by a scan and freed after a second check.`,
	}
	cmd.AddCommand(
		asking(&cobra.Command{
			Use:   "status",
			Short: "Show trash by shard, orphans by host, and when they are freed",
			Args:  cobra.NoArgs,
		}, operate.GarbageStatus, &operate.Garbage{}, nil),
		asking(&cobra.Command{
			Use:     "explain BUCKET/KEY|STRIPE",
			Short:   "Show whether a version, an upload or the trash holds an object's space",
			Example: "  ashlar gc explain photos/2026/stone.jpg\n  ashlar gc explain 2fba12c403e3909a7b4e31626446c8f4",
			Args:    exactArgs(1, "BUCKET/KEY or the id of a stripe"),
		}, operate.GarbageExplain, &operate.Held{}, nil),
		asking(&cobra.Command{
			Use:   "empty",
			Short: "Free the trash now, without waiting for trash-grace",
			Long: `Free the trash now, without waiting for trash-grace.

This cannot be undone. An earlier backup can no longer restore objects that were deleted, replaced
or rewritten since, so create a new one. Running downloads of deleted or replaced objects fail.

As always, data is freed only if no metadata refers to it, and the journal has recorded its deletion.
While ashlar status shows a Trash line, the replaced data of keys with an unreadable version stays.
What is deleted after the command stays for trash-grace.`,
			Args: cobra.NoArgs,
		}, operate.GarbageEmpty, &operate.Emptied{}, nil),
		gcReleaseCommand(),
	)
	return cmd
}

func gcReleaseCommand() *cobra.Command {
	var acceptLoss bool
	cmd := asking(&cobra.Command{
		Use:   "release",
		Short: "After a restore, allow data newer than the backup to be freed",
		Long: `After a restore, allow data newer than the backup to be freed.

Objects written after the backup have pieces but no metadata. They are kept, and counted by
ashlar gc status, until you run this command. They are then freed as garbage. This cannot be
undone. After ashlar recover, the same holds for all pieces without metadata.

Without --accept-data-loss, the command is rejected until the data check has found every object
readable: the kept pieces may be the only copy of an object that was rewritten or transitioned
after the backup.`,
		Args: cobra.NoArgs,
	}, operate.GarbageRelease, &operate.Restored{}, func(args []string) ([]string, error) {
		if acceptLoss {
			args = []string{operate.AcceptDataLoss}
		}
		return args, nil
	})
	cmd.Flags().BoolVar(&acceptLoss, operate.AcceptDataLoss, false, "free the pieces even if they are the only copy of unreadable objects")
	return cmd
}
