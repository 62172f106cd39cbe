package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/risk"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
	"ashlar/tools/undelete"
)

type undeleteFlags struct {
	undelete.Options
	asJSON bool
	// The others are those of a restore to a time.
	to           time.Time
	into         string
	accepted     []risk.Risk
	keepUnproven bool
}

func undeleteCommand() *cobra.Command {
	var o undeleteFlags
	cmd := &cobra.Command{
		Use:   "undelete BUCKET --since TIME | --to TIME",
		Short: "Revert deletions and overwrites in a versioned bucket",
		Example: `  ashlar undelete photos --prefix trips/ --since 2h --dry-run
  ashlar undelete photos --since 2h --until 1h --overwrites --actor backup
  ashlar undelete photos --to "yesterday 14:00" --dry-run
  ashlar undelete photos --to 2030-01-31T14:00Z --prefix trips/ --into photos-restored`,
		Long: `Revert deletions and overwrites in a versioned bucket.

--since removes the delete markers that were added between that time and --until. With --overwrites
it also copies the earlier version on top of what was written in that period. It destroys no data,
and can be repeated. It skips objects that changed again afterwards or have no earlier version,
and still exits with code 0.

--actor and --gateway go with --since, and need the bucket's history of changes, which
"ashlar changes BUCKET --start" begins to record.

--to returns the objects to a point in time. It copies the versions of that time on top, and
adds delete markers for objects that did not exist. It removes nothing, and prints the
commands that continue and undo it. Without the history it cannot see which versions were
permanently deleted, and reports the result as unproven. The exit code is then 10, as it is if
objects were skipped. It is 1 if an object failed or cannot be restored.

Only the history proves that an object did not exist. Without it, --to is rejected if it would hide
objects: add --keep-unproven to leave them, or --accept-unproven-deletes to hide them.
A rejection names the flag for each risk of the plan.`,
		PreRunE: func(cmd *cobra.Command, args []string) error { return exit.With(exit.Usage, o.check(cmd, args[0])) },
	}
	f := cmd.Flags()
	f.StringVar(&o.Changes.Prefix, "prefix", "", "only keys that begin with this")
	f.Var(momentFlag{&o.Changes.Since}, "since", "revert changes since this time or age")
	f.Var(exactMomentFlag{momentFlag{&o.to}}, "to", "return the objects to their state at this time or age")
	f.StringVar(&o.into, "into", "", "with --to, write to this versioned `bucket` instead")
	for _, r := range restoreRisks {
		f.Bool(string(r.risk), false, "with --to, "+r.help)
	}
	f.BoolVar(&o.keepUnproven, "keep-unproven", false, "with --to, hide no object that may have existed at that time")
	f.Var(momentFlag{&o.Changes.Until}, "until", "only changes before this time (default now)")
	f.StringVar(&o.Changes.Actor, "actor", "", "only changes by this user or session, by `name` or ARN; root for an account's own key")
	f.StringVar(&o.Changes.Gateway, "gateway", "", "only changes through the gateway of this `name`")
	f.BoolVar(&o.Overwrites, "overwrites", false, "undo overwrites too")
	f.BoolVar(&o.DryRun, "dry-run", false, "show what would be done, and change nothing")
	f.BoolVar(&o.asJSON, "json", false, "print a JSON line for each object, and one with the totals")
	return onBucket(cmd, func(c *signed.Client, bucket string) error { return o.run(cmd, c, bucket) })
}

