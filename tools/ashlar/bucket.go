package main

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/operate"
	"ashlar/tools/signed"
)

func bucketCommand() *cobra.Command {
	return group("bucket", "Create, list, delete and configure buckets",
		bucketCreateCommand(), bucketListCommand(), bucketDeleteCommand(), bucketSetCommand(), bucketQuotaCommand(), bucketAckCommand(), bucketClassCommand(),
		bucketCompressionCommand())
}

func bucketQuotaCommand() *cobra.Command {
	var (
		bytes   int64
		objects uint64
		none    bool
	)
	cmd := &cobra.Command{
		Use:   "quota BUCKET",
		Short: "Show or set a bucket's quota",
		Example: `  ashlar bucket quota photos
  ashlar bucket quota photos --max-bytes 10TB --max-objects 1000000
  ashlar bucket quota photos --none`,
		Long: `Show or set a bucket's quota.

A quota is exact: once this command returns, a write that would exceed it is rejected with
QuotaExceeded (403). All versions and the parts of uploads count, with their sizes before
compression, and delete markers count as objects. Existing objects stay, and deletes always
work. A limit that you omit stays, and 0 removes one.`,
		Args: exactArgs(1, "a bucket"),
	}
	arguments := func(args []string) ([]string, error) {
		given := func(flag string, n uint64) *uint64 {
			if none || cmd.Flags().Changed(flag) {
				return &n
			}
			return nil
		}
		set := cmd.Flags().Changed("max-bytes") || cmd.Flags().Changed("max-objects")
		if set && none {
			return nil, exit.Errorf(exit.Usage, "--none goes with neither --max-bytes nor --max-objects")
		}
		if set || none {
			return operate.QuotaArgs(args[0], given("max-bytes", uint64(bytes)), given("max-objects", objects)), nil
		}
		return args, nil
	}
	asking(cmd, operate.BucketQuota, &operate.Filled{}, arguments)
	f := cmd.Flags()
	f.Var(sizeLimitFlag{sizeFlag{&bytes}}, "max-bytes", "maximum size, for example 10TB")
	f.Uint64Var(&objects, "max-objects", 0, "maximum number of objects")
	f.BoolVar(&none, "none", false, "remove the quota")
	return cmd
}

func bucketAckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ack BUCKET [all|quorum|fast]",
		Short: "Show or set how many pieces are flushed before a PUT is acknowledged",
		Example: `  ashlar bucket ack photos
  ashlar bucket ack photos fast`,
		Long: `Show or set how many pieces are flushed before a PUT is acknowledged.

all     every piece, on its own disk or on a handoff disk
quorum  the data pieces and half of the parity pieces, rounded up (the default)
fast    enough pieces to survive the loss of one disk

The remaining pieces follow within seconds or are rebuilt. Gateways apply a change within two
seconds. Existing objects are not affected.`,
		Args: oneOrTwoArgs("want a bucket, and all, quorum or fast to change it"),
	}
	return asking(cmd, operate.BucketAck, &operate.Acknowledged{}, nil)
}

func bucketSetCommand() *cobra.Command {
	var words string
	cmd := &cobra.Command{
		Use:     "set BUCKET reads=none|follower|stale|follower,stale",
		Short:   "Set a bucket's read consistency",
		Example: "  ashlar bucket set photos reads=follower,stale",
		Long: `Set a bucket's read consistency. With none, the default, every read sees every write
that was acknowledged before it.

follower  Any metadata replica that is at most one second behind may serve HEAD, GET
          and listings. A client that sends back its x-ashlar-session header sees at
          least what it has read and written before.
stale     While a shard's leader is unreachable, as in a network partition, a replica
          returns its last state, however old, instead of 503.

A response that may be outdated states its maximum age in x-ashlar-age-ms. Gateways apply a
change within two seconds.`,
		Args: exactArgs(2, "a bucket and reads=…"),
	}
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		if words = strings.TrimPrefix(args[1], "reads="); words == args[1] {
			return exit.Errorf(exit.Usage, "%q: want reads=none, reads=follower, reads=stale or reads=follower,stale", args[1])
		}
		return nil
	}
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		if err := c.Do(cmd.Context(), http.MethodPut, bucket, url.Values{"x-ashlar-reads": {words}}); err != nil {
			return err
		}
		return say(cmd, "%s: reads=%s\n", bucket, words)
	})
}

func bucketClassCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "class BUCKET [CLASS]",
		Short: "Show or set a bucket's default storage class",
		Example: `  ashlar bucket class photos
  ashlar bucket class photos COLD`,
		Long: `Show or set a bucket's default storage class.

New objects get it unless they name a class with x-amz-storage-class. Gateways apply a change
within two seconds. Existing objects keep their class: a lifecycle transition moves them.`,
		Args: oneOrTwoArgs("want a bucket, and a storage class to change its default"),
	}
	return asking(cmd, operate.BucketClass, &operate.DefaultClass{}, nil)
}

func bucketCompressionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compression BUCKET [on|off]",
		Short: "Show or set whether a bucket compresses its objects, and what that saves",
		Example: `  ashlar bucket compression logs
  ashlar bucket compression logs on`,
		Long: `Show or set whether a bucket compresses its objects, and what that saves.

It is off by default, because stored lengths reveal how well the content compresses, also with
encryption. Gateways apply a change within two seconds. Existing objects stay as they are until a
plan converts them: see ashlar plan.

The printed sizes are those of all versions, without parity and without the parts of open uploads.`,
		Args: oneOrTwoArgs("want a bucket, and on or off to change it"),
	}
	return asking(cmd, operate.BucketCompression, &operate.Compression{}, nil)
}
