package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ashlar/bench/keys"
)

func bucketsCommand() *cobra.Command {
	var o keys.BucketOptions
	var program string
	c := &cobra.Command{
		Use:   "buckets DIR",
		Short: "Compare the cost of requests with many buckets and users to that with ten",
		Long: `Start two clusters in DIR: one with ten buckets and users, and one with many.
Each user has an access key and a policy for one bucket. Then compare the
clusters' CPU time while idle, and for GETs of empty objects, listings and
creations. The clusters are removed at the end.`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if program == "" {
			if program, err = os.Executable(); err != nil {
				return err
			}
		}
		o.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text+" …") }
		ctx, release := untilInterrupted(c.Context())
		defer release()
		if err = keys.CompareBuckets(ctx, program, args[0], o, c.OutOrStdout()); errors.Is(err, context.Canceled) {
			return ErrIncomplete
		}
		return err
	}
	f := c.Flags()
	f.IntVar(&o.Count, "buckets", 100_000, "number of buckets, and of users")
	f.IntVar(&o.Requests, "requests", 20_000, "GETs in each measurement; listings and creations are fewer")
	f.DurationVar(&o.Idle, "idle", 15*time.Second, "how long to measure the idle clusters")
	f.BoolVar(&o.OneServer, "one-server", false, "give each cluster one host and separate processes, instead of three hosts in one process")
	f.StringVar(&program, "program", "", "ashlar binary to run the cluster with (default this one)")
	return c
}
