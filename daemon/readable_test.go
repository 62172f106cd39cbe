package daemon

import (
	"context"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// shelf is a host with one disk, which has every piece but those that are missing.
type shelf struct {
	wire.Pieces
	missing, damaged map[ashlar.StripeID]bool // in the last byte of a piece
	read             int
}

const shelfPiece = verifyBytes + 4096

func (s *shelf) HasPieces(_ context.Context, _ ashlar.DiskID, ids []wire.PieceID) (has []bool, _ error) {
	for _, id := range ids {
		has = append(has, !s.missing[id.Stripe])
	}
	return has, nil
}

func (s *shelf) GetPiece(_ context.Context, r wire.PieceRange, dst []byte) error {
	s.read += len(dst)
	switch end := int(r.Off) + len(dst); {
	case end > shelfPiece:
		return ashlar.E("get", "", ashlar.Invalid, nil)
	case end == shelfPiece && s.damaged[r.Stripe]:
		return ashlar.E("get", "", ashlar.Corrupt, nil)
	}
	return nil
}

// fourHosts has one placement group of the code 2+1. The fourth disk has no position in it.
func fourHosts() *topology.Map {
	m := &topology.Map{Epoch: 1, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}}}, Shards: []topology.Shard{{}}}
	m.Settings.Large, m.Settings.Small = ashlar.Code{K: 2, M: 1}, ashlar.Code{K: 1, M: 2}
	for i := range 4 {
		m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(i), Boot: ashlar.BootID{1}})
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i)}, Host: ashlar.HostID(i)})
	}
	return m
}

// moveFirst moves the first position to the fourth disk.
func moveFirst(m *topology.Map) {
	m.Groups[0].Disks[0], m.Groups[0].Fills = 3, []topology.Fill{{Position: 0, From: 0}}
}

func TestReadableCountsEachGoodPieceOnce(t *testing.T) {
	const stripes = 2*stripesPerLookup + 1
	code, bucket := ashlar.Code{K: 2, M: 1}, ashlar.BucketID{1}
	x := ashlar.Extent{Write: 1, Bytes: stripes * 2 * shelfPiece, StripeBytes: 2 * shelfPiece, Large: code, Small: code}
	for name, c := range map[string]struct {
		missing, damaged []int // disks
		move             bool
		down             int // a disk other than the first
		want             bool
	}{
		"complete":                        {want: true},
		"one missing":                     {missing: []int{1}, want: true},
		"two missing":                     {missing: []int{1, 2}},
		"one missing, one damaged":        {missing: []int{1}, damaged: []int{2}},
		"one missing, one offline":        {missing: []int{1}, down: 2},
		"not moved yet":                   {move: true, missing: []int{1, 3}, want: true},
		"moved":                           {move: true, missing: []int{0, 1}, want: true},
		"at neither position":             {move: true, missing: []int{0, 1, 3}},
		"at both positions, and no other": {move: true, missing: []int{1, 2}},
		"damaged at the new position":     {move: true, missing: []int{1}, damaged: []int{3}, want: true},
		"damaged at both positions":       {move: true, missing: []int{1}, damaged: []int{0, 3}},
	} {
		for _, n := range []uint32{0, stripesPerLookup - 1, stripesPerLookup, stripes - 1} {
			m, affected := fourHosts(), map[ashlar.StripeID]bool{x.Stripe(bucket, "key", n).ID: true}
			hosts := []*shelf{{}, {}, {}, {}}
			if c.move {
				moveFirst(m)
			}
			if c.down != 0 {
				m.Disks[c.down].State = topology.DiskFailed
			}
			for _, i := range c.missing {
				hosts[i].missing = affected
			}
			for _, i := range c.damaged {
				hosts[i].damaged = affected
			}
			dial := func(id ashlar.HostID) (wire.Pieces, error) { return hosts[id], nil }
			if got := survives(t.Context(), m, dial, bucket, "key", []ashlar.Extent{x}, allReadable); got != c.want {
				t.Errorf("%s, stripe %d: readable is %t", name, n, got)
			}
			if c.down == 0 && hosts[0].read > shelfPiece {
				t.Errorf("%s, stripe %d: complete stripes are read too", name, n)
			}
		}
	}
}

