package auditing

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"ashlar/s3gw/audit"
	"ashlar/tools/internal/ui"
	"ashlar/tools/signed"
)

const lineBytesMax = 1 << 20

// Report is the result of a verification.
type Report struct {
	Intact bool `json:"intact"`
	audit.Verifier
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

// File verifies a copy of the chain. It does not read the batches of object requests.
func (r *Report) File(in io.Reader) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, lineBytesMax)
	for lines.Scan() {
		r.AddRecord(lines.Bytes())
	}
	if r.Intact, r.Requests = r.Finish(), 0; lines.Err() == nil && r.Records == 0 {
		return errors.New("the input has no records: want the output of `ashlar audit --json`, or the decompressed objects below log/")
	}
	return lines.Err()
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
		t.Line("  Dropped\t%s, because the log is full: name an audit bucket with `ashlar audit set`", ui.Count(int(r.Dropped), "older record"))
	}
	if r.Lost+r.Interruptions > 0 {
		t.Line("  Not recorded\t%s and %s: see `ashlar audit --action 'audit:*'`", ui.Count(int(r.Lost), "record"), ui.Count(int(r.Interruptions), "interruption"))
	}
	t.Line("  Compared with\t%s", ui.Count(r.Anchors, "earlier head"))
	t.Line("  Head\t%s", r.Head.String())
	return t.Flush()
}
