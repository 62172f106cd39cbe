package manybuckets

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

// host has one disk.
type host struct {
	wire.Pieces
	*census.Census
	disk   ashlar.DiskID
	pieces []wire.ListedPiece // sorted
}

func (h *host) ListPieces(_ context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	l := wire.DiskList{Disk: h.disk}
	for _, p := range h.pieces {
		if bytes.Compare(p.Stripe[:], req.From[:]) < 0 || req.To != (ashlar.StripeID{}) && bytes.Compare(p.Stripe[:], req.To[:]) >= 0 {
			continue
		}
		if l.More = len(l.Pieces) == int(req.Max); l.More {
			break
		}
		l.Pieces = append(l.Pieces, p)
	}
	return []wire.DiskList{l}, nil
}

// newHosts returns hosts with all stripes but the first.
func newHosts(t *testing.T, rows *Rows) (hosts []*host) {
	m := Map()
	for _, d := range m.Disks {
		refs := store.NewReferences(rows)
		hosts = append(hosts, &host{disk: d.ID, Census: census.New(census.Config{
			Maps: func() *topology.Map { return m }, Dial: func(id ashlar.HostID) (wire.Pieces, error) { return hosts[id-1], nil },
			Rows: refs.Extents, Partitions: refs.ListPartitions, PartitionRows: refs.ListedExtents,
			Refers: func(ctx context.Context, id ashlar.StripeID, o ashlar.Owner) (string, bool, error) {
				refers, err := refs.Refers(ctx, o.Bucket, o.Key, []ashlar.Extent{{Write: id.Write()}})
				return o.Key, refers[0], err
			},
			Self: func() ashlar.HostID { return d.Host }, Leads: func() bool { return false }, Missing: func(stripe.Missed) bool { return true },
			Status: func(context.Context) (health.Status, error) { return health.Status{}, nil },
			Store:  rows, TempDir: t.TempDir(), Settle: time.Minute, Period: time.Hour,
		})})
	}
	for nth := 1; nth < Stripes; nth++ {
		bucket, x := rows.Extent(nth)
		id := x.Stripe(bucket, Key, 0).ID
		_, group := m.Group(id)
		h := hosts[group.Disks[0]]
		h.pieces = append(h.pieces, wire.ListedPiece{PieceID: wire.PieceID{Stripe: id}, Code: Code, Bytes: uint32(x.Bytes)})
	}
	for _, h := range hosts {
		slices.SortFunc(h.pieces, func(a, b wire.ListedPiece) int { return bytes.Compare(a.Stripe[:], b.Stripe[:]) })
	}
	return hosts
}

func TestADataCheckWithManyBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Compare(t, 0, func(t *testing.T, rows *Rows) func() {
			hosts := newHosts(t, rows)
			return func() {
				ctx, stop := context.WithCancel(t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer stop()
				for _, h := range hosts {
					running.Go(func() { h.Run(ctx) })
				}
				var count wire.Count
				for req := (wire.CountRequest{ID: ashlar.NewID()}); count.Ended.IsZero(); {
					var err error
					time.Sleep(time.Second)
					count, err = hosts[0].CountStripes(ctx, req)
					must(t, err)
				}
				if read := int(rows.Records.Load()); !count.RowsChecked || count.Stripes != Stripes || count.Lost != 1 || read > rows.Buckets*11/10 {
					t.Errorf("%d hosts read %d records of %d buckets, and find %+v", len(hosts), read, rows.Buckets, count)
				}
			}
		})
	})
}

func TestASplitWithManyBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		Compare(t, Shards*PageBytes, func(t *testing.T, rows *Rows) func() {
			var keys []string
			for n := range 500 {
				keys = append(keys, fmt.Sprintf("%0100d", n))
			}
			large, s := AddBucket(t, Gateway(t, rows), "large", keys...), Gateway(t, rows)
			return func() {
				begun, err := s.Spread(t.Context(), 64*ashlar.KiB)
				must(t, err)
				must(t, s.Relocate(t.Context(), large))
				if list, err := s.Partitions(t.Context(), "large"); err != nil || begun != 1 || len(list.Partitions) != 2 {
					t.Errorf("%d splits begin, and give %+v: %v", begun, list, err)
				}
			}
		})
	})
}
