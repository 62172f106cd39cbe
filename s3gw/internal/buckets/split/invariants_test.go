package split_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/metadb"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A split row that disagrees with its bucket must not purge the partition that serves.
func TestBrokenSplitChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		phase  row.Relocation_Phase
		damage func(*split.Operation)
	}{
		"the source serves":       {row.Relocation_SWITCHING, func(j *split.Operation) { j.Phase = row.Relocation_CLEANING }},
		"the target serves":       {row.Relocation_CLEANING, func(j *split.Operation) { j.Phase = row.Relocation_DISCARDING }},
		"keys are left out":       {row.Relocation_COPYING, func(j *split.Operation) { j.Targets[0].Depth++ }},
		"a guard is reused":       {row.Relocation_COPYING, func(j *split.Operation) { j.SpareGuard = j.LoggedGuard }},
		"a target's guard is old": {row.Relocation_COPYING, func(j *split.Operation) { j.Targets[0].Guard = j.LoggedGuard }},
		"a phase is missed":       {row.Relocation_PREPARING, func(j *split.Operation) { j.Phase = row.Relocation_SWITCHING }},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewRig(t)
			r.Put(t, "b", "k", "x")
			j := r.AdvanceTo(t, "k", c.phase)
			c.damage(j)
			value, err := row.Encode(j.Relocation)
			Want(t, err, nil)
			Want(t, r.Internals().DB.Commit(r.Ctx, metadb.DirectoryShard, &meta.Txn{Puts: []meta.Put{{Key: row.RelocationKey(j.BucketID), Value: value}}}), nil)
			var log bytes.Buffer
			s := store.New(r.Meta, r.Stripes, ClusterMap, store.Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
			if err := s.Relocate(r.Ctx, j.BucketID); !ashlar.Is(err, ashlar.Internal) || !strings.Contains(log.String(), "invariant violated") {
				t.Errorf("%v; log: %s", err, &log)
			}
			if got := r.Read(t, "b", "k"); got != "x" {
				t.Errorf("the object is %q", got)
			}
		})
	}
}
