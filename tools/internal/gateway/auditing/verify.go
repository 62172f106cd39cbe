package auditing

import (
	"context"
	"fmt"
	"io"

	"ashlar/s3gw/audit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

// Report is the result of a verification.
type Report struct {
	Intact bool `json:"intact"`
	audit.Verifier
	// NotChecked says what the check of a copy has left out, and why.
	NotChecked []string `json:"not_checked,omitempty"`
}

// Cluster verifies the log of a cluster after a record.
func (r *Report) Cluster(ctx context.Context, c *signed.Client, after uint64) error {
	err := read(ctx, c, audit.Query{Verify: true, After: after}, func(line []byte, _ *audit.Control) error {
		r.Add(line)
		return nil
	})
	if r.Intact = r.Finish(); err == nil && r.Intact && after > 0 && r.Records == 0 {
		err = fmt.Errorf("the log has no record after %d", after)
	}
	return err
}

// Render prints the report.
func (r *Report) Render(w io.Writer) error {
	t := ui.NewTable(w)
	switch {
	case !r.Intact:
		t.Line("DAMAGED  the audit log has gaps or edits")
		for _, p := range r.Problems {
			t.Line("  %s", p)
		}
		r.renderNotChecked(t)
		return t.Flush()
	case r.Records == 0:
		t.Line("INTACT  the audit log is empty")
		return t.Flush()
	}
	t.Line("INTACT  records %d to %d", r.First, r.Head.Seq)
	if r.Requests > 0 {
		t.Line("  Requests\t%d", r.Requests)
	}
	if r.Dropped > 0 {
		t.Line("  Dropped\t%s, by version 6 or earlier, because the log was full", ui.Count(int(r.Dropped), "older record"))
	}
	if r.Lost+r.Interruptions > 0 {
		t.Line("  Not recorded\t%s and %s: see `ashlar audit --action 'audit:*'`", ui.Count(int(r.Lost), "record"), ui.Count(int(r.Interruptions), "interruption"))
	}
	r.renderNotChecked(t)
	t.Line("  Compared with\t%s", ui.Count(r.Anchors, "earlier head"))
	t.Line("  Head\t%s", r.Head.String())
	return t.Flush()
}

func (r *Report) renderNotChecked(t *ui.Table) {
	for _, what := range r.NotChecked {
		t.Line("  Not checked\t%s", what)
	}
}
