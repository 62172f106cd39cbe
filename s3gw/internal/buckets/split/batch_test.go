package split

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// copyRig is a copier whose source is slot 0 of shard 0, and whose target is slot 1 of shard 1.
type copyRig struct {
	meta.Store
	*copier
	t    *testing.T
	last *meta.Txn
}

func newCopyRig(t *testing.T) *copyRig {
	r := &copyRig{Store: metatest.NewModel(), t: t}
	r.copier = &copier{
		s:    &Splitter{DB: metadb.New(r, nil, nil, nil), shared: &shared{}},
		from: metadb.PartitionAt(ashlar.BucketID{1}, 0, &row.Partition{Guard: 1, Logged: true}),
		to:   metadb.PartitionAt(ashlar.BucketID{1}, 0, &row.Partition{Shard: 1, Slot: 1, Guard: 3}),
	}
	return r
}

func (r *copyRig) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	r.last = txn
	return r.Store.Commit(ctx, shard, txn)
}

func (r *copyRig) encode(m row.Message) []byte {
	value, err := row.Encode(m)
	if err != nil {
		r.t.Fatal(err)
	}
	return value
}

func (r *copyRig) write(txn *meta.Txn) {
	if err := r.s.DB.Commit(r.t.Context(), 0, txn); err != nil {
		r.t.Fatal(err)
	}
}

// done returns the row of an ended upload, with about that many bytes.
func (r *copyRig) done(n, size int) meta.Put {
	id := row.VersionID{byte(n >> 8), byte(n)}
	return meta.Put{Key: r.from.Done(id), Value: r.encode(&row.Done{Format: row.Format, Object: &row.Object{Acl: make([]byte, size)}})}
}

func (r *copyRig) startFeed(id uint64, changes, size int) {
	r.write(&meta.Txn{Puts: []meta.Put{{Key: r.from.Mark(row.MarkRules), Value: r.encode(
		&row.LifecycleMark{Format: row.FormatOf(&row.LifecycleMark{Feed: &row.Feed{}}), Feed: &row.Feed{Id: id}},
	)}}})
	for range changes {
		txn := &meta.Txn{}
		txn.Append(r.from.Series(row.KindChange, id), r.encode(&row.Change{Format: row.Format, Key: "k", Actor: string(make([]byte, size))}))
		r.write(txn)
	}
}

func (r *copyRig) takeStep(fenced bool) (done bool) {
	done, err := r.step(r.t.Context(), fenced)
	if err != nil {
		r.t.Fatal(err)
	}
	return done
}

func (r *copyRig) catchUp() {
	for !r.takeStep(false) {
	}
}

func (r *copyRig) copied(prefix []byte) int {
	page, err := r.Scan(r.t.Context(), r.to.Shard, metadb.Under(prefix, 0))
	if err != nil {
		r.t.Fatal(err)
	}
	return len(page.Rows)
}

// A step ends with a full batch, and the next one reads about as many rows as will fill its batch.
func TestStepsAdaptToTheSizeOfRows(t *testing.T) {
	for _, c := range []struct{ rows, size, taken, capacityMin, capacityMax int }{
		{rows: 70, size: BatchBytes / 32, taken: 32, capacityMin: 31, capacityMax: 32},
		{rows: 5, size: BatchBytes / 2, taken: 2, capacityMin: 16, capacityMax: 16},
		{rows: copyRows + 1, size: 200, taken: copyRows, capacityMin: 2 * copyRows, capacityMax: 3 * copyRows},
		{rows: copyRows + 1, size: 1, taken: copyRows, capacityMin: batchRows, capacityMax: batchRows},
	} {
		for _, logged := range []bool{false, true} {
			r, name := newCopyRig(t), fmt.Sprintf("%d rows of %d bytes, logged %t", c.rows, c.size, logged)
			r.takeStep(false)
			if logged {
				r.catchUp()
			}
			for n := range c.rows {
				put := r.done(n, c.size)
				txn := &meta.Txn{Puts: []meta.Put{put}}
				if logged {
					txn.Append(r.from.Series(row.KindRedo, 1), r.encode(&row.Redo{Format: row.Format, Puts: []*row.Tag{{Key: put.Key, Value: put.Value}}}))
				}
				r.write(txn)
			}
			done, taken := r.takeStep(false), r.copied(r.to.Header(row.KindDone))
			if done || taken != c.taken || r.capacity() < c.capacityMin || r.capacity() > c.capacityMax {
				t.Errorf("%s: a step takes %d, and the next can take %d", name, taken, r.capacity())
			}
			r.catchUp()
			if r.copied(r.to.Header(row.KindDone)) != c.rows {
				t.Errorf("%s: %d are copied", name, r.copied(r.to.Header(row.KindDone)))
			}
		}
	}
}

