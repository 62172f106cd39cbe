package recovery

import (
	"io"
	"strings"
	"testing"

	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

func TestFindingsThatViolateAnInvariantNeedConsent(t *testing.T) {
	for name, fault := range map[string]func(*Findings){
		"a shard twice":       func(f *Findings) { f.Shards[1].Shard = 0 },
		"a shard too many":    func(f *Findings) { f.Map.Shards = f.Map.Shards[:1] },
		"no journal":          func(f *Findings) { f.Shards[0].journal = nil },
		"two sources":         func(f *Findings) { f.Shards[0].survivor = 1 },
		"exact and in doubt":  func(f *Findings) { f.Shards[0].Doubt = "later changes" },
		"damage without loss": func(f *Findings) { f.Shards[1].Damaged = true },
	} {
		f := &Findings{Map: &topology.Map{Shards: make([]topology.Shard, 2)}, Shards: []Shard{
			{Source: fromJournal, Exact: true, journal: &journalread.Shard{}}, {Shard: 1, Source: "replica on a1", survivor: 3},
		}}
		f.check()
		if len(f.Losses) > 0 {
			t.Fatal(f.Losses)
		}
		fault(f)
		run := &Run{Out: io.Discard}
		if err := run.consent(f); err == nil || !strings.Contains(err.Error(), "invariant violated") {
			t.Errorf("%s: %v", name, err)
		}
		run.AcceptDataLoss = true
		if err := run.consent(f); err != nil {
			t.Errorf("%s, with consent: %v", name, err)
		}
	}
}
