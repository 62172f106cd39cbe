package bench

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"ashlar/bench/keys"
)

func keysCommand() *cobra.Command {
	o := keys.Options{Checkpoints: []int{100_000, 1_000_000, 10_000_000}}
	c := &cobra.Command{
		Use:   "keys DIR",
		Short: "Fill one bucket with many objects, then measure listings and a restart",
		Long: `Start a cluster of three hosts in DIR, fill one bucket with keys by PUTs of empty
objects over HTTP, and at each checkpoint measure listings through the gateway:
pages of 1,000 after random keys, and delimiter listings. At the end every
process gets SIGKILL, the cluster is started again, and a full listing must find
every key that was acknowledged.

With --bulk, only the last --puts keys before a checkpoint are PUTs. The cluster
comes to rest before and after them, so their CPU time includes their
compactions. Fewer PUTs than the default cause too few compactions to be typical.

With --recovery, each checkpoint ends with a backup and a data check. The
cluster's state directories are then deleted and recovered from the disks, and a
full listing must find every key. This replaces the SIGKILL. --recovery implies
--processes, with which scans and the pauses of splits are not reported.

10,000,000 keys need about 20 GB in DIR. A run that was interrupted resumes when
it is started again with the same --keys. DIR is left as it is.`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		o.Dir = args[0]
		if !o.Bulk && (c.Flags().Changed("puts") || c.Flags().Changed("body-every")) {
			return errors.New("--puts and --body-every need --bulk")
		}
		if o.Program == "" {
			if o.Program, err = os.Executable(); err != nil {
				return err
			}
		}
		o.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text+" …") }
		ctx, release := untilInterrupted(c.Context())
		defer release()
		result, err := keys.Run(ctx, o)
		if result != nil {
			err = errors.Join(err, result.Print(c.OutOrStdout()))
		}
		if errors.Is(err, context.Canceled) {
			return fmt.Errorf("%w: start it again to resume", ErrIncomplete)
		}
		return err
	}
	f := c.Flags()
	f.IntSliceVar(&o.Checkpoints, "keys", o.Checkpoints, "numbers of keys at which listings are measured, ascending; the last is the size of the bucket")
	f.IntVar(&o.Listings, "listings", 300, "listings of each kind at a checkpoint")
	f.IntVar(&o.Concurrent, "concurrent", 1024, "PUTs in flight")
	f.BoolVar(&o.Bulk, "bulk", false, "fill by bulk requests, as ashlar import does")
	f.IntVar(&o.Puts, "puts", 500_000, "with --bulk: PUTs that are measured before each checkpoint")
	f.IntVar(&o.BodyEvery, "body-every", 100, "with --bulk: give one in this many loaded objects a body of 1 KiB; 0 for none")
	f.BoolVar(&o.Recover, "recovery", false, "measure a backup, a data check and a recovery at each checkpoint")
	f.BoolVar(&o.OneServer, "one-server", false, "give a new cluster one host with four disks instead of three hosts")
	f.BoolVar(&o.Processes, "processes", false, "run every service as a process of its own, over sockets")
	f.StringVar(&o.PartitionSize, "partition-size", "", "split partitions at this `SIZE` instead of 2GiB, and wait for that at each checkpoint")
	f.StringVar(&o.Profile, "cpu-profile", "", "write a CPU profile of the cluster to this `FILE`, from its last start on")
	f.Uint64Var(&o.Seed, "seed", 1, "seed of the keys' names")
	f.StringVar(&o.Program, "program", "", "ashlar binary to run the cluster with (default this one)")
	return c
}
