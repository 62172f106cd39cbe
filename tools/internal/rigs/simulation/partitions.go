package simulation

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// shardsMax keeps a run short.
const shardsMax = 6

// copyRowsMax makes a copy take several steps, and slow the clients after two writes in one.
const copyRowsMax = 7

func (w *world) addShards(c choice) string {
	total := len(w.operator.Map().Shards) + 1 + c.IntN(2)
	if total > shardsMax {
		return ""
	}
	_, err := w.operator.AddShards(w.ctx, total)
	return accepted(fmt.Sprint("to ", total), err)
}

// splitPartition splits or moves up to three partitions at once.
func (w *world) splitPartition(c choice) string {
	ctx, cancel := context.WithTimeout(w.ctx, eventPace)
	defer cancel()
	b, err := w.s3.HeadBucket(ctx, bucket)
	if err != nil {
		return ""
	}
	var begun []string
	for _, number := range c.Perm(int(b.Shards))[:min(1+c.IntN(3), int(b.Shards))] {
		if text, err := w.beginRelocation(ctx, c, bucket, number); !ashlar.Is(err, ashlar.Denied) && !ashlar.Is(err, ashlar.Invalid) {
			begun = append(begun, text)
		}
	}
	if len(begun) == 0 {
		return ""
	}
	r := rand.New(rand.NewPCG(c.Uint64(), 0))
	w.wg.Go(func() { w.completeSplits(r, b.ID, w.countMerge) }) // also after another error: the split may have begun
	w.requests(c.Rand, 4, eventPace)
	return strings.Join(begun, ", ")
}

// completeSplits stops its gateway again and again, so that the phases overlap with other events.
func (w *world) completeSplits(r *rand.Rand, id ashlar.BucketID, committed func(*meta.Txn)) {
	paced := observed(w.splitting(context.WithValue(w.ctx, aimKey{}, w.aimAtRelocation(r)), id), committed)
	for limit := 10 * time.Millisecond; w.ctx.Err() == nil; limit = min(limit+limit/2, time.Minute) {
		ctx, cancel := context.WithTimeout(paced, limit)
		err := w.watch(w.s3.Relocate(ctx, id))
		cancel()
		if err == nil {
			return
		}
		_ = ashlar.Sleep(w.ctx, ashlar.PollPause(paced, time.Duration(r.Int64N(int64(time.Second)))))
	}
}

// splitting returns the context of a process that splits the partitions of a bucket.
func (w *world) splitting(ctx context.Context, id ashlar.BucketID) context.Context {
	return w.contested(ashlar.WithPacer(ctx, w.gatewayPacer), splitJob, func(ctx context.Context) {
		w.asRival(func(s *store.Store, _ *gateway) { _ = w.watch(s.Relocate(ctx, id)) }) // the holder continues
	}, nil)
}

// splitAutomatically runs the gateways' own jobs for a while, with a size limit of a few rows. Their polls have no slower pace.
func (w *world) splitAutomatically(c choice) string {
	ctx, cancel := context.WithTimeout(w.ctx, eventPace)
	defer cancel()
	b, err := w.s3.HeadBucket(ctx, bucket)
	if err != nil {
		return ""
	}
	r, partitionBytes, gateways := rand.New(rand.NewPCG(c.Uint64(), 0)), oneOf[int64](c.Rand, 600, 1000), w.gateways
	w.hurry(2 * eventPace)
	w.wg.Go(func() {
		ctx, cancel := context.WithTimeout(w.ctx, 3*eventPace)
		defer cancel()
		others := map[ashlar.BucketID]bool{}                         // guarded by w.mu
		ctx = context.WithValue(ctx, aimKey{}, func(txn *meta.Txn) { // before the commit, whose outcome may stay unknown
			for _, put := range txn.Puts {
				if put.Key[0] == row.KindRelocation && ashlar.BucketID(put.Key[1:]) != b.ID {
					w.change(func() { others[ashlar.BucketID(put.Key[1:])] = true })
				}
			}
		})
		var jobs sync.WaitGroup
		for _, g := range gateways {
			jobs.Go(func() {
				w.inBackground(func() { g.RunPartitions(observed(w.splitting(ctx, b.ID), w.countBegun), partitionBytes) })
			})
		}
		jobs.Wait()
		w.completeOthers(others)
		w.completeSplits(r, b.ID, w.countMerge)
	})
	w.requests(c.Rand, 6, 2*eventPace)
	return fmt.Sprintf("above %d bytes", partitionBytes)
}

// completeOthers completes the splits that the jobs have begun or advanced in other buckets. A real gateway
// never stops its jobs. A switch that was left behind would keep every later data check from reading its partition.
func (w *world) completeOthers(buckets map[ashlar.BucketID]bool) {
	w.mu.Lock()
	ids := slices.SortedFunc(maps.Keys(buckets), func(a, b ashlar.BucketID) int { return bytes.Compare(a[:], b[:]) })
	w.mu.Unlock()
	for _, id := range ids {
		r := w.fork()
		w.wg.Go(func() { w.completeSplits(r, id, func(*meta.Txn) {}) })
	}
}

// completeRestored completes the splits and merges that a restored backup has brought back, as the job of a real gateway does.
func (w *world) completeRestored(stream []byte) {
	buckets := map[ashlar.BucketID]bool{}
	_, err := backup.Read(bytes.NewReader(stream), backup.Visitor{Unlock: unlockBackup, Rows: func(_ ashlar.ShardID, rows []meta.Row) error {
		for _, r := range rows {
			if r.Key[0] == row.KindRelocation {
				buckets[ashlar.BucketID(r.Key[1:])] = true
			}
		}
		return nil
	}})
	if err != nil {
		w.fail(Disaster, "the restored backup cannot be read: %v", err)
	}
	w.completeOthers(buckets)
}