// check also ends an open period.
func (o *undeleteFlags) check(cmd *cobra.Command, bucket string) error {
	c, given := &o.Changes, cmd.Flags().Changed
	o.readConsent(cmd)
	if given("to") {
		return o.checkRestore(given, bucket)
	}
	if now := time.Now(); c.Until.IsZero() || c.Until.After(now) {
		c.Until = now // what is written during the run stays
	}
	switch {
	case given("into"), given("keep-unproven"), len(o.accepted) > 0:
		return errors.New("--into, --keep-unproven and the flags that accept a risk need --to: name the time to return to, such as --to 2h")
	case c.Since.IsZero():
		return errors.New("--since is missing: say from when on changes are undone, such as --since 2h, or return to a time with --to")
	case !c.Since.Before(c.Until):
		return fmt.Errorf("--since is %s: want a time in the past and before --until", c.Since.Format(time.RFC3339))
	case given("actor") && c.Actor == "", given("gateway") && c.Gateway == "":
		return errors.New("--actor or --gateway is empty: give a name, or leave the flag out to undo everybody's changes")
	}
	return c.Check()
}

func (o *undeleteFlags) run(cmd *cobra.Command, c *signed.Client, bucket string) (err error) {
	o.Bucket = bucket
	if !o.to.IsZero() {
		return o.restore(cmd, c)
	}
	sums := map[string]int{undelete.Undeleted: 0, undelete.Reverted: 0, undelete.Skipped: 0, undelete.Failed: 0}
	bar, keys := progress(cmd), 0
	err = undelete.Run(cmd.Context(), c, o.Options, func(r undelete.Result) error {
		sums[r.Type]++
		keys++
		bar.Clear()
		defer bar.Set(0, 0, "%s done", ui.Count(keys, "key")) // the listing has no total
		return o.printResult(cmd.OutOrStdout(), r)
	})
	bar.Clear()
	if errors.Is(err, undelete.ErrRefused) {
		return undeleteRejected(err, undelete.AtStandby(cmd.Context(), c, bucket, o.Changes.Prefix, o.Changes.Since))
	}
	if err == nil {
		err = o.printSums(cmd.OutOrStdout(), sums, undelete.AtStandby(cmd.Context(), c, bucket, o.Changes.Prefix, o.Changes.Since))
	}
	if n := sums[undelete.Failed]; err == nil && n > 0 {
		err = fmt.Errorf("%d of the keys failed: remove the cause and run it again with --since %s --until %s",
			n, o.Changes.Since.Format(time.RFC3339Nano), o.Changes.Until.Format(time.RFC3339Nano))
	}
	return err
}

// undeleteRejected adds what a standby site still has, which it keeps even for a bucket without versioning.
func undeleteRejected(err error, standby string) error {
	return exit.Errorf(exit.Rejected, "%w%s", err, standbyLine(standby))
}

// standbyLine is empty, or begins with a line break.
func standbyLine(standby string) string {
	if standby == "" {
		return ""
	}
	return "\nNote: " + ui.Escape(standby)
}

func (o *undeleteFlags) printResult(out io.Writer, r undelete.Result) error {
	if o.asJSON {
		return ui.JSON(out, r)
	}
	what, detail := r.Type, r.Reason
	if r.Version != "" {
		detail = "version " + r.Version
	}
	if o.DryRun && (r.Version != "" || r.Type == undelete.Deleted) {
		what = "would be " + what
	}
	_, err := fmt.Fprintf(out, "%s %q: %s\n", what, r.Key, ui.Escape(detail))
	return err
}

func (o *undeleteFlags) printSums(out io.Writer, sums map[string]int, standby string) error {
	if o.asJSON {
		end := map[string]any{"type": "end", "keys": sums, "dry_run": o.DryRun, "since": o.Changes.Since, "until": o.Changes.Until}
		if standby != "" {
			end["standby"] = standby
		}
		return ui.JSON(out, end)
	}
	note := ""
	if o.DryRun {
		note = " (dry run: nothing was changed)"
	}
	_, err := fmt.Fprintf(out, "%s to %s: %d undeleted, %d reverted, %d skipped, %d failed%s\n", o.Changes.Since.Format(time.RFC3339), o.Changes.Until.Format(time.RFC3339),
		sums[undelete.Undeleted], sums[undelete.Reverted], sums[undelete.Skipped], sums[undelete.Failed], note+standbyLine(standby))
	return err
}
