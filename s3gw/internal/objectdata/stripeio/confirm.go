package stripeio

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Devices can go back to a snapshot between the write of a piece and the commit of its row. The data
// check that follows a restore starts from the rows, so only the writer can notice that loss.

const (
	// ConfirmAfter is less than it takes to stop a daemon, restore its devices and serve again. It
	// applies only while disturbances can go unnoticed.
	ConfirmAfter = 5 * time.Second
	// probesMax is how many reads of one confirmation run at once.
	probesMax = 16
)

// moment is a time with what was known of the cluster then.
type moment struct {
	at    time.Time
	epoch ashlar.Epoch
	// The results of Options.Disturbances.
	disturbances uint64
	complete     bool
}

func (s *Service) Now() moment {
	now := moment{at: time.Now()}
	if m := s.DB.Maps(); m != nil {
		now.epoch = m.Epoch
	}
	if s.Disturbances != nil {
		now.disturbances, now.complete = s.Disturbances()
	}
	return now
}

// rulesOutRestore reports whether no device can have gone back between m and now.
func (m moment) rulesOutRestore(now moment) bool {
	if now.disturbances != m.disturbances {
		return false
	}
	if m.complete && now.complete {
		return true
	}
	// Both clocks count: the monotonic one stops in a suspended machine, and the wall clock can be set back.
	return now.epoch == m.epoch && max(now.at.Sub(m.at), now.at.Round(0).Sub(m.at)) <= ConfirmAfter
}

// CommitConfirmed runs commit, which writes the first row that refers to the extents. Their write
// started at began. It fails as Unavailable if they have become unreadable since.
func (s *Service) CommitConfirmed(ctx context.Context, b *catalog.Bucket, key string, extents []ashlar.Extent, began moment, commit func(metadb.Options) error) error {
	if len(extents) == 0 {
		return commit(metadb.Options{})
	}
	type evidence struct {
		moment
		from time.Time // when the write or the probe began
	}
	var confirmed atomic.Pointer[evidence]
	confirmed.Store(&evidence{began, began.at})
	confirm := func(ctx context.Context, restarted time.Time) error {
		now := s.Now()
		if last := confirmed.Load(); (restarted.IsZero() || last.from.After(restarted)) && last.rulesOutRestore(now) {
			return nil
		}
		if err := s.probe(ctx, b.ID, key, extents); err != nil {
			// Not wrapped: a piece that is not found must not become a 404.
			return ashlar.E("store: commit", "", ashlar.Unavailable, fmt.Errorf("the data that was just stored cannot be read; repeat the request: %v", err))
		}
		probed := evidence{now, now.at}
		probed.at = time.Now()
		confirmed.Store(&probed)
		return nil
	}
	if err := confirm(ctx, time.Time{}); err != nil { // here it does not count against the commit's deadline
		return err
	}
	if err := commit(metadb.Options{Confirm: []metadb.Confirmation{confirm}}); err != nil {
		return err
	}
	if err := confirm(ctx, time.Time{}); err != nil { // the last attempt itself may have spanned a restore
		return &metadb.UnknownError{Err: err}
	}
	return nil
}

// probe reads one byte of each data piece. That succeeds exactly if every stripe is readable: a read
// finds pieces that have moved, and reconstructs those of offline disks. Gateways have no permission
// to query a disk's index.
//
// It follows the order of the writes. A device that goes back meanwhile loses its newest pieces,
// which are read last. No stripe is left out: any disk may hold one of its pieces as a handoff disk.
func (s *Service) probe(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(probesMax)
	for _, x := range extents {
		for stripe := range x.Stripes(bucket, key, 0, x.Bytes) {
			for _, off := range client.ProbeOffsets(stripe) {
				group.Go(func() error { return s.readByte(ctx, bucket, key, x, off) })
			}
		}
	}
	return group.Wait()
}

func (s *Service) readByte(ctx context.Context, bucket ashlar.BucketID, key string, x ashlar.Extent, off uint64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r, err := s.Read(ctx, bucket, key, []ashlar.Extent{x}, off, 1)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.ReadFull(r, make([]byte, 1))
	return err
}

// Written is extents that are stored, and that no row refers to yet.
type Written struct {
	Extents []ashlar.Extent
	At      time.Time // when the write ended, by the wall clock
	Began   moment    // before the first piece was stored
}

// commitWithin is how long after a body was stored a row may begin to refer to
// it. The search for orphans relies on it (daemon/orphan): a process that slept
// longer must not commit what may have been freed.
const commitWithin = time.Hour

// Fresh fails once the extents are too old for a row to begin to refer to them.
func (r *Written) Fresh() error {
	if age := time.Now().Round(0).Sub(r.At); age > commitWithin {
		return ashlar.E("store: commit", "", ashlar.Unavailable, fmt.Errorf("the body was stored %v ago: too long to refer to it", age))
	}
	return nil
}
