package rebalance

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/operate"
)

// The part of `ashlar plan`, `apply` and `moves` that rewrites stored data. The placement quorum
// knows nothing of it: the job is in the metadata.

const (
	planPrefix = "plan-"
	// rewritePoll is the pause between two looks of apply --wait.
	rewritePoll = time.Second
)

// joinPlans returns the ID under which both plans are applied. Either may be empty.
func joinPlans(moves, rewrites string) string {
	if moves == "" {
		return rewrites
	}
	return moves + strings.TrimPrefix(rewrites, planPrefix)
}

// splitPlan is the inverse of joinPlans, for the rewrite that the map asks for. It reports false
// if the ID names a rewrite for other classes. The name of a rewrite may have six digits more than the map
// tells; the job checks those.
func splitPlan(id string, m *topology.Map) (moves, rewrites string, ok bool) {
	const digits = 8
	want := rewrite.PlanID(m)
	fits := func(id string) bool { return want != "" && strings.HasPrefix(id, want) }
	switch end := len(planPrefix) + digits; {
	case len(id) >= end+digits:
		rewrites = planPrefix + id[end:]
		return id[:end], rewrites, fits(rewrites)
	case len(id) > end || fits(id):
		return "", id, fits(id)
	}
	return id, "", true
}

// planRewrite returns nil if there is nothing to say. Without the metadata it only warns: the
// rebalancing may be what the operator needs to get that back.
func planRewrite(ctx context.Context, q *connect.Quorum, warnings io.Writer) *rewrite.Plan {
	if rewrite.PlanID(q.Map()) == "" {
		return nil
	}
	p := &rewrite.Plan{}
	if _, err := q.Target.Ask(ctx, p, operate.RewritePlan); err != nil {
		fmt.Fprintf(warnings, "Warning: it is not known whether stored data needs a rewrite: %v\n", err)
		return nil
	}
	if p.ID == "" && p.Running == nil && p.CustomerEncrypted == 0 {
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
	about := ""
	if p.Estimated {
		about = "about "
	}
	if n := p.CustomerEncrypted; n > 0 {
		fmt.Fprintf(out, "  A plan cannot compress or decompress %s%s with SSE-C: only a client with the key can write them again.\n", about, ui.Count(int(n), "version"))
	}
	if p.ID == "" {
		return
	}
	for _, c := range p.Classes {
		fmt.Fprintf(out, "  rewrites   %s%s in %s to class %s (%v, small objects %v): %s on the disks now, %s afterwards\n", about,
			ashlar.FormatSize(c.Bytes), ui.Count(int(c.Versions), "version"), c.Class, c.Code, c.SmallCode, ashlar.FormatSize(c.RawBytes), ashlar.FormatSize(c.RawBytesAfter))
	}
	if c := p.Compress; c.Versions > 0 {
		fmt.Fprintf(out, "  compresses %s%s in %s\n", about, ashlar.FormatSize(c.Bytes), ui.Count(int(c.Versions), "version"))
	}
	if c := p.Decompress; c.Versions > 0 {
		fmt.Fprintf(out, "  expands    %s%s in %s to %s, in buckets whose compression is off\n", about,
			ashlar.FormatSize(c.Bytes), ui.Count(int(c.Versions), "version"), ashlar.FormatSize(c.Bytes+c.Growth))
	}
	if len(p.Classes) == 0 && p.Compress.Versions+p.Decompress.Versions == 0 {
		fmt.Fprint(out, "  rewrites   whatever lacks the erasure code of its class or the compression of its bucket; a sample of the versions had none\n")
	} else {
		fmt.Fprintf(out, "  time       at least %s for the rewrite, longer if it must wait for the trash to free space\n", ui.Duration(time.Duration(p.Seconds*float64(time.Second))))
	}
	fmt.Fprint(out, "  A backup from before the rewrite cannot restore the rewritten objects. Take a new one afterwards.\n")
}

func rewriteText(r *rewrite.Report) string {
	text := fmt.Sprintf("%s in %s", ashlar.FormatSize(r.Bytes), ui.Count(int(r.Versions), "version"))
	switch r.State {
	case rewrite.Finished:
		return fmt.Sprintf("%s finished at %s: %s", r.Plan, r.Finished.UTC().Format(time.DateTime), text)
	case rewrite.Superseded:
		return fmt.Sprintf("%s stopped after %s, because a class has changed again: `ashlar plan` continues", r.Plan, text)
	}
	if r.PlannedBytes > 0 {
		text += fmt.Sprintf(", about %.0f %% of %s", min(99, 100*float64(r.Bytes)/float64(r.PlannedBytes)), ashlar.FormatSize(r.PlannedBytes))
	}
	if r.State == rewrite.Paused {
		text += "; paused"
	}
	if r.Waiting != "" {
		text += "; waiting: " + r.Waiting
	}
	if r.Failed > 0 {
		text += fmt.Sprintf("; %s failed and will be tried again: %s", ui.Count(int(r.Failed), "version"), r.Error)
	}
	return text
}

// followRewrite returns when the job has finished. It outlasts a cluster that does not respond.
func followRewrite(ctx context.Context, target connect.Target, id string, bar *ui.Progress) error {
	var done, total uint64
	for {
		var r *rewrite.Report
		text := ""
		switch _, err := target.Ask(ctx, &r, operate.RewriteStatus); {
		case err != nil:
			text = err.Error()
		case r == nil || r.Plan != id || r.State == rewrite.Superseded:
			return exit.Errorf(exit.Stale, "the rewrite has stopped, because a storage class or a bucket's compression has changed again: `ashlar plan` makes a new plan")
		case r.State == rewrite.Finished:
			return nil
		default:
			done, total, text = r.Bytes, r.PlannedBytes, rewriteText(r)
		}
		bar.Set(done, total, "rewriting: %s", text)
		if err := ashlar.Sleep(ctx, rewritePoll); err != nil {
			return err
		}
	}
}
