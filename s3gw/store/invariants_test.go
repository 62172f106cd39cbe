package store

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// A relocation row that disagrees with its bucket must not purge the partition that serves.
func TestBrokenRelocationChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		phase  row.Relocation_Phase
		damage func(*relocation)
	}{
		"the source serves": {row.Relocation_SWITCHING, func(j *relocation) { j.Phase = row.Relocation_CLEANING }},
		"the target serves": {row.Relocation_CLEANING, func(j *relocation) { j.Phase = row.Relocation_DISCARDING }},
		"keys are left out": {row.Relocation_COPYING, func(j *relocation) { j.Targets[0].Depth++ }},
		"a guard is reused": {row.Relocation_COPYING, func(j *relocation) { j.SpareGuard = j.LoggedGuard }},
		"a phase is missed": {row.Relocation_PREPARING, func(j *relocation) { j.Phase = row.Relocation_SWITCHING }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.put(t, "b", "k", "x")
			j := r.advanceTo(t, "k", c.phase)
			c.damage(j)
			value, err := row.Encode(j.Relocation)
			want(t, err, nil)
			want(t, r.commit(r.ctx, directoryShard, &meta.Txn{Puts: []meta.Put{{Key: row.RelocationKey(j.id), Value: value}}}), nil)
			var log bytes.Buffer
			s := New(r.meta, r.stripes, testMap, Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
			if err := s.Relocate(r.ctx, j.id); !ashlar.Is(err, ashlar.Internal) || !strings.Contains(log.String(), "invariant violated") {
				t.Errorf("%v; log: %s", err, &log)
			}
			if got := r.read(t, "b", "k"); got != "x" {
				t.Errorf("the object is %q", got)
			}
		})
	}
}

func TestCopierInvariants(t *testing.T) {
	from, to := slotAt(ashlar.BucketID{1}, 0, &row.Partition{Guard: 1}), slotAt(ashlar.BucketID{1}, 0, &row.Partition{Slot: 1, Guard: 3})
	for name, c := range map[string]struct {
		before, after row.Copy_Stage
		key           []byte
		fenced, holds bool
	}{
		"a row":                   {row.Copy_ROWS, row.Copy_ROWS, to.Object("k"), false, true},
		"the last step":           {row.Copy_FOLLOWING, row.Copy_CLOSED, to.Guard(3), true, true},
		"a row of the source":     {row.Copy_ROWS, row.Copy_ROWS, from.Object("k"), false, false},
		"an entry of the source":  {row.Copy_ROWS, row.Copy_ROWS, from.Agenda(1, row.AgendaKey, "k"), false, false},
		"a step back":             {row.Copy_FOLLOWING, row.Copy_REPLAYING, to.Object("k"), false, false},
		"serves before the fence": {row.Copy_FOLLOWING, row.Copy_CLOSED, to.Guard(3), false, false},
		"closed without a guard":  {row.Copy_FOLLOWING, row.Copy_CLOSED, to.Object("k"), true, false},
	} {
		step := &copier{from: from, to: to, progress: &row.Copy{Stage: c.after}}
		if err := step.check(&batch{rows: map[string][]byte{string(c.key): {}}}, c.before, 0, c.fenced); (err == nil) != c.holds {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSwapInvariants(t *testing.T) {
	extent := func(size uint64) ashlar.Extent { return ashlar.Extent{Write: ashlar.NewWriteID(), Bytes: size} }
	old, other := extent(5), extent(5)
	for name, c := range map[string]struct {
		found, copies []ashlar.Extent
		holds         bool
	}{
		"a copy":                 {[]ashlar.Extent{old, other}, []ashlar.Extent{extent(5)}, true},
		"no copy":                {[]ashlar.Extent{old, other}, nil, false},
		"a short copy":           {[]ashlar.Extent{old, other}, []ashlar.Extent{extent(4)}, false},
		"the original as a copy": {[]ashlar.Extent{old, other}, []ashlar.Extent{old}, false},
		"an original that stays": {[]ashlar.Extent{old, old}, []ashlar.Extent{extent(5)}, false},
	} {
		w := &swap{found: current{extents: c.found}, positions: []int{0}, copies: c.copies}
		if err := w.check(); (err == nil) != c.holds {
			t.Errorf("%s: %v", name, err)
		}
	}
}