// WithAutomaticSplits returns the scenario in which only the gateways split partitions: those of more than about two rows.
func (s Scenario) WithAutomaticSplits() Scenario {
	s.AutomaticSplits, s.Shape.Objects = true, max(s.Shape.Objects, 16)
	s.Events = slices.DeleteFunc(slices.Clone(s.Events), func(e Event) bool { return e.Kind == "split-partition" || e.At == splitStep })
	return s
}

// startSplitters runs the gateways' own jobs until the run ends.
func (w *world) startSplitters() {
	const partitionBytes = 400
	w.splitters = true
	w.change(func() { w.result.Counts.Events["split-partition"]++ }) // for bucketAwaitsJournal
	for _, g := range w.gateways {
		w.wg.Go(func() { g.RunPartitions(ashlar.WithPacer(w.ctx, w.gatewayPacer), partitionBytes) })
	}
}

// awaitSplitters waits for a moment at which no change of theirs has only some of its copies in the journal. A recovery
// without those disks cannot see that change, and the shard is right to stop when they return.
func (w *world) awaitSplitters() {
	for end := time.Now().Add(journalLagMax); w.splitters && w.weakestStripe() != nil && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
}

// countSplits sets Result.Splits. It stays 0 if the run has lost the bucket.
func (w *world) countSplits() {
	list, err := w.s3.Partitions(w.ctx, bucket)
	if err != nil {
		return
	}
	for _, p := range list.Partitions {
		if p.From != "" {
			w.change(func() { w.result.Splits++ })
		}
	}
}

// countBegun counts a transaction that creates the row of a split.
func (w *world) countBegun(txn *meta.Txn) {
	if relocationIn(txn).GetSuccessor() != nil {
		w.countMerge(txn)
	} else if slices.ContainsFunc(txn.Conds, func(c meta.Cond) bool { return c.Kind == meta.CondAbsent && c.Key[0] == row.KindRelocation }) {
		w.reached(pathAutomaticSplit)
	}
}

func (w *world) beginRelocation(ctx context.Context, c choice, name string, number int) (string, error) {
	switch text := fmt.Sprint("partition ", number); c.IntN(4) {
	case 0:
		to := ashlar.ShardID(c.IntN(len(w.operator.Map().Shards)))
		return fmt.Sprint(text, " moves to shard ", to), w.s3.MovePartition(ctx, name, number, to)
	case 1:
		return text + " splits", w.s3.SplitPartition(ctx, name, number)
	default:
		return text + " splits by range", w.s3.SplitPartitionByRange(ctx, name, number)
	}
}

// aimed calls the function that a context has under aimKey before each commit, and then its stepper.
type aimed struct{ *client.Meta }

type aimKey struct{}

func (a aimed) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if before, ok := ctx.Value(aimKey{}).(func(*meta.Txn)); ok {
		before(txn)
	}
	return stepperOf(ctx)(ctx, txn, func(ctx context.Context) error { return a.Meta.Commit(ctx, shard, txn) })
}

// aimAtRelocation has clients write just before the fence of a split or move, before one of
// its other commits, and after it has first asked them to slow down. In half of the splits they
// also change the first rows that it has read, and is about to copy.
func (w *world) aimAtRelocation(from *rand.Rand) func(*meta.Txn) {
	r := rand.New(rand.NewPCG(from.Uint64(), 0))
	countdown, paced, fenced := 1+r.IntN(12), false, map[string]bool{}
	changesRows := r.IntN(2) == 0
	return func(txn *meta.Txn) {
		fence := slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindGuard }) && len(txn.Puts) == 1 &&
			slices.ContainsFunc(txn.Deletes, func(key []byte) bool { return key[0] == row.KindGuard })
		var writers []*rand.Rand
		w.mu.Lock()
		fence = fence && !fenced[string(txn.Puts[0].Key)]
		if fence {
			fenced[string(txn.Puts[0].Key)] = true
		}
		countdown--
		if fence || countdown == 0 {
			for range 3 {
				writers = append(writers, rand.New(rand.NewPCG(r.Uint64(), 0)))
			}
		}
		if !paced && len(txn.Puts) > 0 && txn.Puts[0].Key[0] == row.KindRedo {
			paced, countdown = true, 1
			w.result.Counts.Requests["splits that slowed their writers"]++
		}
		copies := changesRows && len(txn.Puts) > 1 && len(userKeys(txn)) > 1
		changesRows = changesRows && !copies
		w.mu.Unlock()
		if copies {
			w.inBackground(func() { w.alterKeysOf(txn) })
		}
		var wg sync.WaitGroup
		for _, r := range writers {
			wg.Go(func() { w.inBackground(func() { w.writeSomething(r) }) })
		}
		wg.Wait()
	}
}

// writeSomething changes an object or an upload, or adds one.
func (w *world) writeSomething(r *rand.Rand) {
	g := oneOf(r, w.gateways...)
	switch r.IntN(6) {
	case 0:
		w.stepUpload(g, r)
	case 1, 2:
		w.put(r, nil)
	default:
		if o := w.acquire(r.Uint32()); o != nil {
			defer w.release(o)
			w.alter(g, r, o)
		}
	}
}
