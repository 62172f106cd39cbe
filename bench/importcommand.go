package bench

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/internal/installed"
	"ashlar/bench/internal/load"
)

func importCommand() *cobra.Command {
	o := load.Options{Options: installed.Options{TLS: installed.TLSAll, Encryption: installed.SSES3, EncryptBuckets: true}}
	var size string
	c := &cobra.Command{
		Use:   "import DIR",
		Short: "Time the import of a directory beside rclone",
		Long: `Time the import of a directory beside rclone.

The command writes a tree of files below DIR, and loads it with "ashlar import" and with
"rclone copy". Each gets an empty cluster of separate processes in DIR, with HTTPS, internal TLS
and SSE-S3. Each bucket is then compared with the tree, and everything is removed.`,
		Example: "  ashlar bench import /var/tmp --rclone-transfers 4,64",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if o.FileBytes, err = ashlar.ParseSize(size); err != nil {
				return fmt.Errorf("--size: %w", err)
			}
			if o.Ashlar, err = os.Executable(); err != nil {
				return err
			}
			o.Dir, o.Progress = args[0], func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
			ctx, release := untilInterrupted(c.Context())
			defer release()
			results, err := load.Run(ctx, o)
			if err != nil {
				return err
			}
			return load.Print(c.OutOrStdout(), o.Files, results)
		},
	}
	f := c.Flags()
	f.IntVar(&o.Files, "files", 100_000, "number of files")
	f.StringVar(&size, "size", "4KiB", "size of every object")
	f.IntVar(&o.Hosts, "hosts", 1, "number of hosts: 1 with 4+2, or 3 with 8+4")
	f.StringVar(&o.Rclone, "rclone", "rclone", "run this `PROGRAM` as rclone")
	f.IntSliceVar(&o.Transfers, "rclone-transfers", []int{4}, "rclone's transfers at once, with one run for each number; 4 is its own default")
	return c
}
