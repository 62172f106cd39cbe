package journaling

// The comparison at a start sees only the disks that are there. So each host also lists every disk of
// its own that comes into service, and compares the journal on it with the lineage of each shard. If it
// finds another history, it commits the row that stops the shard. It does the same for a replica that was
// replaced, before it erases that.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
	"ashlar/internal/parallel"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// A shard serves a moment before its leader has added to the lineage, so what was found is compared
// a second time after inspectAgain.
const inspectAgain = callMax

var inspectBackoff = ashlar.Backoff{Min: 250 * time.Millisecond, Max: time.Minute}

// onlinePeriod identifies a period in which a disk is online without a break. Here a disk is online if it
// serves reads, even if it has failed or is marked out: its journal is evidence all the same.
type onlinePeriod struct {
	disk, host int64
	doubt      ashlar.Epoch
}

// onlinePeriodOf returns the current period of a disk, or false if it is offline.
func onlinePeriodOf(m *topology.Map, n topology.DiskNum) (onlinePeriod, bool) {
	if !m.Readable(n) {
		return onlinePeriod{}, false
	}
	d := &m.Disks[n]
	return onlinePeriod{d.Since.UnixNano(), m.Host(d.Host).Since.UnixNano(), d.Doubt}, true
}

// onlinePeriods returns the current periods of a host's online disks.
func onlinePeriods(m *topology.Map, host ashlar.HostID) map[ashlar.DiskID]onlinePeriod {
	all := map[ashlar.DiskID]onlinePeriod{}
	for n := range m.Disks {
		if m.Disks[n].Host != host {
			continue
		}
		if now, online := onlinePeriodOf(m, topology.DiskNum(n)); online {
			all[m.Disks[n].ID] = now
		}
	}
	return all
}

// Comparing reports whether a disk of this host has yet to be compared with the shards since it came into
// service. Disks are all that the host has: one that the map lacks is about to come into service.
func (w *Writer) Comparing(disks []ashlar.DiskID) bool {
	m := w.cfg.Maps()
	online := onlinePeriods(m, w.cfg.Self)
	for _, disk := range disks {
		now, isOnline := online[disk]
		if !isOnline {
			if d, _ := m.DiskByID(disk); d == nil {
				return true
			}
			continue
		}
		stored, _ := w.compared.Load(disk)
		then, compared := stored.(onlinePeriod)
		if now.doubt == 0 { // clearing Disk.Doubt cannot reveal a forgotten journal
			then.doubt = 0
		}
		if !compared || then != now {
			return true
		}
	}
	return false
}

// ComparingFailure says why the comparison of this host's disks and replaced replicas has stalled, or returns "".
func (w *Writer) ComparingFailure() string {
	if watch := w.inspecting.Load(); watch != nil {
		return watch.Why()
	}
	return ""
}

// Listed reports whether the journal on a disk of this host has been noted since the disk came into service.
// Until then its pieces must stay: the disks that they would move to are not listed again.
func (w *Writer) Listed(disk ashlar.DiskID) bool {
	m := w.cfg.Maps()
	d, n := m.DiskByID(disk)
	if d == nil {
		return false
	}
	now, online := onlinePeriodOf(m, n)
	listed, _ := w.inspected.Load(disk)
	return online && listed == now
}

// inspection is the state of a host's search. Only its goroutine changes it, except in note.
type inspection struct {
	cfg        *Config
	listed     *sync.Map
	keepBefore *atomic.Pointer[time.Time]
	// found has the traces of the shards that are yet to be compared.
	found  map[ashlar.ShardID]*traces
	noting sync.Mutex // guards found while the disks are read in parallel
	// retired has the time of the first comparison of each replica that was replaced.
	retired map[ashlar.ReplicaID]time.Time
	watch   stall.Watch
}

// traces is what the disks of this host have of one shard's journal.
type traces struct {
	indexes  map[uint64]uint64 // how far each session is in the log; 0 if that is not known
	compared time.Time         // when they were first compared; zero if not since the last piece was noted
	agree    bool              // the last comparison has found them in the shard's history
}

// lastPieces has one disk's last piece of each session, among those that begin with a header.
type lastPieces map[shardSession]listedCopy

type shardSession struct {
	shard   ashlar.ShardID
	session uint64
}

