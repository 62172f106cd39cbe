package rollcall

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// lonePiece is a disk with the first copy of one stripe, and a host without the second.
type lonePiece struct{ wire.Pieces }

func (lonePiece) EachFrom(_ context.Context, _ ashlar.StripeID, fn func(segment.Info) bool) error {
	fn(segment.Info{Code: ashlar.Code{K: 1, M: 1}})
	return nil
}

func (lonePiece) Has(segment.Key) bool { return true }

func (lonePiece) HasPieces(_ context.Context, _ ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	return make([]bool, len(ids)), nil
}

func (lonePiece) DescribePiece(context.Context, wire.PieceRange) (wire.Piece, error) {
	return wire.Piece{}, nil
}

func TestHostsCompareEverythingOnlyWhileTheDataCheckIsOverdue(t *testing.T) {
	m := &topology.Map{
		Epoch: 1, Shards: []topology.Shard{{}}, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1}}},
		Hosts: []topology.Host{{ID: 1}}, Disks: []topology.Disk{{ID: ashlar.DiskID{1}, Host: 1}, {ID: ashlar.DiskID{2}, Host: 1}},
	}
	const unknown = -1
	daily := func(hour int) int { return hour / 24 * 24 }
	for name, c := range map[string]struct {
		lastCheck func(hour int) int
		want      []int // the hours of the comparisons
	}{
		"a check every day":   {daily, nil},
		"none ever completes": {func(int) int { return unknown }, []int{1, 25, 49, 73, 97}},
		"the checks stop":     {func(h int) int { return min(daily(h), 24) }, []int{54, 78, 102}},
		"its clock was ahead": {func(int) int { return 1000 }, []int{1, 25, 49, 73, 97}},
		"unreadable for two days": {func(h int) int {
			if h >= 10 && h < 58 {
				return unknown
			}
			return daily(h)
		}, []int{30, 54}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				hour := func() int { return int(time.Since(began).Hours()) }
				var repairs, orphans, displaced []int
				cfg := Config{
					Dir: "state", FS: vfs.NewMem(), Maps: func() *topology.Map { return m },
					Dial:    func(ashlar.HostID) (wire.Pieces, error) { return lonePiece{}, nil },
					Missing: func(stripe.Missed) bool { repairs = append(repairs, hour()); return true },
					Ours:    func(context.Context, []Held) { orphans = append(orphans, hour()) },
					Seen:    func(ashlar.DiskID, segment.Info) { displaced = append(displaced, hour()) },
					LastDataCheck: func(context.Context) (ended time.Time) {
						if h := c.lastCheck(hour()); h != unknown {
							ended = began.Add(time.Duration(h) * time.Hour)
						}
						return ended
					},
				}
				for range 6 { // restarts change nothing
					r := New(cfg)
					r.Add(m.Disks[0].ID, lonePiece{})
					ctx, stop := context.WithTimeout(t.Context(), 20*time.Hour)
					r.runFallback(ctx)
					stop()
					r.save()
				}
				if !slices.Equal(repairs, c.want) || !slices.Equal(orphans, c.want) || !slices.Equal(displaced, c.want) {
					t.Errorf("repair is fed in hours %v, the orphan search in %v, the mover in %v; want %v", repairs, orphans, displaced, c.want)
				}
			})
		})
	}
}

func TestAClockThatWasAheadDoesNotStopTheComparisons(t *testing.T) {
	soon, nextYear := time.Now().Add(time.Minute), time.Now().AddDate(1, 0, 0)
	for name, c := range map[string]struct {
		state   state
		overdue bool
	}{
		"at the first start":     {state{Created: nextYear}, true},
		"at the last comparison": {state{LastFallback: nextYear, LastDataCheck: nextYear}, true},
		"ordinary skew":          {state{LastDataCheck: soon}, false},
	} {
		r := New(Config{FS: vfs.NewMem()})
		r.mu.state = c.state
		if r.overdue() != c.overdue {
			t.Errorf("%s: overdue is %t", name, !c.overdue)
		}
	}
}
