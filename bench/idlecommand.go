package bench

import (
	"errors"
	"fmt"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/internal/installed"
)

func idleCommand() *cobra.Command {
	var o installed.Options
	var warmup, duration time.Duration
	c := &cobra.Command{
		Use:   "idle DIR",
		Short: "Measure start time, idle CPU and idle memory beside other servers",
		Long: `Measure start time, idle CPU and idle memory beside other servers.

Each server runs as one process on an empty directory below DIR; Ashlar runs as in its container,
and also as a dev cluster with six disks. The start ends when an object is stored in a new bucket.
Wake-ups are the voluntary context switches of all threads. The command needs root, because the
servers run in namespaces without access to the network.`,
		Example: "  ashlar bench idle /var/tmp --minio ./minio --garage ./garage --seaweedfs ./weed",
		Args:    cobra.ExactArgs(1),
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if duration < time.Second {
			return errors.New("--duration: want at least 1s")
		}
		if err := o.FindPrograms(); err != nil {
			return err
		}
		if inside, err := installed.Isolate(); !inside || err != nil {
			return err
		}
		if o.Ashlar, err = os.Executable(); err != nil {
			return err
		}
		o.Dir, o.Progress = args[0], func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
		ctx, release := untilInterrupted(c.Context())
		defer release()
		all, err := installed.Idle(ctx, o, warmup, duration)
		if err != nil {
			return err
		}
		w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "SERVER\tSTART\tIDLE CPU\tWAKE-UPS\tRESIDENT MEMORY\tON DISK")
		for _, f := range all {
			fmt.Fprintf(w, "%s\t%.2f s\t%.2f %%\t%.1f/s\t%s\t%s\n", f.Name, f.Start.Seconds(), 100*f.Cores, f.Wakeups, ashlar.FormatSize(f.ResidentBytes), ashlar.FormatSize(f.DiskBytes))
		}
		return w.Flush()
	}
	f := c.Flags()
	f.StringVar(&o.MinIO, "minio", "", "also run this `PROGRAM` as MinIO")
	f.StringVar(&o.Garage, "garage", "", "also run this `PROGRAM` as Garage")
	f.StringVar(&o.SeaweedFS, "seaweedfs", "", "also run this `PROGRAM` as SeaweedFS")
	f.DurationVar(&warmup, "warmup", 15*time.Second, "idle time after the starts, not measured")
	f.DurationVar(&duration, "duration", 30*time.Second, "length of the measurement")
	return c
}
