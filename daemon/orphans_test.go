package daemon

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/orphan"
	"ashlar/daemon/repair"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var errShardDown = errors.New("the shard has no leader")

// oneRow is metadata in which only write 1 has a row. Some of its calls fail.
type oneRow struct {
	References
	lookupErr, nameErr error
}

func (r oneRow) Refers(_ context.Context, _ ashlar.BucketID, _ string, extents []ashlar.Extent) ([]bool, error) {
	if r.lookupErr != nil {
		return nil, r.lookupErr
	}
	return []bool{extents[0].Write == 1}, nil
}

func (r oneRow) Name(context.Context, ashlar.BucketID) (string, error) { return "photos", r.nameErr }

func (oneRow) Owners(context.Context, map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
	return map[ashlar.WriteID]ashlar.Owner{1: {Key: "k"}}, nil
}

func (r oneRow) VersionExtents(context.Context, ashlar.BucketID, string) ([]ashlar.Extent, error) {
	return nil, r.lookupErr
}

func stripeOfWrite(w ashlar.WriteID) ashlar.StripeID {
	return ashlar.NewStripeID(ashlar.BucketID{}, "k", 0, 0, w)
}

func TestALookupNamesTheObjectOrFails(t *testing.T) {
	owner := ashlar.Owner{Bucket: ashlar.BucketID{1}, Key: "k"}
	for name, c := range map[string]struct {
		rows   oneRow
		write  ashlar.WriteID
		object string
	}{
		"a row":          {oneRow{}, 1, "photos/k"},
		"no bucket name": {oneRow{nameErr: errShardDown}, 1, owner.Bucket.String() + "/k"},
		"no row":         {oneRow{}, 2, ""},
		"no response":    {oneRow{lookupErr: errShardDown}, 1, ""},
	} {
		object, refers, err := (&Host{referee: c.rows}).refers()(t.Context(), stripeOfWrite(c.write), owner)
		if object != c.object || refers != (c.object != "") || err != c.rows.lookupErr {
			t.Errorf("%s: %q, %t, %v", name, object, refers, err)
		}
	}
}

func TestAStripeWithoutARecordWaitsForAWalkThroughTheRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Host{log: slog.New(slog.DiscardHandler)}
		if refers, looked := h.referred(stripeOfWrite(2), time.Time{}); !refers || !looked || h.ownerOf() != nil {
			t.Error("without metadata, a stripe counts as an orphan")
		}
		h.openReferences(Options{References: func(meta.Store) References { return oneRow{} }})
		want := func(when string, write ashlar.WriteID, refers, looked bool) {
			t.Helper()
			owner, r, l := h.ownerOf()(stripeOfWrite(write))
			if r != refers || l != looked || refers != (owner.Key == "k") {
				t.Errorf("%s, repair is told of write %d: %+v, refers %t, looked %t", when, write, owner, r, l)
			}
			if r, l := h.referred(stripeOfWrite(write), time.Time{}); r != refers || l != looked {
				t.Errorf("%s, the orphan search is told of write %d: refers %t, looked %t", when, write, r, l)
			}
		}
		want("at once", ashlar.JournalWrite, false, true)
		want("before the walk", 1, false, false)
		want("before the walk", 2, false, false)
		go h.owners.Run(t.Context())
		synctest.Wait()
		want("after it", 1, true, true)
		want("after it", 2, false, true)
	})
}

func TestRepairReadsTheOwnerOfAPieceBeforeItIsDeleted(t *testing.T) {
	disks, h := memdisks.New(1, []topology.DiskNum{0}), &Host{}
	x := memdisks.Stripe{Code: ashlar.Code{K: 1, M: 1}, Bytes: 64}
	at := wire.PieceRange{Disk: disks.Disks[0].ID, Epoch: 1}
	h.deleting(t.Context(), disks.Stores[0], at) // during the start, there is no queue
	q, err := repair.Open(repair.Config{Dir: "repair", FS: vfs.NewMem(), Maps: func() *topology.Map { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	h.repairs.Store(q)
	q.Add(stripe.Missed{Code: x.Code})
	h.deleting(t.Context(), disks.Stores[0], at)
	if len(disks.Calls(memdisks.Describe)) != 1 {
		t.Errorf("calls: %v", disks.Calls())
	}
}

func TestGarbageOfAnUnknownKeyIsKeptAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		k.referee = oneRow{lookupErr: errShardDown}
		if err := k.mayFree(t.Context(), k.bucket, "key"); err != errShardDown {
			t.Errorf("a key whose versions cannot be read: %v", err)
		}
		if err := k.mayFree(t.Context(), ashlar.BucketID{}, ""); err != nil {
			t.Errorf("before the restore: %v", err)
		}
		k.showRestore(t)
		if err := k.mayFree(t.Context(), ashlar.BucketID{}, ""); !errors.Is(err, errKept) {
			t.Errorf("after it: %v", err)
		}
		if err := k.mayFree(t.Context(), ashlar.JournalBucket(), "key"); err != nil {
			t.Errorf("the journal: %v", err)
		}
	})
}

