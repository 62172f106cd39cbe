package bench

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/internal/harddisks"
)

func disksCommand() *cobra.Command {
	var o harddisks.Options
	c := &cobra.Command{
		Use:   "disks DIR",
		Short: "Provide modelled hard disks as loop devices, for any server",
		Long: `Provide loop devices that behave like 7,200 rpm disks: one head, 8 ms a seek, 200 MB/s, and a
flush that waits for the write cache. They appear as DIR/d01, DIR/d02 and so on. It needs root.

The disks and their data exist until the command is interrupted; stop the server first.
Name DIR in "ashlar bench s3 --disks-dir", or as disks in the file of "ashlar bench peers".`,
		Example: "  ashlar bench disks /var/tmp/raw\n  ashlar bench disks /var/tmp/minio --ext4",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			ctx, release := untilInterrupted(c.Context())
			defer release()
			o.Dir = args[0]
			set, err := harddisks.Start(ctx, o)
			if err != nil {
				return fmt.Errorf("bench disks: %w", err)
			}
			fmt.Fprintln(c.OutOrStdout(), strings.Join(set.Devices(), ","))
			<-ctx.Done()
			return set.Close()
		},
	}
	c.Flags().IntVar(&o.Count, "disks", 12, "number of disks")
	c.Flags().Int64Var(&o.Bytes, "disk-size", 20*ashlar.GiB, "size of each disk; DIR needs space only for what is written")
	c.Flags().Lookup("disk-size").DefValue = "20GiB"
	c.Flags().BoolVar(&o.Ext4, "ext4", false, "format each disk with ext4 and mount it")
	return c
}
