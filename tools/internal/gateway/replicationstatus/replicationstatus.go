// Package replicationstatus prints what a gateway reports of a bucket's replication.
//
// The gateway responds with JSON lines: the status of each destination, or the findings of a
// comparison. This package turns them into text and an exit code, and escapes what the other store
// has said. It makes no calls. The replication commands use it.
package replicationstatus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/replication/replicator"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

// ErrIncomplete is in the error of Report if nothing is wrong but that a destination lacks versions.
var ErrIncomplete = errors.New(replicator.StateIncomplete)

// Report prints the status of each destination. With check, one that is offline, failing,
// stalled, incomplete or unknown is an error.
func Report(w io.Writer, bucket string, line []byte, asJSON, check bool) error {
	var list []replicator.Status
	err := json.Unmarshal(line, &list)
	if asJSON {
		_, err = w.Write(line)
	}
	var incomplete error
	for i := range list {
		s := &list[i]
		if !asJSON {
			printStatus(w, bucket, s)
		}
		if !check {
			continue
		}
		switch s.State {
		case replicator.StateAway, replicator.StateFailing, replicator.StateUnknown:
			err = cmp.Or(err, exit.Errorf(exit.Degraded, "replication to %s is %s", s.Destination, s.State))
		case replicator.StateIncomplete:
			incomplete = exit.Errorf(exit.Degraded, "replication to %s is %w", s.Destination, ErrIncomplete)
		}
		if Stalled(s.Backlog) != "" {
			err = cmp.Or(err, exit.Errorf(exit.Degraded, "a transfer to %s is stalled", s.Destination))
		}
	}
	return cmp.Or(err, incomplete)
}

func printStatus(w io.Writer, bucket string, s *replicator.Status) {
	fmt.Fprintf(w, "%s -> %s: %s\n", bucket, s.Destination, s.State)
	if s.Error != "" {
		fmt.Fprintf(w, "  why      %s\n", ui.Escape(s.Error))
	}
	if s.LagObjects > 0 {
		left := s.LagBytes
		if s.Backlog != nil {
			left = s.Backlog.Bytes
		}
		fmt.Fprintf(w, "  waiting  %d, with %s, the oldest for %v\n", s.LagObjects, ashlar.FormatSize(left), time.Duration(s.LagSeconds)*time.Second)
	}
	if text := Rate(s.Backlog); text != "" {
		fmt.Fprintf(w, "  rate     %s\n", text)
	}
	if text := Stalled(s.Backlog); text != "" {
		fmt.Fprintf(w, "  stalled  %s\n", ui.Escape(text))
	}
	if s.Scanning {
		fmt.Fprintln(w, "  scan     existing versions are being checked; what waits is an estimate")
	}
	if s.Failed > 0 {
		fmt.Fprintf(w, "  failed   %d, tried again at least every 5 minutes\n", s.Failed)
	}
	if s.Lacking > 0 {
		fmt.Fprintf(w, "  lacking  at least %d: replicas, or versions that the destination had before\n", s.Lacking)
	}
	for _, f := range s.Failures {
		fmt.Fprintf(w, "    %q %s: %s\n", f.Key, f.Version, ui.Escape(f.Error))
	}
	if s.Lacking > 0 || s.State == replicator.StateUnknown {
		fmt.Fprintf(w, "  next     `ashlar replication verify %s` lists what is missing, and `ashlar replication resync %[1]s` sends it\n", bucket)
	}
}

// Comparison prints the lines of a verification.
type Comparison struct {
	Out    io.Writer
	Bucket string
	JSON   bool

	ended       bool
	compared    int
	differences int64
	failed      error
}

// Line takes the next line of the response.
func (v *Comparison) Line(line []byte) (err error) {
	var f replicator.Finding
	if err := json.Unmarshal(line, &f); err != nil {
		return err
	}
	text := strings.TrimSpace(fmt.Sprintf("%-7s  %q  %s  %s", f.Type, f.Key, ui.Escape(f.Version), ui.Escape(f.Detail))) + "\n"
	switch v.ended = f.Type == replicator.End; {
	case v.ended, f.Type == replicator.Alive:
		return nil
	case f.Error != "":
		text, v.failed = "", errors.Join(v.failed, fmt.Errorf("%s was not compared to the end: %s", f.Destination, ui.Escape(f.Error)))
	case f.Type == replicator.Summary:
		v.compared, v.differences = v.compared+1, v.differences+f.Differences
		text = fmt.Sprintf("%s -> %s: %d versions compared, %d differ\n", v.Bucket, f.Destination, f.Versions, f.Differences)
	}
	if v.JSON {
		text = string(line)
	}
	_, err = io.WriteString(v.Out, text)
	return err
}

// Result is nil if the comparison is complete and found no difference.
func (v *Comparison) Result() error {
	switch {
	case v.failed != nil:
		return v.failed
	case !v.ended:
		return errors.New("the gateway stopped before the comparison was over: run it again")
	case v.compared == 0:
		return fmt.Errorf("nothing was compared: all rules of %s are disabled", v.Bucket)
	case v.differences > 0:
		return exit.Errorf(exit.Degraded, "the sides differ; `ashlar replication resync %s` sends what is missing", v.Bucket)
	}
	return nil
}