func TestBatchIsFullAtEitherLimit(t *testing.T) {
	b := &batch{rows: map[string][]byte{}}
	b.put([]byte("a"), make([]byte, BatchBytes-2))
	if b.full() {
		t.Error("full before its last byte")
	}
	b.delete([]byte("b"))
	if !b.full() {
		t.Error("not full with its last byte")
	}
	for b = (&batch{rows: map[string][]byte{}}); !b.full(); {
		b.delete(fmt.Append(nil, len(b.rows)))
	}
	if len(b.rows) != batchRows {
		t.Errorf("full with %d rows", len(b.rows))
	}
}

// The feed's changes can be larger than the rows, and then they bound what the writers may do.
func TestFeedIsCopiedInBatchesAndFromItsStart(t *testing.T) {
	r := newCopyRig(t)
	r.catchUp()
	r.startFeed(7, 10, BatchBytes/4)
	if done := r.takeStep(false); done || r.capacity() != 4 {
		t.Errorf("after a full batch, a step can take %d", r.capacity())
	}
	r.catchUp()
	if r.capacity() != copyRows || r.copied(r.to.Series(row.KindChange, 7)) != 1+10 {
		t.Errorf("at the end a step can take %d, and the feed has %d rows", r.capacity(), r.copied(r.to.Series(row.KindChange, 7)))
	}
	r.startFeed(8, 3, 1)
	r.catchUp()
	if r.copied(r.to.Series(row.KindChange, 8)) != 1+3 {
		t.Errorf("the next feed has %d rows", r.copied(r.to.Series(row.KindChange, 8)))
	}
}

// A full state directory accepts only transactions that delete something.
func TestEachStepBehindTheFenceDeletesSomething(t *testing.T) {
	r := newCopyRig(t)
	r.catchUp()
	r.startFeed(7, 10, BatchBytes/4)
	for done := false; !done; {
		done = r.takeStep(true)
		if len(r.last.Deletes) == 0 {
			t.Fatal("a step deletes nothing")
		}
	}
}

func TestAGapInTheRedoLogStopsTheCopy(t *testing.T) {
	r := newCopyRig(t)
	r.catchUp()
	r.write(&meta.Txn{Puts: []meta.Put{{Key: meta.SequenceKey(r.from.Series(row.KindRedo, 1), 2), Value: r.encode(&row.Redo{Format: row.Format})}}})
	if _, err := r.step(t.Context(), false); !ashlar.Is(err, ashlar.Corrupt) {
		t.Error(err)
	}
}

// The clocks of gateways differ, so tombstones may be in the periods around the present one.
func TestTombstonesThatMayHoldAreCopied(t *testing.T) {
	r := newCopyRig(t)
	now := r.s.DB.Now()
	r.s.DB.Clock = func() time.Time { return now }
	prefix := func(period int) []byte {
		return append(row.Tombstones(now.Add(time.Duration(period)*row.TombstonePeriod)), r.from.Bucket[:]...)
	}
	for period := -2; period <= 3; period++ {
		r.write(&meta.Txn{Puts: []meta.Put{{Key: prefix(period)}}})
	}
	r.catchUp()
	var got []int
	for period := -2; period <= 3; period++ {
		if r.copied(prefix(period)) > 0 {
			got = append(got, period)
		}
	}
	if !slices.Equal(got, []int{-1, 0, 1, 2}) {
		t.Errorf("those of the periods %v are copied", got)
	}
}