func TestOnlyAnUnexplainedGapIsASignOfARestore(t *testing.T) {
	code, bucket := ashlar.Code{K: 2, M: 1}, ashlar.BucketID{1}
	x := ashlar.Extent{Write: 1, Bytes: 3 * 2 * shelfPiece, StripeBytes: 2 * shelfPiece, Large: code, Small: code}
	for name, c := range map[string]struct {
		missing, down, silent []int // disks
		move, want            bool
	}{
		"complete":            {},
		"one offline":         {down: []int{1}},
		"one silent":          {silent: []int{1}},
		"not moved yet":       {move: true, missing: []int{3}},
		"not rebuilt yet":     {move: true, missing: []int{3}, down: []int{0}},
		"one missing":         {missing: []int{1}, want: true},
		"at neither position": {move: true, missing: []int{0, 3}, want: true},
		"too few respond":     {down: []int{1}, silent: []int{2}, want: true},
	} {
		m, hosts := fourHosts(), []*shelf{{}, {}, {}, {}}
		if c.move {
			moveFirst(m)
		}
		for _, i := range c.down {
			m.Disks[i].State = topology.DiskFailed
		}
		for _, i := range c.missing {
			hosts[i].missing = map[ashlar.StripeID]bool{x.Stripe(bucket, "key", 2).ID: true}
		}
		dial := func(id ashlar.HostID) (wire.Pieces, error) {
			if slices.Contains(c.silent, int(id)) {
				return nil, ashlar.E("dial", "", ashlar.Unavailable, nil)
			}
			return hosts[id], nil
		}
		l := pieceLookup{m: m, dial: dial}
		if got := !l.indexed(t.Context(), sampleStripes(bucket, "key", []ashlar.Extent{x})); got != c.want {
			t.Errorf("%s: a gap is reported: %t", name, got)
		}
		if slices.ContainsFunc(hosts, func(s *shelf) bool { return s.read > 0 }) {
			t.Errorf("%s: a piece was read", name)
		}
	}
}

// A version that was written while disks were full must not keep the garbage that fills them.
func TestPiecesOnHandoffDisksKeepNoGarbage(t *testing.T) {
	code, bucket := ashlar.Code{K: 2, M: 1}, ashlar.BucketID{1}
	x := ashlar.Extent{Write: 1, Bytes: 3 * 2 * shelfPiece, StripeBytes: 2 * shelfPiece, Large: code, Small: code}
	affected := map[ashlar.StripeID]bool{x.Stripe(bucket, "key", 2).ID: true}
	for name, c := range map[string]struct {
		missing []int // disks; the fourth is the handoff disk
		depth   depth
		want    bool
	}{
		"one handed off":               {missing: []int{1}, want: true},
		"all handed off":               {missing: []int{0, 1, 2}, want: true},
		"all handed off, in a restore": {missing: []int{0, 1, 2}, depth: allReadable},
		"on no disk":                   {missing: []int{0, 1, 2, 3}},
	} {
		hosts := []*shelf{{}, {}, {}, {}}
		for _, i := range c.missing {
			hosts[i].missing = affected
		}
		dial := func(id ashlar.HostID) (wire.Pieces, error) { return hosts[id], nil }
		if got := survives(t.Context(), fourHosts(), dial, bucket, "key", []ashlar.Extent{x}, c.depth); got != c.want {
			t.Errorf("%s: survives is %t", name, got)
		}
		if slices.ContainsFunc(hosts, func(s *shelf) bool { return s.read > 0 }) {
			t.Errorf("%s: a piece was read", name)
		}
	}
}

// Without a sign of the restore, a loss in any stripe of a large key keeps its trash.
func TestTrashLookupMissesNoStripe(t *testing.T) {
	code, bucket := ashlar.Code{K: 2, M: 1}, ashlar.BucketID{1}
	for _, shape := range []struct{ extents, stripes int }{{1, 1}, {1, 512}, {1, 1025}, {1025, 1}, {13, 100}} {
		var extents []ashlar.Extent
		for i := range shape.extents {
			extents = append(extents, ashlar.Extent{Write: ashlar.WriteID(i + 1), Bytes: uint64(shape.stripes) * 4096, StripeBytes: 4096, Large: code, Small: code})
		}
		total := shape.extents * shape.stripes
		for _, lost := range []int{-1, 0, 1, stripesPerLookup - 1, stripesPerLookup, total - 2, total - 1} { // -1: none
			if lost >= total {
				continue
			}
			host := &shelf{}
			if lost >= 0 {
				host.missing = map[ashlar.StripeID]bool{extents[lost/shape.stripes].Stripe(bucket, "key", uint32(lost%shape.stripes)).ID: true}
			}
			dial := func(ashlar.HostID) (wire.Pieces, error) { return host, nil }
			if got := survives(t.Context(), fourHosts(), dial, bucket, "key", extents, allIndexed); got != (lost < 0) {
				t.Errorf("%+v without stripe %d: survives is %t", shape, lost, got)
			}
		}
	}
}

func TestSampleIsBoundedAndSpansAllExtents(t *testing.T) {
	code := ashlar.Code{K: 2, M: 1}
	for _, c := range []struct{ extents, stripes, want int }{
		{0, 1, 0}, {3, 0, 0}, {1, 1, 1}, {4, 128, 512}, {1, 513, 257}, {1024, 1, 512}, {10_000, 64, 512},
	} {
		var extents []ashlar.Extent
		for i := range c.extents {
			extents = append(extents, ashlar.Extent{Write: ashlar.WriteID(i + 1), Bytes: uint64(c.stripes) * 4096, StripeBytes: 4096, Large: code, Small: code})
		}
		sample := sampleStripes(ashlar.BucketID{1}, "key", extents)
		if len(sample) != c.want {
			t.Errorf("%+v: %d stripes", c, len(sample))
		} else if c.want > 0 && int(sample[c.want-1].ID.Write()) < c.extents*99/100 {
			t.Errorf("%+v: the sample ends in extent %d", c, sample[c.want-1].ID.Write())
		}
	}
}
