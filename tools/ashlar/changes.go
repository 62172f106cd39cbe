package main

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ashlar/s3gw/changes"
	"ashlar/tools/feed"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

type changesFlags struct {
	req         changes.Request
	start, stop bool
	keep        time.Duration
	keepChanges uint64
}

func changesCommand() *cobra.Command {
	var o changesFlags
	cmd := &cobra.Command{
		Use:   "changes BUCKET",
		Short: "Print a bucket's changes as JSON lines, in order for each object key",
		Example: `  ashlar changes photos --follow
  ashlar changes photos --from POSITION --follow
  ashlar changes photos --since 2h --actor backup --gateway g2
  ashlar changes photos --start --keep-for 30d`,
		Long: `Print a bucket's changes as JSON lines, in order for each object key.

Without --from, or with a position that has expired, a snapshot of all versions comes first.
Store the last position that you have processed, and pass it to --from next time.

snapshot-begin  discard your state and position
object          store this version
snapshot-end    your state now matches this position
change          for each entry of "versions", store "after", or delete "before" if it has no "after"
position        with --follow: there is no further change for you up to this position
gap             the history lacks part of the requested period
end             everything that was acknowledged before the request has been sent

Ignore unknown types and fields. The command reconnects when a gateway restarts.

With --since, --until, --actor or --gateway, the command prints the history instead: who did
what through which gateway. Lifecycle rules appear as the actor s3.amazonaws.com, and changes
from another site as the operation PutReplica.

Changes are recorded from --start, or from the first read without those four flags, until --stop.

Reading needs ashlar:GetBucketChanges, which shows all object keys. A read is rejected if a policy
denies you the listing of its prefix. A Deny of reading an object hides only that object's metadata,
tags or locks. Starting, also by a read, and stopping need ashlar:SetBucketChanges.`,
		PreRunE: func(cmd *cobra.Command, _ []string) error { return exit.With(exit.Usage, o.check(cmd)) },
	}
	f := cmd.Flags()
	f.StringVar(&o.req.From, "from", "", "resume after this `position`, or \"now\"")
	f.BoolVarP(&o.req.Follow, "follow", "f", false, "wait for more changes")
	f.StringVar(&o.req.Prefix, "prefix", "", "only keys that begin with this")
	f.Var(momentFlag{&o.req.Since}, "since", "only changes since this time or age")
	f.Var(momentFlag{&o.req.Until}, "until", "only changes before this time")
	f.StringVar(&o.req.Actor, "actor", "", "only changes by this user or session, by `name` or ARN; root for an account's own key")
	f.StringVar(&o.req.Gateway, "gateway", "", "only changes through the gateway of this `name`")
	f.BoolVar(&o.start, "start", false, "start recording, or change how much is kept; a limit that you omit stays")
	f.BoolVar(&o.stop, "stop", false, "stop recording, and drop what is kept")
	f.DurationVar(&o.keep, "keep-for", changes.KeepDefault, "with --start: keep changes for this `duration`")
	f.Uint64Var(&o.keepChanges, "keep-changes", changes.KeepChangesDefault, "with --start: maximum number of changes to keep")
	return onBucket(cmd, func(c *signed.Client, bucket string) error { return o.run(cmd, c, bucket) })
}

func (o *changesFlags) check(cmd *cobra.Command) error {
	switch {
	case o.start && o.stop, (o.start || o.stop) && o.req != changes.Request{}:
		return errors.New("--start and --stop go neither together nor with the flags that read the feed")
	case !o.start && slices.ContainsFunc([]string{"keep-for", "keep-changes"}, cmd.Flags().Changed):
		return errors.New("--keep-for and --keep-changes go with --start")
	}
	return o.req.Check()
}

func (o *changesFlags) run(cmd *cobra.Command, c *signed.Client, bucket string) (err error) {
	switch {
	case o.start:
		return o.startFeed(cmd, c, bucket)
	case o.stop:
		if err = feed.Stop(cmd.Context(), c, bucket); err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: changes are not kept for readers any more\n", bucket)
		}
		return err
	}
	printed, err := o.print(cmd, c, bucket)
	if printed || !feed.NotRecorded(err) || o.req.History() {
		return err
	}
	if err = o.startFeed(cmd, c, bucket); err == nil {
		_, err = o.print(cmd, c, bucket)
	}
	return err
}

func (o *changesFlags) startFeed(cmd *cobra.Command, c *signed.Client, bucket string) error {
	keep, keepChanges := &o.keep, &o.keepChanges
	if !cmd.Flags().Changed("keep-for") {
		keep = nil
	}
	if !cmd.Flags().Changed("keep-changes") {
		keepChanges = nil
	}
	limits, err := feed.Change(cmd.Context(), c, bucket, keep, keepChanges)
	if err != nil {
		return fmt.Errorf("start recording: %w", err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s: changes are recorded and kept for %s, %d at most; `ashlar changes %[1]s --stop` ends that\n", bucket, ui.ExactDuration(limits.Keep), limits.KeepChanges)
	return nil
}

func (o *changesFlags) print(cmd *cobra.Command, c *signed.Client, bucket string) (printed bool, err error) {
	out := bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10)
	interrupted := func(err error) { fmt.Fprintf(cmd.ErrOrStderr(), "ashlar: %v; trying again\n", err) }
	err = feed.Read(cmd.Context(), c, bucket, o.req, interrupted, func(kind string, line []byte) error {
		printed = true
		if kind == changes.Position && !o.req.Follow {
			return nil
		}
		if _, err := out.Write(line); err != nil || kind == changes.Object || !o.req.Follow {
			return err
		}
		return out.Flush()
	})
	return printed, errors.Join(err, out.Flush())
}
