package bench

import (
	"errors"
	"fmt"

	"ashlar"

	"github.com/spf13/cobra"

	"ashlar/bench/segment"
	"ashlar/diskmgr/blockdev"
)

func rebuildCommand() *cobra.Command {
	var o segment.RebuildOptions
	var size, fileSize, engine string
	c := &cobra.Command{
		Use:   "rebuild DEVICE|FILE",
		Short: "Measure how fast a lost index is rebuilt, compared with the device's sequential read rate",
		Long: `Fill the log on a device, then open it in three ways: with its index, by rebuilding the
index from the footers of the segments, and by rebuilding it from the records, which reads
and verifies every byte. The command fails unless all three find the same pieces.

DEVICE must be blank: it is claimed, so a device with a known format is rejected and
not written to. Its labels are wiped afterwards. FILE must not exist: it is created,
written through once, and removed.`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		o.Path = args[0]
		if o.FileBytes, err = parseSize(fileSize); err != nil {
			return err
		}
		if o.Size, err = parseRecordSize(size); err != nil {
			return err
		}
		if o.Percent < 1 || o.Percent > 95 {
			return fmt.Errorf("--percent %d: want 1 to 95", o.Percent)
		}
		if o.Engine, err = chooseEngine(engine); err != nil {
			return err
		}
		o.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text+" …") }
		ctx, release := untilInterrupted(c.Context())
		defer release()
		res, err := segment.Rebuild(ctx, o)
		if len(res.Cases) == 0 {
			return err
		}
		fmt.Fprintf(c.OutOrStdout(), "%s, engine %s, pieces of %s\n", o.Path, o.Engine, ashlar.ExactSize(int64(o.Size)))
		err = errors.Join(err, segment.PrintRebuild(c.OutOrStdout(), &res))
		for _, r := range res.Cases {
			if !r.Same {
				err = errors.Join(err, fmt.Errorf("the index from %s does not list the pieces that were there", r.From))
			}
		}
		return err
	}
	f := c.Flags()
	f.StringVar(&size, "size", "64KiB", "length of a piece")
	f.IntVar(&o.Percent, "percent", 80, "how full the log is, in percent")
	f.IntVar(&o.Writers, "writers", 0, "open segments (default one per core)")
	f.StringVar(&engine, "engine", string(blockdev.EngineAuto), "auto, aio or pread")
	f.StringVar(&fileSize, "file-size", "1GiB", "size of the scratch file")
	f.StringVar(&o.IndexDir, "index-dir", "", "`DIR` for the index (default the temporary directory)")
	return c
}
