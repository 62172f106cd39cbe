package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
	"ashlar/tools/operate"
)

// The part of `ashlar plan`, `apply` and `moves` that rewrites stored data. The placement quorum
// knows nothing of it: the job is in the metadata.

const (
	planPrefix = "plan-"
	// rewritePoll is the pause between two looks of apply --wait.
	rewritePoll = time.Second
)

// askRewrite asks the cluster that the flags name. Take the flags before they connect, which
// replaces a dev cluster's directory by its members.
func (q quorumFlags) askRewrite(ctx context.Context, question string, into any, args ...string) error {
	flags := askFlags{where: whereFlags{dir: q.dir}, members: q.members}
	answer, err := flags.ask(ctx, question, args)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, into)
}

// joinPlans returns the ID under which both plans are applied. Either may be empty.
func joinPlans(moves, rewrites string) string {
	if moves == "" {
		return rewrites
	}
	return moves + strings.TrimPrefix(rewrites, planPrefix)
}

// splitPlan is the inverse of joinPlans, for the rewrite that the map asks for. It reports false
// if the ID names two plans, and the rewrite is another.
func splitPlan(id string, m *topology.Map) (moves, rewrites string, ok bool) {
	const digits = 8
	switch want := rewrite.PlanID(m); {
	case want != "" && id == want:
		return "", id, true
	case len(id) == len(planPrefix)+2*digits:
		rewrites = planPrefix + id[len(id)-digits:]
		return id[:len(id)-digits], rewrites, rewrites == want
	}
	return id, "", true
}

// planRewrite returns nil if there is nothing to say. Without the metadata it only warns: the
// rebalancing may be what the operator needs to get that back.
func planRewrite(cmd *cobra.Command, where quorumFlags, m *topology.Map) *rewrite.Plan {
	if rewrite.PlanID(m) == "" {
		return nil
	}
	p := &rewrite.Plan{}
	if err := where.askRewrite(cmd.Context(), operate.RewritePlan, p); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: it is not known whether stored data needs a rewrite: %v\n", err)
		return nil
	}
	if p.ID == "" && p.Running == nil {
		return nil
	}
	return p
}

func renderRewritePlan(out io.Writer, p *rewrite.Plan) {
	if p == nil {
		return
	}
	if p.Running != nil {
		fmt.Fprintf(out, "  A rewrite is under way: %s\n", rewriteText(p.Running))
	}
	if p.ID == "" {
		return
	}
	about := ""
	if p.Estimated {
		about = "about "
	}
	for _, c := range p.Classes {
		fmt.Fprintf(out, "  rewrites   %s%s in %s to class %s (%v, small objects %v): %s on the disks now, %s afterwards\n", about,
			bytesText(c.Bytes), count(int(c.Versions), "version"), c.Class, c.Code, c.SmallCode, bytesText(c.RawBytes), bytesText(c.RawBytesAfter))
	}
	if len(p.Classes) == 0 {
		fmt.Fprint(out, "  rewrites   whatever lacks the erasure code of its class; a sample of the versions had none\n")
	} else {
		fmt.Fprintf(out, "  time       at least %s for the rewrite, longer if it must wait for the trash to free space\n", timeText(time.Duration(p.Seconds*float64(time.Second))))
	}
	fmt.Fprint(out, "  A backup from before the rewrite cannot restore the rewritten objects. Take a new one afterwards.\n")
}

func rewriteText(r *rewrite.Report) string {
	text := fmt.Sprintf("%s in %s", bytesText(r.Bytes), count(int(r.Versions), "version"))
	switch r.State {
	case rewrite.Finished:
		return fmt.Sprintf("%s finished at %s: %s", r.Plan, r.Finished.UTC().Format(time.DateTime), text)
	case rewrite.Superseded:
		return fmt.Sprintf("%s stopped after %s, because a class has changed again: `ashlar plan` continues", r.Plan, text)
	}
	if r.PlannedBytes > 0 {
		text += fmt.Sprintf(", about %.0f %% of %s", min(99, 100*float64(r.Bytes)/float64(r.PlannedBytes)), bytesText(r.PlannedBytes))
	}
	if r.State == rewrite.Paused {
		text += "; paused"
	}
	if r.Waiting != "" {
		text += "; waiting: " + r.Waiting
	}
	if r.Failed > 0 {
		text += fmt.Sprintf("; %s failed and will be tried again: %s", count(int(r.Failed), "version"), r.Error)
	}
	return text
}

// rewriteReport returns nil if no rewrite can be under way, or if that is not known.
func rewriteReport(cmd *cobra.Command, where quorumFlags, m *topology.Map) (r *rewrite.Report) {
	if !m.Formed() || rewrite.PlanID(m) == "" {
		return nil
	}
	if err := where.askRewrite(cmd.Context(), operate.RewriteStatus, &r); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: the progress of a rewrite is not known: %v\n", err)
	}
	return r
}

// followRewrite prints how it goes until the job has finished. It outlasts a cluster that does not respond.
func followRewrite(cmd *cobra.Command, where quorumFlags, id string) error {
	for printed := time.Now(); ; {
		var r *rewrite.Report
		text := ""
		switch err := where.askRewrite(cmd.Context(), operate.RewriteStatus, &r); {
		case err != nil:
			text = err.Error()
		case r == nil || r.Plan != id || r.State == rewrite.Superseded:
			return withCode(exitStale, errors.New("the rewrite has stopped, because a storage class has changed again: `ashlar plan` makes a new plan"))
		case r.State == rewrite.Finished:
			return nil
		default:
			text = rewriteText(r)
		}
		if time.Since(printed) >= followEvery {
			printed = time.Now()
			fmt.Fprintf(cmd.ErrOrStderr(), "  rewriting: %s\n", text)
		}
		select {
		case <-time.After(rewritePoll):
		case <-cmd.Context().Done():
			return cmd.Context().Err()
		}
	}
}

func bucketClassCommand() *cobra.Command {
	var ask askFlags
	cmd := &cobra.Command{
		Use:   "class BUCKET [CLASS]",
		Short: "Show or set a bucket's default storage class",
		Example: `  ashlar bucket class photos
  ashlar bucket class photos COLD`,
		Long: `Show or set a bucket's default storage class.

New objects get it unless they name a class with x-amz-storage-class. Gateways apply a change
within two seconds. Existing objects keep their class: a lifecycle transition moves them.`,
	}
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args) < 1 || len(args) > 2 {
			return withCode(exitUsage, errors.New("want a bucket, and a storage class to change its default"))
		}
		return nil
	}
	return ask.command(cmd, operate.BucketClass, nil, func() rendered { return &operate.DefaultClass{} })
}
