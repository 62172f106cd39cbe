package dirindex

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// A build of any damaged index, in sections of any size, writes exactly what differs.
func TestBuildInSections(t *testing.T) {
	for seed := range uint64(60) {
		ctx, m, rng, written := t.Context(), metatest.NewModel(), rand.New(rand.NewPCG(seed, 0)), 0
		x := &Index{Name: "test", Prefix: []byte{row.KindBucket}, sectionEntries: 1 + rng.IntN(40),
			Terms: func(r *meta.Row) ([]string, error) { return strings.Fields(string(r.Value)), nil },
			Runner: &job.Runner{Scan: m.Scan, Now: time.Now,
				Get: func(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
					if r, err := m.Get(ctx, shard, key); !ashlar.Is(err, ashlar.NotFound) {
						return &r, err
					}
					return nil, nil
				},
				Commit: func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
					txn.ID, written = ashlar.RequestID(ashlar.NewID()), written+len(txn.Puts)+len(txn.Deletes)
					return m.Commit(ctx, shard, txn)
				},
			},
		}
		given, wanted, differing := &meta.Txn{}, map[string]bool{}, 0
		for n := range 12 {
			key, terms, exists := row.BucketKey(fmt.Sprint(n)), "", rng.IntN(4) > 0
			for _, term := range []string{"a", "b", "c", "d"} {
				has, indexed := exists && rng.IntN(2) == 0, rng.IntN(4) < int(seed%5)
				if has {
					terms, wanted[string(x.entry(term, key))] = terms+" "+term, true
				}
				if indexed {
					given.Puts = append(given.Puts, meta.Put{Key: x.entry(term, key), Value: []byte{format}})
				}
				if has != indexed {
					differing++
				}
			}
			if exists {
				given.Puts = append(given.Puts, meta.Put{Key: key, Value: []byte(terms + " ")})
			}
		}
		if err := x.Commit(ctx, 0, given); err != nil {
			t.Fatal(err)
		}
		entries := meta.ScanRequest{Start: x.stateKey(), End: row.Successor(x.stateKey())}
		if s, err := x.readSection(ctx, entries.Start, entries.End); err != nil || len(s.hashes) > x.sectionEntries {
			t.Fatalf("seed %d: a section exceeds %d entries: %v", seed, x.sectionEntries, err)
		}
		written = 0
		err := x.build(ctx)
		page, _ := m.Scan(ctx, 0, entries)
		var got []string
		for _, e := range page.Rows {
			got = append(got, string(e.Key))
		}
		if want := slices.Sorted(maps.Keys(wanted)); err != nil || !slices.Equal(got, want) || written != differing {
			t.Errorf("seed %d: %d writes for %d differences give %q, want %q: %v", seed, written, differing, got, want, err)
		}
	}
}
