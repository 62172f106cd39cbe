package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/s3"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/risk"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
	"ashlar/tools/undelete"
)

// restoreRisks has the help of the flag for each risk.
var restoreRisks = []struct {
	risk risk.Risk
	help string
}{
	{risk.UnprovenDeletes, "hide objects without a version from that time, although they may have existed"},
	{risk.YoungerBucket, "continue although the bucket was created after that time"},
	{risk.Expiry, "continue although a lifecycle rule may then delete versions permanently"},
	{risk.OlderGateways, "continue although an older gateway would destroy null versions if versioning were suspended meanwhile"},
	{risk.LackOfSpace, "start although the copies exceed the quota or the free space"},
	{risk.NonemptyDestination, "overwrite or hide the objects that the bucket of --into already has"},
}

func (o *undeleteFlags) readConsent(cmd *cobra.Command) {
	for _, r := range restoreRisks {
		if flagValue(cmd, string(r.risk)) == "true" {
			o.accepted = append(o.accepted, r.risk)
		}
	}
}

// checkRestore checks the flags of `ashlar undelete --to`. The gateway's clock decides what is in the future.
func (o *undeleteFlags) checkRestore(given func(string) bool, bucket string) error {
	for _, name := range []string{"since", "overwrites", "actor", "gateway"} {
		if given(name) {
			return fmt.Errorf("--to reverts every change since that time: leave out --%s, or use --since instead", name)
		}
	}
	o.into = bucketNamed(o.into)
	switch _, err := s3.ParseBucket(o.into); {
	case given("into") && err != nil:
		return fmt.Errorf("--into is %q: want the name of a bucket, without a path", o.into)
	case given("into") && o.into == bucketNamed(bucket):
		return errors.New("--into names the bucket itself: leave it out to restore in place")
	case o.keepUnproven && slices.Contains(o.accepted, risk.UnprovenDeletes):
		return errors.New("--keep-unproven and --accept-unproven-deletes contradict each other: leave one out")
	case given("until") && o.Changes.Until.Before(o.to):
		return errors.New("--until is before --to: want a later time, from which on changes are kept")
	}
	return (&changes.Request{Prefix: o.Changes.Prefix}).Check()
}

func (o *undeleteFlags) restore(cmd *cobra.Command, c *signed.Client) error {
	out, bar := cmd.OutOrStdout(), progress(cmd)
	var again string // set once the run may have changed something
	sum, err := undelete.Restore(cmd.Context(), c, undelete.RestoreOptions{
		Bucket: o.Bucket, Into: o.into, Prefix: o.Changes.Prefix, To: o.to, Until: o.Changes.Until, DryRun: o.DryRun,
		Accept: o.accepted, KeepUnproven: o.keepUnproven, Progress: bar,
		Planned: func(plan undelete.Summary) error {
			bar.Clear()
			report := o.report(cmd, "plan", plan)
			again = report.Continue
			return o.printPlan(out, report)
		},
		Each: func(r undelete.Result) error {
			if ui.IsTerminal(out) {
				bar.Clear()
			}
			return o.printResult(out, r)
		},
	})
	bar.Clear()
	switch {
	case errors.Is(err, undelete.ErrRefused):
		return undeleteRejected(err, sum.Standby)
	case err != nil && again != "":
		return fmt.Errorf("%w; continue with: %s", err, again)
	case err != nil:
		return err
	}
	if err := o.printEnd(out, o.report(cmd, "end", sum)); err != nil {
		return err
	}
	switch failed, impossible := sum.Keys[undelete.Failed], sum.Keys[undelete.Impossible]; {
	case failed > 0:
		return fmt.Errorf("%s failed: remove the cause and run: %s", ui.Count(failed, "object"), o.commandLine(cmd, o.Bucket, o.into, o.to, sum.Until))
	case impossible > 0:
		return fmt.Errorf("%s cannot be restored: see the results marked impossible", ui.Count(impossible, "object"))
	case sum.Unproven != "" || sum.Keys[undelete.Skipped] > 0:
		return exit.Silently(exit.Degraded)
	}
	return nil
}

