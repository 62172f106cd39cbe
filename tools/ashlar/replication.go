package main

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/internal/gateway/replicationstatus"
	"ashlar/tools/signed"
)

func replicationCommand() *cobra.Command {
	return group("replication", "Show replication progress, and compare source and destinations",
		replicationStatusCommand(), replicationVerifyCommand(), replicationResyncCommand())
}

// onReplicated is onBucket for a bucket that must have a replication configuration.
func onReplicated(cmd *cobra.Command, run bucketFunc) *cobra.Command {
	return onBucket(cmd, func(c *signed.Client, bucket string) error {
		err := run(c, bucket)
		if signed.HasCode(err, "ReplicationConfigurationNotFoundError") {
			return fmt.Errorf("bucket %s is not replicated: `aws s3api put-bucket-replication` sets that up", bucket)
		}
		return err
	})
}

func replicationStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status BUCKET",
		Short: "Show the backlog and the failures of each destination",
		Long: `Show the backlog and the failures of each destination.

up to date  every change was sent, and the destination still has the versions that arrived last
sending     changes wait, or existing versions are being checked
incomplete  the destination lacks versions that only resync sends: replicas, or versions that it
            had before. If they were deleted there on purpose, delete them here too
unknown     the destination could not be checked; verify compares both sides
failing     it rejects versions; each is retried at least every 5 minutes, and the others continue
away        it accepts nothing, and is retried every 15 seconds
disabled    all its rules are disabled

The status does not notice if an older version is deleted at the destination, or if the destination
is restored from a snapshot that lacks only changes to older versions. verify finds both.

The command needs ashlar:GetReplicationStatus.`,
		Example: "  ashlar replication status photos",
	}
	addJSON(cmd)
	check := cmd.Flags().Bool("check", false, "exit with 10 if a destination is offline, lacks versions or cannot be checked, or versions have failed or stalled")
	ignoreIncomplete := cmd.Flags().Bool("ignore-incomplete", false, "with --check, accept a destination that lacks versions which only a resync sends")
	return onReplicated(cmd, func(c *signed.Client, bucket string) error {
		return c.Lines(cmd.Context(), bucket, url.Values{replicator.SubresourceStatus: {""}}, func(line []byte) error {
			err := replicationstatus.Report(cmd.OutOrStdout(), bucket, line, wantsJSON(cmd), *check)
			if *ignoreIncomplete && errors.Is(err, replicationstatus.ErrIncomplete) {
				return nil
			}
			return err
		})
	})
}

func replicationResyncCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resync BUCKET",
		Short: "Resend what the destinations lack, including replicas",
		Long: `Resend what the destinations lack, including replicas.

Every version that the rules cover is looked up at its destinations, and only missing ones are sent.
Use this after a destination has lost data, or to fill a new site from the surviving one.
The command only starts the resync: "ashlar replication status" shows its progress.
It needs s3:PutReplicationConfiguration.`,
		Example: "  ashlar replication resync photos",
	}
	return onReplicated(cmd, func(c *signed.Client, bucket string) error {
		if err := c.Do(cmd.Context(), http.MethodPost, bucket, url.Values{replicator.SubresourceResync: {""}}); err != nil {
			return err
		}
		return say(cmd, "%s: resync started; `ashlar replication status %[1]s` shows how far it is\n", bucket)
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

Only what the enabled rules cover is compared, and concurrent writes may be listed too.
The exit code is 10 if anything differs. The command needs ashlar:VerifyReplication.`,
		Example: `  ashlar replication verify photos
  ashlar replication verify photos --prefix raw/ --deep`,
	}
	f := cmd.Flags()
	prefix, deep := f.String("prefix", "", "only keys that begin with this"), f.Bool("deep", false, "read every version on both sides")
	asJSON := f.Bool("json", false, "print JSON lines")
	return onReplicated(cmd, func(c *signed.Client, bucket string) error {
		v := &replicationstatus.Comparison{Out: cmd.OutOrStdout(), Bucket: bucket, JSON: *asJSON}
		query := url.Values{replicator.SubresourceVerify: {""}, "prefix": {*prefix}, "deep": {strconv.FormatBool(*deep)}}
		if err := c.Lines(cmd.Context(), bucket, query, v.Line); err != nil {
			return err
		}
		return v.Result()
	})
}