// inspect runs until ctx ends.
func (w *Writer) inspect(ctx context.Context) {
	in := &inspection{cfg: &w.cfg, listed: &w.inspected, keepBefore: &w.keepBefore, found: map[ashlar.ShardID]*traces{}}
	in.retired = map[ashlar.ReplicaID]time.Time{}
	w.inspecting.Store(&in.watch)
	for failures := 0; ; {
		in.watch.Step()
		mapChanged := w.cfg.MapChanged()
		var again <-chan time.Time
		if m := w.cfg.Maps(); m.Formed() {
			w.forgetOffline(m)
			// Each step runs even if another has failed: one bad disk must not hide what the others show.
			listErr := in.list(ctx, m)
			disksErr := in.compareAll(ctx)
			replicasErr := in.compareRetired(ctx)
			if in.comparedOnce(m) {
				for disk, period := range w.inspected.Range {
					w.compared.Store(disk, period)
				}
			} else {
				w.compared.Clear() // an added shard can make traces due, although no disk has returned
			}
			err := errors.Join(listErr, disksErr, replicasErr)
			pending := len(in.due(m))+len(in.retired) > 0
			if err == nil && !pending {
				err = in.publish(ctx, m)
			}
			in.noteAttempt(cmp.Or(listErr, disksErr, replicasErr, err), pending)
			if err != nil {
				w.cfg.Log.Debug("journal: a disk has not been compared with the shards yet", "error", err)
				again = time.After(ashlar.PollPause(ctx, inspectBackoff.Pause(failures)))
				failures++
			} else {
				failures = 0
				if pending {
					again = time.After(inspectAgain)
				}
			}
		}
		in.watch.Rest()
		select {
		case <-mapChanged:
		case <-w.cfg.Replicas().Retirements():
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// noteAttempt records the result of an attempt. Pending says that a second comparison has yet to follow.
func (in *inspection) noteAttempt(err error, pending bool) {
	if errors.Is(err, errNotKept) { // the placement leader may postpone that on purpose
		err = nil
	}
	if err != nil || !pending {
		in.watch.Ended(err)
	}
}

// forgetOffline ends the periods of the disks that are offline. A failed disk keeps its Since when it serves
// reads again, so the map alone does not tell its next period from the last.
func (w *Writer) forgetOffline(m *topology.Map) {
	online := onlinePeriods(m, w.cfg.Self)
	for disk := range w.inspected.Range {
		if _, isOnline := online[disk.(ashlar.DiskID)]; !isOnline {
			w.inspected.Delete(disk)
			w.compared.Delete(disk)
		}
	}
}

// list notes the journal on those disks of the host that have come into service.
func (in *inspection) list(ctx context.Context, m *topology.Map) error {
	due := onlinePeriods(m, in.cfg.Self)
	maps.DeleteFunc(due, func(disk ashlar.DiskID, now onlinePeriod) bool {
		before, _ := in.listed.Load(disk)
		return before == now
	})
	ctx = ashlar.WithIOClass(ctx, ashlar.IORepair)
	var seen sync.Map
	last := map[ashlar.DiskID]lastPieces{}
	for disk := range due {
		last[disk] = lastPieces{}
	}
	var failure error
	fail := func(disk ashlar.DiskID, err error) {
		delete(due, disk) // so it is not recorded as listed below
		d, _ := m.DiskByID(disk)
		failure = fmt.Errorf("disk %s"+health.CheckDiskUnreadable+"%w", d.Name, err)
	}
	for from := (&ashlar.StripeID{}); from != nil && len(due) > 0; {
		in.watch.Step()
		lists, err := peer.Call(ctx, in.cfg.Counters, in.cfg.Self, time.Minute, wire.Counter.ListPieces, wire.ListRequest{From: *from, Max: surveyPage})
		if err != nil {
			return fmt.Errorf("the disks cannot be listed: %w", err)
		}
		disks := slices.Collect(maps.Keys(due))
		errs := make([]error, len(disks))
		parallel.Each(len(disks), slices.All(disks), func(n int, disk ashlar.DiskID) {
			if i := slices.IndexFunc(lists, func(l wire.DiskList) bool { return l.Disk == disk }); i < 0 {
				errs[n] = errors.New("it is not open")
			} else {
				errs[n] = in.describe(ctx, m, lists[i], &seen, last[disk])
			}
		})
		for n, err := range errs {
			if err != nil {
				fail(disks[n], err)
			}
		}
		from = nextPage(lists)
	}
	// Read the log indexes before the disks count as listed. After that, the mover may remove the pieces.
	// What a disk has shown before it failed counts too.
	for disk, pieces := range last {
		if err := in.readIndexes(ctx, m, pieces); err != nil {
			fail(disk, err)
		}
	}
	for disk, now := range due {
		in.listed.Store(disk, now)
	}
	return failure
}

// describe notes the journal's pieces on one page. Seen has the stripes that need no second look.
func (in *inspection) describe(ctx context.Context, m *topology.Map, list wire.DiskList, seen *sync.Map, last lastPieces) error {
	disk, _ := m.DiskByID(list.Disk)
	pieces := slices.DeleteFunc(slices.Clone(list.Pieces), func(p wire.ListedPiece) bool { return !p.Stripe.IsJournal() })
	// In the same order, the disks would read their copies of a stripe at the same time, instead of sharing the work.
	rand.Shuffle(len(pieces), func(i, j int) { pieces[i], pieces[j] = pieces[j], pieces[i] })
	for _, p := range pieces {
		if _, ok := seen.Load(p.Stripe); ok {
			continue
		}
		in.watch.Step()
		at := wire.PieceRange{PieceID: p.PieceID, Disk: list.Disk, Epoch: m.Epoch}
		told, err := peer.Call(ctx, in.cfg.Dial, in.cfg.Self, callMax, wire.Pieces.DescribePiece, at)
		if gone(err) {
			continue
		} else if err != nil {
			return err
		}
		hasHeader := p.Code.K == 1 || p.Index == 0
		if hasHeader && !disk.LastResort { // a dying disk may never show the header
			seen.Store(p.Stripe, true)
		}
		stream, ok := journal.ParseKey(told.Owner.Key)
		if !ok {
			continue
		}
		of, reached := shardSession{stream.Shard, stream.Session}, positionOf(stream, told.Owner)
		in.note(of, 0)
		if hasHeader && stream.Kind != journal.Map && last[of].before(reached) {
			last[of] = listedCopy{reached, holder{PieceID: p.PieceID, At: topology.Seat{Host: in.cfg.Self, Disk: list.Disk}}}
		}
	}
	return nil
}

// readIndexes notes the log indexes of a disk's last pieces.
func (in *inspection) readIndexes(ctx context.Context, m *topology.Map, last lastPieces) error {
	for of, piece := range last {
		in.watch.Step()
		index, err := in.index(ctx, m, piece)
		if err != nil {
			return err
		}
		in.note(of, index)
	}
	return nil
}

// note adds a session's log index to the traces of its shard, which are then due for a comparison.
func (in *inspection) note(of shardSession, index uint64) {
	in.noting.Lock()
	defer in.noting.Unlock()
	t := in.found[of.shard]
	if t == nil {
		t = &traces{indexes: map[uint64]uint64{}}
		in.found[of.shard] = t
	}
	t.compared, t.agree = time.Time{}, false
	t.indexes[of.session] = max(t.indexes[of.session], index)
}

// comparedOnce reports whether all that is due has passed its last comparison. The status does not wait for the
// second, which would prolong every start. But traces that have stopped a shard can stop it again after its recovery.
func (in *inspection) comparedOnce(m *topology.Map) bool {
	return !slices.ContainsFunc(in.due(m), func(shard ashlar.ShardID) bool { return !in.found[shard].agree })
}

func gone(err error) bool { return ashlar.Is(err, ashlar.NotFound) || ashlar.Is(err, ashlar.Corrupt) }

// due returns the shards that are yet to be compared. The traces of one that the map lacks are kept until a
// shard gets its number.
func (in *inspection) due(m *topology.Map) []ashlar.ShardID {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(in.found)), func(shard ashlar.ShardID) bool { return int(shard) >= len(m.Shards) })
}

// compareAll compares the shards that are due, and forgets those that are done.
func (in *inspection) compareAll(ctx context.Context) (failure error) {
	for _, shard := range in.due(in.cfg.Maps()) {
		t := in.found[shard]
		if !t.compared.IsZero() && time.Since(t.compared) < inspectAgain {
			continue
		}
		in.watch.Step()
		switch err := in.compare(ctx, shard, t); {
		case err != nil:
			failure = fmt.Errorf(health.CheckShard+"%d cannot be compared: %w", shard, err)
		case t.compared.IsZero():
			t.compared = time.Now()
		default:
			delete(in.found, shard)
		}
	}
	return failure
}

// compareRetired erases the replaced replicas that have nothing which their shard lacks. Each must pass
// two comparisons, inspectAgain apart. One without a session cannot be compared. It is kept permanently unless
// its own log shows that it is not needed, and then while a recovery keeps the pieces without a row.
func (in *inspection) compareRetired(ctx context.Context) (failure error) {
	before := in.retired
	in.retired = map[ashlar.ReplicaID]time.Time{}
	var permanent []replica.Retired
	for _, v := range in.cfg.Replicas().Retired() {
		if v.Mark.Session == 0 && !v.Spare {
			permanent = append(permanent, v)
			continue
		}
		if v.Mark.Session == 0 && in.cfg.Maps().Restore.Created.Equal(topology.KeepAll) {
			continue
		}
		first, again := before[v.ID]
		if again && time.Since(first) < inspectAgain {
			in.retired[v.ID] = first
			continue
		}
		in.watch.Step()
		err := in.compareReplica(ctx, v)
		if err != nil {
			err = fmt.Errorf(health.CheckShard+"%d cannot be compared with its replaced replica: %w", v.Shard, err)
		} else if again {
			err = in.cfg.Replicas().Erase(v.ID)
		} else {
			in.retired[v.ID] = time.Now()
		}
		failure = cmp.Or(err, failure)
	}
	return cmp.Or(failure, in.keepPieces(ctx, permanent))
}

// compareReplica stops the shard, and fails, if the replica is of another history. It also fails while the
// shard does not serve, because a recovery may need the replica.
func (in *inspection) compareReplica(ctx context.Context, v replica.Retired) error {
	ctx, cancel := context.WithTimeout(ctx, compareCall)
	defer cancel()
	if v.Mark.Session == 0 { // no lineage reaches back to before the first session
		_, err := lastSession(ctx, in.cfg.Store.Get, v.Shard)
		return err
	}
	lineage, last, err := in.lineage(ctx, in.cfg.Maps(), v.Shard)
	_, forked := lineage.Open().Fork(v.Mark)
	if at, _ := lineage.Outnumbered(v.Lineage); forked || at >= 0 {
		return errors.Join(errForked, in.stop(ctx, v.Shard, last, "a replica that was replaced"))
	}
	return err
}

// compare stops the shard if the traces are of another history.
func (in *inspection) compare(ctx context.Context, shard ashlar.ShardID, t *traces) error {
	ctx, cancel := context.WithTimeout(ctx, compareCall)
	defer cancel()
	t.agree = false
	lineage, last, err := in.lineage(ctx, in.cfg.Maps(), shard)
	if err != nil {
		return err
	}
	lineage = lineage.Open()
	for session, index := range t.indexes {
		if _, forked := lineage.Fork(journal.Mark{Session: session, Index: index}); forked || session > last.id {
			return in.stop(ctx, shard, last, "a disk")
		}
	}
	t.agree = true
	return nil
}

// lineage returns the handovers of a shard, and its newest session.
func (in *inspection) lineage(ctx context.Context, m *topology.Map, shard ashlar.ShardID) (journal.Lineage, claimed, error) {
	// The session is read first, so that the lineage is no older.
	last, err := lastSession(ctx, in.cfg.Store.Get, shard)
	if err != nil {
		return nil, last, err
	}
	h, err := readHead(ctx, in.cfg.Store.Get, m, shard)
	if err != nil {
		return nil, last, err
	}
	if h == nil || int(shard) >= len(m.Shards) || mustContinue(&m.Shards[shard], h) {
		return nil, last, errors.New("the shard is beginning a history")
	}
	row, err := in.cfg.Store.Get(ctx, shard, journal.LineageKey())
	if err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return nil, last, err
	}
	return journal.DecodeLineage(row.Value).Completed(last.id), last, nil
}

// stop commits the row that stops a shard, unless a session has begun since last was read. Part names what
// has the other history, for the log.
func (in *inspection) stop(ctx context.Context, shard ashlar.ShardID, last claimed, part string) error {
	err := in.cfg.Store.Commit(ctx, shard, &meta.Txn{
		ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{last.unchanged}, Puts: []meta.Put{journal.ForkRow()},
	})
	if err == nil {
		in.cfg.Log.Error("journal: "+part+" has changes that the shard lacks, so the shard does not serve; run `ashlar recover`",
			"code", "meta-rolled-back", "shard", shard)
	}
	return err
}

// index returns the log index in the header of a piece's stripe, or 0 if it is gone.
func (in *inspection) index(ctx context.Context, m *topology.Map, piece listedCopy) (uint64, error) {
	b := make([]byte, journal.HeaderBytes)
	err := peer.Get(ctx, in.cfg.Dial, piece.At.Host, callMax, wire.PieceRange{PieceID: piece.PieceID, Disk: piece.At.Disk, Epoch: m.Epoch}, b)
	if gone(err) {
		return 0, nil
	}
	return journal.IndexOf(b), err
}
