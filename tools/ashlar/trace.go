package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/trace"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/tracing"
)

// traceExplained is how long a request takes whose steps are printed without --slow.
const traceExplained = 500 * time.Millisecond

func traceCommand() *cobra.Command {
	var (
		where    endpointFlags
		gateways []string
		filter   trace.Filter
		length   time.Duration
		asJSON   bool
	)
	cmd := &cobra.Command{
		Use:   "trace",
		Short: "Show the gateways' requests live, and where slow ones spend their time",
		Example: `  ashlar trace
  ashlar trace --slow 200ms
  ashlar trace --errors --bucket photos --json
  ashlar trace --endpoint http://g1:9000,http://g2:9000 --for 1m`,
		Long: `Show the gateways' requests live, and where slow ones spend their time.

Each line has the start time, the gateway, the x-amz-request-id, the status, the total time and
the time to first byte, the sizes of both bodies, the operation and the access key. A request also
shows the time spent on each metadata shard, host and disk, and waiting for the client, if it took
at least --slow (500ms without that flag), or got a 5xx response or none. LATE marks a disk or host
that the request completed without, with the time waited until then.

The gateways are those of --endpoint, of the dev cluster in --dir, or the one in
/etc/ashlar/gateway.toml. The root key found there is used unless you name a key. Pass each
gateway's own address, not a load balancer's. You need the root access key, or a user of the root
account with the permission ashlar:TraceRequests. Secrets, signatures and queries are never shown.

A gateway never waits for a trace: requests that are not read in time are dropped and counted.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o := tracing.Options{Gateways: gateways, Filter: filter, Note: func(s string) { fmt.Fprintln(cmd.ErrOrStderr(), "ashlar:", s) }}
			if err := findGateways(&o, &where, flagValue(cmd, "dir")); err != nil {
				return err
			}
			ctx := cmd.Context()
			if length > 0 {
				timed, cancel := context.WithTimeout(ctx, length)
				defer cancel()
				ctx = timed
			}
			err := followTrace(ctx, cmd, o, asJSON)
			if errors.Is(err, context.DeadlineExceeded) && cmd.Context().Err() == nil {
				return nil
			}
			return err
		},
	}
	f := cmd.Flags()
	f.DurationVar(&filter.Slow, "slow", 0, "only requests at least this slow, for example 200ms")
	f.BoolVar(&filter.Errors, "errors", false, "only requests with a 4xx or 5xx response, or none")
	f.StringVar(&filter.Bucket, "bucket", "", "only requests of a bucket")
	f.StringVar(&filter.ID, "request-id", "", "only the request with this x-amz-request-id")
	f.DurationVar(&length, "for", 0, "stop after this duration (default: when interrupted)")
	f.StringSliceVar(&gateways, "endpoint", gatewaysOfEnvironment(), "`URL`s of the gateways to follow (default from ASHLAR_GATEWAYS)")
	addDirFlag(cmd)
	f.BoolVar(&asJSON, "json", false, "print one line of JSON for each request, with all its steps")
	where.addKeys(cmd)
	return cmd
}

func gatewaysOfEnvironment() []string {
	return strings.FieldsFunc(os.Getenv("ASHLAR_GATEWAYS"), func(r rune) bool { return r == ',' || r == ' ' })
}

// followTrace prints what the gateways tell.
func followTrace(ctx context.Context, cmd *cobra.Command, o tracing.Options, asJSON bool) error {
	out := cmd.OutOrStdout()
	if asJSON {
		return tracing.Follow(ctx, o, func(e *trace.Event) error { return ui.JSON(out, e) })
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "following %s\n%s\n", strings.Join(o.Gateways, ", "), tracing.Head)
	explained := cmp.Or(o.Filter.Slow, traceExplained)
	return tracing.Follow(ctx, o, func(e *trace.Event) error { return tracing.Render(out, e, explained) })
}

// findGateways fills in the gateways, unless they are given, and the keys.
func findGateways(o *tracing.Options, where *endpointFlags, dir string) error {
	access, secret, err := where.given()
	if err != nil {
		return err
	}
	if len(o.Gateways) == 0 {
		found, err := connect.FindGateway(dir, connect.GatewayFile)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("no gateway is configured in %s, and there is no dev cluster here: name gateways with --endpoint, or a dev cluster with --dir", connect.GatewayFile)
		}
		if err != nil {
			return err
		}
		o.Gateways = found.URLs
		where.orRootKey(access, secret, found)
	}
	access, secret, err = where.keys()
	o.Keys = tracing.Keys{AccessKey: access, SecretKey: secret, Token: where.token, Region: where.region}
	return err
}