func TestTheLookupOfAShortKeyEndsWithItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		k.extent.Bytes /= largeKeyLookups
		k.referee = oneVersion{extent: k.extent}
		short, cancel := context.WithTimeout(t.Context(), indexDelay/2)
		defer cancel()
		if err := k.mayFreeTrash(t.Context(), short, k.bucket, "key"); !errors.Is(err, errKept) {
			t.Errorf("got %v", err)
		}
	})
}

// firstIsDamaged has pieces of one key, of which the first has a damaged record.
type firstIsDamaged struct{ client.Host }

func (firstIsDamaged) DescribePiece(_ context.Context, r wire.PieceRange) (wire.Piece, error) {
	if r.Index == 0 {
		return wire.Piece{}, ashlar.E("describe", "", ashlar.Corrupt, nil)
	}
	return wire.Piece{PieceID: r.PieceID, Owner: ashlar.Owner{Key: "k"}}, nil
}

func TestTheOrphanSearchGetsTheOwnerFromAnyIntactRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		k.registry.Direct(1, firstIsDamaged{})
		describe, m := k.searchOrphans().Describe, k.place.Map()
		for index, from := range []uint8{1, 1, 2} {
			if got, err := describe(t.Context(), m.Disks[index].ID, wire.PieceID{Index: uint8(index)}); err != nil || got.Index != from || got.Owner.Key != "k" {
				t.Errorf("piece %d: %+v, %v", index, got, err)
			}
		}
		if _, err := describe(t.Context(), ashlar.DiskID{99}, wire.PieceID{}); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("a disk that the map lacks: %v", err)
		}
		unreachable := func(ashlar.HostID) (wire.Pieces, error) { return nil, errShardDown }
		if _, err := describeOther(t.Context(), m, unreachable, wire.PieceID{}, nil); err != errShardDown {
			t.Errorf("a host that cannot be dialled: %v", err)
		}
	})
}

// countedCommits fails while a test says so.
type countedCommits struct {
	meta.Store
	down atomic.Bool
	done atomic.Int64
}

func (s *countedCommits) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if s.down.Load() {
		return errShardDown
	}
	s.done.Add(1)
	return s.Store.Commit(ctx, shard, txn)
}

func TestTheGarbageReportIsWrittenWheneverItChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, rows, start := newLargeKey(t), &countedCommits{Store: metatest.NewModel()}, time.Now().UTC()
		k.rows = rows
		k.roll = rollcall.New(rollcall.Config{FS: vfs.NewMem(), Maps: k.place.Map, LastDataCheck: func(context.Context) time.Time { return start }})
		k.orphans = orphan.New(orphan.Config{
			Referee:  oneRow{},
			Restored: func() topology.Restore { return topology.Restore{Created: start.Add(-72 * time.Hour), Adopted: start} },
			Describe: func(context.Context, ashlar.DiskID, wire.PieceID) (wire.Piece, error) {
				return wire.Piece{Owner: ashlar.Owner{Key: "k"}}, nil
			},
		})
		go k.roll.Run(t.Context())
		time.Sleep(time.Minute + time.Second)
		want := orphan.Report{Version: 1, Host: 1, Started: time.Now().UTC(), At: time.Now().UTC(), LastWalk: start}
		check := func(when string, after time.Duration, commits int64) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got, err := orphan.Reports(t.Context(), rows); err != nil || len(got) != 1 || got[0] != want || rows.done.Load() != commits {
				t.Errorf("%s, after %d commits: %v\n got %+v\nwant %+v", when, rows.done.Load(), err, got, want)
			}
		}
		go k.reportGarbage(t.Context(), &trash.Worker{})
		check("without a change", 3*reportEvery, 1)

		rows.down.Store(true)
		k.lookForOrphans(t.Context(), []rollcall.Held{
			{PieceID: wire.PieceID{Stripe: stripeOfWrite(2)}},
			{PieceID: wire.PieceID{Stripe: stripeOfWrite(3)}, Bytes: 50, Written: start.Add(-48 * time.Hour)},
		})
		check("while the shard is down", reportEvery, 1)
		rows.down.Store(false)
		want.At, want.Looked, want.Candidates, want.Kept, want.KeptBytes = time.Now().Add(reportEvery).UTC(), 2, 1, 1, 50
		check("when it is back", reportEvery, 2)
	})
}
