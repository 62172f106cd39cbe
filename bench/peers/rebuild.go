package peers

import (
	"cmp"
	"context"
	"fmt"

	"ashlar/bench/report"
	"ashlar/bench/s3"
)

// rebuildObjectsMax bounds the time that storing Options.RebuildBytes takes in small objects.
const rebuildObjectsMax = 50_000

// Rebuild is what a server did besides a turn.
type Rebuild struct {
	// Seconds is how long the rebuild took, during the turn and after it.
	Seconds float64 `json:"seconds"`
	// TurnBytes were written to the new disk during the turn, by the rebuild and by any PUTs.
	TurnBytes int64 `json:"turn_bytes"`
	// LeftBytes were rebuilt after the turn.
	LeftBytes int64 `json:"left_bytes"`
}

// duringRebuild makes a run store the data to rebuild, which a GET also reads, and measure during its rebuild.
func (o *Options) duringRebuild(options *s3.Options, s Server, rebuild *Rebuild) {
	options.Objects, options.ReadBytesMax = int(min(max(1, o.RebuildBytes/max(options.Bytes, 1)), rebuildObjectsMax)), 0
	options.Around = func(ctx context.Context, measure func()) (err error) {
		*rebuild, err = s.DuringRebuild(ctx, measure)
		return err
	}
}

// skips returns why the server cannot run a row, or nothing.
func (s Server) skips(row Row) string {
	if !row.Rebuild || s.DuringRebuild != nil {
		return ""
	}
	return cmp.Or(s.NoRebuild, "the command did not start it, and so cannot fail one of its disks")
}

// rebuildNote says why a server has no figures in a row, or how long its rebuilds took, or nothing.
func rebuildNote(turns []Turn) string {
	var seconds, during, left []float64
	for _, t := range turns {
		if t.Skipped != "" {
			return "not measured: " + t.Skipped
		}
		if t.Rebuild != nil {
			seconds = append(seconds, t.Rebuild.Seconds)
			during, left = append(during, float64(t.Rebuild.TurnBytes)), append(left, float64(t.Rebuild.LeftBytes))
		}
	}
	if len(seconds) == 0 {
		return ""
	}
	size := func(bytes []float64) string { return report.Size(int64(report.FigureOf(bytes).Median)) }
	return fmt.Sprintf("the rebuild took %.1f s; the new disk got %s during the turn, and %s after it",
		report.FigureOf(seconds).Median, size(during), size(left))
}
