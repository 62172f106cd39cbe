//go:build integration

package cost

import (
	"flag"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/signed"
)

var (
	journalCostRounds = flag.Int("journalcost.rounds", 1, "rounds of TestJournalCost, each a turn with the journal and one without")
	journalCostPuts   = flag.Int("journalcost.puts", 20, "PUTs of 4 KiB in a turn of TestJournalCost")
)

// TestJournalCost prints what the metadata journal adds to a PUT of 4 KiB. Two clusters in this
// process take turns, one with the journal and one without. CPU includes the client and the cluster
// that is idle.
func TestJournalCost(t *testing.T) {
	t.Parallel()
	if *journalCostRounds < 1 || *journalCostPuts < 1 {
		t.Fatal("-journalcost.rounds and -journalcost.puts must be at least 1")
	}
	t.Run("three replicas", func(t *testing.T) { journalCost(t, 3, 2) })
	t.Run("one replica", func(t *testing.T) { journalCost(t, 1, 6) })
}

func journalCost(t *testing.T, hosts, disks int) {
	if !devtest.IsCampaign() {
		t.Parallel()
	}
	// settle lets the journal write, and the last pieces land, within their turn.
	const settle = 1100 * time.Millisecond
	// inSequence PUTs are sent one at a time, for the latency.
	inSequence := min(100, *journalCostPuts)
	var sides [2]*feedCost
	for side := range sides {
		cfg := clustertest.Config(t)
		cfg.Profile, cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.MissingAfter = ashlar.Code{K: 4, M: 2}, hosts, 1, disks, 1, time.Hour
		cluster, err := dev.Start(t.Context(), cfg, dev.Options{NoJournal: side == 0})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cluster.Close)
		clustertest.MakeBucket(t, clustertest.S3Client(t, cluster.S3(), cfg))
		sides[side] = &feedCost{T: t, client: &signed.Client{Endpoint: cluster.S3(), Keys: signed.Keys{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey, Region: "us-east-1"}}}
	}
	puts := *journalCostPuts
	var cpu, latency [2][]float64
	var ratios []float64
	for round := range 1 + *journalCostRounds {
		if round == 1 { // the first warms up
			cpu, latency, ratios = [2][]float64{}, [2][]float64{}, nil
		}
		for _, side := range []int{round % 2, 1 - round%2} {
			c := sides[side]
			requests := c.signPuts(clustertest.BucketName, round*(puts+inSequence), puts+inSequence, 4*ashlar.KiB)
			for i := range inSequence {
				took, _ := c.measure(func() { c.send(requests[i : i+1]) })
				latency[side] = append(latency[side], took.Seconds()*1e3)
			}
			_, used := c.measure(func() { c.send(requests[inSequence:]); time.Sleep(settle) })
			cpu[side] = append(cpu[side], used.Seconds()*1e6/float64(puts))
		}
		ratios = append(ratios, cpu[1][len(ratios)]/cpu[0][len(ratios)])
	}
	median := func(v []float64) float64 { slices.Sort(v); return (v[len(v)/2] + v[(len(v)-1)/2]) / 2 }
	t.Logf("CPU of a PUT, medians of %d rounds: journal off %.0f µs, on %.0f µs; on/off %.3f (%.3f to %.3f)",
		len(ratios), median(cpu[0]), median(cpu[1]), median(ratios), slices.Min(ratios), slices.Max(ratios))
	t.Logf("median latency of one PUT at a time: journal off %.2f ms, on %.2f ms", median(latency[0]), median(latency[1]))
}
