package simulation

import (
	"flag"
	"slices"
	"testing"

	"ashlar"
)

var splitSeeds = flag.Uint64("split-seeds", 2, "the number of seeds that run with automatic splits")

// The scenarios of the campaign, in which only the gateways split partitions: those of more than about two rows.
func TestAutomaticSplits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	const partitionBytes = 400
	automatic := 0
	for seed := uint64(1); seed <= *splitSeeds; seed++ {
		s := Generate(seed)
		s.Shape.Objects = max(s.Shape.Objects, 16)
		s.Events = slices.DeleteFunc(s.Events, func(e Event) bool { return e.Kind == "split-partition" || e.At == splitStep })
		r := run(t, s, nil, func(w *world) {
			w.change(func() { w.result.Counts.Events["split-partition"]++ }) // for bucketAwaitsJournal
			for _, g := range w.gateways {
				w.wg.Go(func() { g.RunPartitions(ashlar.WithPacer(w.ctx, w.gatewayPacer), partitionBytes) })
			}
			w.play(s)
			if list, err := w.s3.Partitions(w.ctx, bucket); err == nil {
				for _, p := range list.Partitions {
					if p.From != "" {
						automatic++
					}
				}
			}
		})
		if r.Failure != nil {
			t.Errorf("seed %d: %v", seed, r.Failure)
		}
	}
	if t.Logf("%d seeds, %d automatic splits", *splitSeeds, automatic); automatic == 0 {
		t.Error("no partition has split")
	}
}
