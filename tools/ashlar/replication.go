package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/placement/health"
	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/signed"
)

func replicationCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "replication", Short: "Show replication progress, and compare source and destinations"}
	cmd.AddCommand(replicationStatusCommand(), replicationVerifyCommand(), replicationResyncCommand())
	return cmd
}

// onBucket makes cmd one that asks a gateway about the bucket of its argument.
func onBucket(cmd *cobra.Command, run func(c *signed.Client, bucket string) error) *cobra.Command {
	var where endpointFlags
	where.add(cmd)
	cmd.Args = exactArgs(1, "a bucket")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		c, bucket, err := where.bucketClient(args[0])
		if err != nil {
			return err
		}
		if err = run(c, bucket); signed.HasCode(err, "ReplicationConfigurationNotFoundError") {
			return fmt.Errorf("bucket %s is not replicated: `aws s3api put-bucket-replication` sets that up", bucket)
		}
		return err
	}
	return cmd
}

// escaped keeps control characters in the words of another store from reaching a terminal.
func escaped(text string) string {
	quoted := strconv.Quote(text)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

func replicationStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status BUCKET",
		Short:   "Show the backlog and the failures of each destination",
		Example: "  ashlar replication status photos",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	check := cmd.Flags().Bool("check", false, "exit with 10 if a destination is offline or versions have failed")
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		return c.Lines(cmd.Context(), bucket, url.Values{replicator.SubresourceStatus: {""}}, func(line []byte) error {
			return reportReplication(cmd.OutOrStdout(), bucket, line, *asJSON, *check)
		})
	})
}

func reportReplication(w io.Writer, bucket string, line []byte, asJSON, check bool) error {
	var list []replicator.Status
	err := json.Unmarshal(line, &list)
	if asJSON {
		_, err = w.Write(line)
	}
	for i := range list {
		s := &list[i]
		if !asJSON {
			printReplication(w, bucket, s)
		}
		if check && err == nil && (s.State == replicator.StateAway || s.State == replicator.StateFailing) {
			err = withCode(exitDegraded, fmt.Errorf("replication to %s is %s", s.Destination, s.State))
		}
	}
	return err
}

func printReplication(w io.Writer, bucket string, s *replicator.Status) {
	fmt.Fprintf(w, "%s -> %s: %s\n", bucket, s.Destination, s.State)
	if s.Error != "" {
		fmt.Fprintf(w, "  why      %s\n", escaped(s.Error))
	}
	if s.LagObjects > 0 {
		fmt.Fprintf(w, "  waiting  %d, with %s, the oldest for %v\n", s.LagObjects, health.Size(uint64(s.LagBytes)), time.Duration(s.LagSeconds)*time.Second)
	}
	if s.Scanning {
		fmt.Fprintln(w, "  scan     existing versions are being checked; what waits is an estimate")
	}
	if s.Failed > 0 {
		fmt.Fprintf(w, "  failed   %d, tried again at least every 5 minutes\n", s.Failed)
	}
	for _, f := range s.Failures {
		fmt.Fprintf(w, "    %q %s: %s\n", f.Key, f.Version, escaped(f.Error))
	}
}

func replicationResyncCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resync BUCKET",
		Short: "Resend what the destinations lack, including replicas",
		Long: `Resend what the destinations lack, including replicas.

Every version is looked up at each destination, and only missing ones are sent. Use this after
a destination has lost data, or to fill a new site from the surviving one.`,
		Example: "  ashlar replication resync photos",
	}
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		if err := c.Do(cmd.Context(), http.MethodPost, bucket, url.Values{replicator.SubresourceResync: {""}}); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s: resync started; `ashlar replication status %[1]s` shows how far it is\n", bucket)
		return err
	})
}

func replicationVerifyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify BUCKET",
		Short: "Compare a bucket with its destinations, and list what differs",
		Long: `Compare a bucket with its destinations, and list what differs.

missing  the destination lacks the version
pending  it has not been sent yet
extra    only the destination has it
differs  size, content, or which version is current; with --deep also metadata, tags, lock

Concurrent writes may be listed too. The exit code is 10 if anything differs.`,
		Example: `  ashlar replication verify photos
  ashlar replication verify photos --prefix raw/ --deep`,
	}
	f := cmd.Flags()
	prefix, deep := f.String("prefix", "", "only keys that begin with this"), f.Bool("deep", false, "read every version on both sides")
	asJSON := f.Bool("json", false, "print JSON lines")
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		v := &comparison{out: cmd.OutOrStdout(), bucket: bucket, asJSON: *asJSON}
		query := url.Values{replicator.SubresourceVerify: {""}, "prefix": {*prefix}, "deep": {strconv.FormatBool(*deep)}}
		if err := c.Lines(cmd.Context(), bucket, query, v.line); err != nil {
			return err
		}
		return v.verdict()
	})
}

// comparison prints the lines of a verification.
type comparison struct {
	out           io.Writer
	bucket        string
	asJSON, ended bool
	compared      int
	differences   int64
	failed        error
}

func (v *comparison) line(line []byte) (err error) {
	var f replicator.Finding
	if err := json.Unmarshal(line, &f); err != nil {
		return err
	}
	text := strings.TrimSpace(fmt.Sprintf("%-7s  %q  %s  %s", f.Type, f.Key, escaped(f.Version), escaped(f.Detail))) + "\n"
	switch v.ended = f.Type == replicator.End; {
	case v.ended, f.Type == replicator.Alive:
		return nil
	case f.Error != "":
		text, v.failed = "", errors.Join(v.failed, fmt.Errorf("%s was not compared to the end: %s", f.Destination, escaped(f.Error)))
	case f.Type == replicator.Summary:
		v.compared, v.differences = v.compared+1, v.differences+f.Differences
		text = fmt.Sprintf("%s -> %s: %d versions compared, %d differ\n", v.bucket, f.Destination, f.Versions, f.Differences)
	}
	if v.asJSON {
		text = string(line)
	}
	_, err = io.WriteString(v.out, text)
	return err
}

func (v *comparison) verdict() error {
	switch {
	case v.failed != nil:
		return v.failed
	case !v.ended:
		return errors.New("the gateway stopped before the comparison was over: run it again")
	case v.compared == 0:
		return fmt.Errorf("nothing was compared: all rules of %s are disabled", v.bucket)
	case v.differences > 0:
		return withCode(exitDegraded, fmt.Errorf("the sides differ; `ashlar replication resync %s` sends what is missing", v.bucket))
	}
	return nil
}