// restoreReport is the first and the last line of --json.
type restoreReport struct {
	Type   string    `json:"type"`
	To     time.Time `json:"to"`
	DryRun bool      `json:"dry_run"`
	Proven bool      `json:"proven"`
	undelete.Summary
	Continue string `json:"continue,omitempty"`
	Undo     string `json:"undo,omitempty"`
}

func (o *undeleteFlags) report(cmd *cobra.Command, kind string, sum undelete.Summary) restoreReport {
	r := restoreReport{Type: kind, To: o.to, DryRun: o.DryRun, Proven: sum.Unproven == "", Summary: sum}
	if !sum.Began.IsZero() {
		r.Continue = o.commandLine(cmd, o.Bucket, o.into, o.to, sum.Until)
		r.Undo = o.commandLine(cmd, cmp.Or(o.into, o.Bucket), "", sum.Began, sum.Ended)
		if !r.Proven || o.into != "" { // no feed may show which objects this run has added
			r.Undo += " --accept-unproven-deletes"
		}
	}
	return r
}

// commandLine returns a restore with exact times, which means the same whenever it is run.
func (o *undeleteFlags) commandLine(cmd *cobra.Command, bucket, into string, to, until time.Time) string {
	words := []string{"ashlar undelete", bucket, "--to", to.UTC().Format(time.RFC3339Nano)}
	if !until.IsZero() {
		words = append(words, "--until", until.UTC().Format(time.RFC3339Nano))
	}
	if into != "" {
		words = append(words, "--into", into)
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch f.Name {
		case "prefix", "dir", "endpoint", "region":
			words = append(words, "--"+f.Name, ui.ShellWord(f.Value.String()))
		}
	})
	continues := bucket == o.Bucket && to.Equal(o.to) // an undo has its own risks
	if o.keepUnproven && continues {
		words = append(words, "--keep-unproven")
	}
	if continues {
		for _, r := range o.accepted {
			words = append(words, r.Flag())
		}
	}
	if o.DryRun {
		words = append(words, "--dry-run")
	}
	return strings.Join(words, " ")
}

func (o *undeleteFlags) printPlan(out io.Writer, r restoreReport) error {
	if o.asJSON {
		return ui.JSON(out, r)
	}
	lines := []string{fmt.Sprintf("Plan for %s: copy %s (%v), add %s", o.to.Format(time.RFC3339),
		ui.Count(r.Keys[undelete.Restored], "version"), ashlar.FormatSize(r.Bytes), ui.Count(r.Keys[undelete.Deleted], "delete marker"))}
	if !r.Proven {
		lines = append(lines, "Warning: the plan is unproven, because "+r.Unproven)
	}
	for _, warning := range r.Warnings {
		lines = append(lines, "Warning: "+warning)
	}
	if r.Continue != "" {
		lines = append(lines, "To continue after an interruption: "+r.Continue, "To undo this run: "+r.Undo)
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}

func (o *undeleteFlags) printEnd(out io.Writer, r restoreReport) error {
	if o.asJSON {
		return ui.JSON(out, r)
	}
	var counts []string
	for _, kind := range []string{undelete.Restored, undelete.Deleted, undelete.Unchanged, undelete.Skipped, undelete.Impossible, undelete.Failed} {
		counts = append(counts, fmt.Sprint(r.Keys[kind], " ", kind))
	}
	lines := []string{strings.Join(counts, ", ")}
	if o.DryRun {
		lines[0] += " (dry run: nothing was changed)"
	}
	if !r.Ended.IsZero() {
		lines = append(lines, "To undo this run, and keep later changes: "+r.Undo)
		if !r.Proven || o.into != "" {
			lines = append(lines, "Under a lifecycle rule for noncurrent versions, an undo that hides objects needs a change feed or --accept-expiry.")
		}
	}
	if r.Proven {
		lines = append(lines, "Proven: the change feed covers the period, so every object that cannot be restored is named.")
	} else {
		lines = append(lines, "UNPROVEN: "+r.Unproven+". If versions were permanently deleted or expired since, objects are missing or outdated without being named.")
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n")+standbyLine(r.Standby))
	return err
}
