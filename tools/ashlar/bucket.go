package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/bench/s3"
	"ashlar/tools/operate"
)

// bucketTimeout bounds the wait for the next bytes of an answer.
const bucketTimeout = 30 * time.Second

// endpointFlags say where a gateway is and who asks.
type endpointFlags struct {
	url, accessKey, secretKey, region string
	// cmd is the command with the --endpoint flag, nil if there is none.
	cmd *cobra.Command
	// named: the endpoint was printed.
	named bool
}

func (e *endpointFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&e.url, "endpoint", cmp.Or(os.Getenv("AWS_ENDPOINT_URL"), "http://127.0.0.1:9000"), "`URL` of a gateway (default from AWS_ENDPOINT_URL, then "+gatewayFile+")")
	e.cmd = cmd
	e.addKeys(cmd)
}

// addKeys adds the flags that say who asks.
func (e *endpointFlags) addKeys(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&e.accessKey, "access-key", "", "access key (default from ASHLAR_ACCESS_KEY or AWS_ACCESS_KEY_ID)")
	f.StringVar(&e.secretKey, "secret-key", "", "secret key (default from ASHLAR_SECRET_KEY or AWS_SECRET_ACCESS_KEY)")
	f.StringVar(&e.region, "region", cmp.Or(os.Getenv("AWS_DEFAULT_REGION"), "us-east-1"), "region to sign for")
}

func (e *endpointFlags) client() (*s3.Client, error) {
	access, secret, err := e.keys()
	if err != nil {
		return nil, err
	}
	return s3.NewClient(e.url, access, secret, e.region, bucketTimeout)
}

func bucketCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "bucket", Short: "Create, list, delete and configure buckets", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	cmd.AddCommand(bucketCreateCommand(), bucketListCommand(), bucketDeleteCommand(), bucketSetCommand(), bucketQuotaCommand(), bucketAckCommand(), bucketClassCommand())
	return cmd
}

func bucketQuotaCommand() *cobra.Command {
	var (
		ask     askFlags
		bytes   int64
		objects uint64
		none    bool
	)
	cmd := &cobra.Command{
		Use:   "quota BUCKET",
		Short: "Show or set a bucket's quota",
		Example: `  ashlar bucket quota photos
  ashlar bucket quota photos --bytes 10TB --objects 1000000
  ashlar bucket quota photos --none`,
		Long: `Show or set a bucket's quota.

A quota is exact: once this command returns, a write that would exceed it is rejected with
QuotaExceeded (403). All versions and the parts of uploads count, and delete markers count as
objects. Existing objects stay, and deletes always work. --bytes and --objects set both
limits: one that you omit is removed.`,
		Args: exactArgs(1, "a bucket"),
	}
	arguments := func(cmd *cobra.Command, args []string) ([]string, error) {
		set := cmd.Flags().Changed("bytes") || cmd.Flags().Changed("objects")
		if set && none {
			return nil, withCode(exitUsage, errors.New("--none goes with neither --bytes nor --objects"))
		}
		if set || none {
			return operate.QuotaArgs(args[0], uint64(bytes), objects), nil
		}
		return args, nil
	}
	ask.command(cmd, operate.BucketQuota, arguments, func() rendered { return &operate.Filled{} })
	f := cmd.Flags()
	f.Var(sizeFlag{&bytes}, "bytes", "maximum size, for example 10TB")
	f.Uint64Var(&objects, "objects", 0, "maximum number of objects")
	f.BoolVar(&none, "none", false, "remove the quota")
	return cmd
}

func bucketAckCommand() *cobra.Command {
	var ask askFlags
	cmd := &cobra.Command{
		Use:   "ack BUCKET [all|quorum|fast]",
		Short: "Show or set how many pieces are flushed before a PUT is acknowledged",
		Example: `  ashlar bucket ack photos
  ashlar bucket ack photos fast`,
		Long: `Show or set how many pieces are flushed before a PUT is acknowledged.

all     every piece, on its own disk or on a handoff disk
quorum  the data pieces and half of the parity pieces (the default)
fast    enough pieces to survive the loss of one disk

The remaining pieces follow within seconds or are rebuilt. Gateways apply a change within two
seconds. Existing objects are not affected.`,
	}
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) < 1 || len(args) > 2 {
			return withCode(exitUsage, errors.New("want a bucket, and all, quorum or fast to change it"))
		}
		return nil
	}
	same := func(_ *cobra.Command, args []string) ([]string, error) { return args, nil }
	ask.command(cmd, operate.BucketAck, same, func() rendered { return &operate.Acknowledged{} })
	return cmd
}

func bucketSetCommand() *cobra.Command {
	var where endpointFlags
	cmd := &cobra.Command{
		Use:     "set BUCKET reads=none|follower|stale|follower,stale",
		Short:   "Set a bucket's read consistency",
		Example: "  ashlar bucket set photos reads=follower,stale",
		Long: `Set a bucket's read consistency. By default, every read sees every write that was
acknowledged before it.

follower  Any replica that is at most one second behind may serve HEAD, GET and
          listings. A client that sends back its x-ashlar-session header sees at
          least what it has read and written before.
stale     While no leader is reachable, as on the minority side of a partition,
          a replica returns its last state instead of 503.

Responses state their maximum age in x-ashlar-age-ms. Gateways apply a change within two
seconds.`,
		Args: exactArgs(2, "a bucket and reads=…"),
		RunE: func(cmd *cobra.Command, args []string) error {
			words, ok := strings.CutPrefix(args[1], "reads=")
			if !ok {
				return withCode(exitUsage, fmt.Errorf("%q: want reads=none, reads=follower, reads=stale or reads=follower,stale", args[1]))
			}
			c, err := where.client()
			if err != nil {
				return err
			}
			defer c.Close()
			if _, err := c.Do("PUT", "/"+s3.Escape(args[0], false), "x-ashlar-reads="+s3.Escape(words, false)); err != nil {
				return fmt.Errorf("bucket %s: %w", args[0], err)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: reads=%s\n", args[0], words)
			return err
		},
	}
	where.add(cmd)
	return cmd
}
