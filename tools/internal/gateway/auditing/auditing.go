// Package auditing is the client of the audit log, for `ashlar audit`.
//
// It prints and follows records, verifies the chain, and changes the log's settings, all through
// a gateway. The hashes of the chain are checked here and not by the gateway, also in a copy of
// the log that has left the cluster. The package knows no flags.
package auditing

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/signed"
)

const followEvery = time.Second

// read calls each for every line, with the Control that it is, or nil for a record.
func read(ctx context.Context, c *signed.Client, q audit.Query, each func([]byte, *audit.Control) error) error {
	complete := false
	err := c.Lines(ctx, "", q.Values(), func(line []byte) error {
		if audit.IsRecord(line) {
			return each(line, nil)
		}
		var control audit.Control
		if err := json.Unmarshal(line, &control); err != nil {
			return err
		}
		complete = control.End != nil
		return each(line, &control)
	})
	if err == nil && !complete {
		err = s3client.ConnError{Err: errors.New("the gateway's response ended early")}
	}
	return err
}

// Printer prints records to Out, and problems to Err.
type Printer struct {
	Out, Err     io.Writer
	JSON, Follow bool
}

// Print prints what q selects. While it follows, it continues after an interruption without repeating a record.
func (p Printer) Print(ctx context.Context, c *signed.Client, q audit.Query) error {
	out := bufio.NewWriter(p.Out)
	var generation *uint64
	var incomplete error
	for printed, warned := 0, false; ; {
		seen := 0 // like printed, since q.After
		err := read(ctx, c, q, func(line []byte, control *audit.Control) error {
			switch {
			case control == nil:
				seen++
				if seen > printed {
					printed = seen
					return p.record(out, line)
				}
			case control.Problem != "":
				fmt.Fprintln(p.Err, "ashlar:", ui.Escape(control.Problem))
				incomplete = errors.New("some records cannot be read: run `ashlar audit verify`")
			case control.End != nil && generation != nil && *generation != control.Generation:
				return errors.New("the metadata was recovered, so record numbers can repeat: start again with --since")
			case control.End != nil && control.End.Seq < q.After:
				return fmt.Errorf("the log ends at record %d, before %d: start again with --since", control.End.Seq, q.After)
			case control.End != nil:
				q.After, printed, generation = control.End.Seq, 0, &control.Generation
			}
			return nil
		})
		if errFlush := out.Flush(); errFlush != nil {
			err = errFlush
		}
		if !p.Follow || err != nil && (generation == nil || !signed.Transient(err)) {
			return cmp.Or(ctx.Err(), err, incomplete)
		}
		if err != nil && !warned && ctx.Err() == nil {
			fmt.Fprintf(p.Err, "ashlar: %v; trying again\n", err)
		}
		warned = err != nil
		if ashlar.Sleep(ctx, ashlar.PollPause(ctx, followEvery)) != nil {
			return ctx.Err()
		}
	}
}

func (p Printer) record(out io.Writer, line []byte) error {
	if p.JSON {
		_, err := out.Write(line)
		return err
	}
	var r audit.Record
	if err := json.Unmarshal(line, &r); err != nil || r.Batch != nil {
		return err
	}
	about := []string{r.Bucket + r.Resource}
	if r.Bucket != "" && r.Resource != "" {
		about[0] = r.Bucket + "/" + r.Resource
	}
	if r.Lost > 0 {
		about[0] = ui.Count(int(r.Lost), "record")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Details)) {
		if value := r.Details[name]; value != about[0] && !strings.HasSuffix(name, "Document") && (r.Details["Summary"] == "" || name == "Summary") {
			about = append(about, fmt.Sprintf("%s=%q", name, value))
		}
	}
	text := fmt.Sprintf("%s  %-24s  %-12s  %-24s  %-12s  %s", r.Time.UTC().Format(time.RFC3339), shortActor(r.Actor), cmp.Or(r.Source, r.Via),
		r.Action, r.Result, strings.TrimLeft(strings.Join(about, " "), " "))
	_, err := fmt.Fprintln(out, ui.Escape(strings.TrimRight(text, " ")))
	return err
}

func shortActor(actor string) string {
	if rest, ok := strings.CutPrefix(actor, "ashlar://"); ok {
		_, actor, _ = strings.Cut(rest, "/")
	}
	return strings.TrimPrefix(strings.TrimPrefix(actor, "arn:aws:iam::"), "arn:aws:sts::")
}

// Settings are those of the log, or of the bucket Of.
type Settings struct {
	audit.Settings
	Of string `json:"of,omitempty"`
}

// Ask reads the settings with GET, or changes them with POST.
func Ask(ctx context.Context, c *signed.Client, method string, params url.Values) (*Settings, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	params.Set(audit.SettingsSubresource, "")
	resp, err := c.Send(ctx, signed.Call{Method: method, Query: params})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if strings.Contains(resp.Header.Get("Content-Type"), "xml") { // the list of buckets
		return nil, signed.TooOld(c.Endpoint)
	}
	s := &Settings{Of: params.Get("of")}
	if err := json.NewDecoder(resp.Body).Decode(s); err != nil {
		return nil, fmt.Errorf("the response of %s cannot be read: %w", c.Endpoint, err)
	}
	return s, nil
}

// Render prints the settings.
func (s *Settings) Render(w io.Writer) error {
	t := ui.NewTable(w)
	switch {
	case s.Requests != nil:
		state := "not recorded"
		if *s.Requests {
			state = "recorded"
		}
		t.Line("%s: object requests are %s", s.Of, state)
		return t.Flush()
	case s.Bucket == "":
		t.Line("Bucket\tnone: the newest records are kept in the metadata, and are not locked")
	default:
		t.Line("Bucket\t%s, records locked for %s", s.Bucket, ui.Count(s.Days, "day"))
	}
	t.Line("Notify\t%s", cmp.Or(strings.Join(s.Notify, ", "), "none"))
	for _, e := range s.Paused {
		t.Line("Paused\t%s of %s: %s", e.Name, e.Bucket, audit.ResumeExport)
	}
	return t.Flush()
}
