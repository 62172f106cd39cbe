package zonebench

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"ashlar"
	"ashlar/tools/internal/cli/ui"
)

// Result is what was measured. Fields are only ever added.
type Result struct {
	Rows []Row `json:"rows"`
	// MarkedDown are the hosts that the cluster map showed as down at some time during the delay.
	MarkedDown []string `json:"hosts_marked_down"`
}

// Row is one operation. Near and Far are its mean times without and with the delay.
type Row struct {
	Operation  string        `json:"operation"`
	SizeBytes  int           `json:"size_bytes"`
	Near       time.Duration `json:"without_delay_ns"`
	Far        time.Duration `json:"with_delay_ns"`
	RoundTrips float64       `json:"round_trips"`
	// FirstRoundTrips are those of the first request, which is not part of the mean.
	FirstRoundTrips float64 `json:"first_round_trips"`
	Failed          int     `json:"failed_requests"`
}

func newResult(roundTrip time.Duration, near, far []timing, markedDown []string) Result {
	r := Result{MarkedDown: append([]string{}, markedDown...)}
	for i, op := range operations {
		trips := func(took time.Duration) float64 { return float64(took-near[i].mean) / float64(roundTrip) }
		r.Rows = append(r.Rows, Row{
			Operation: op.name, SizeBytes: op.sizeBytes, Near: near[i].mean, Far: far[i].mean,
			RoundTrips: trips(far[i].mean), FirstRoundTrips: trips(far[i].first), Failed: near[i].failed + far[i].failed,
		})
	}
	return r
}

// Render prints the result for people.
func (r Result) Render(out io.Writer) error {
	w := ui.NewTable(out)
	w.Line("OPERATION\tOBJECT\tWITHOUT DELAY\tWITH DELAY\tROUND TRIPS\tFIRST REQUEST\tFAILED")
	for _, row := range r.Rows {
		w.Line("%s\t%s\t%.0f ms\t%.0f ms\t%.1f\t%.1f\t%d", row.Operation, ashlar.FormatSize(int64(row.SizeBytes)),
			1000*row.Near.Seconds(), 1000*row.Far.Seconds(), row.RoundTrips, row.FirstRoundTrips, row.Failed)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "\nHosts marked down: %s\n", cmp.Or(strings.Join(r.MarkedDown, ", "), "none"))
	return err
}
