package journaling

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// writeEvery is how long changes are gathered that nobody waits for.
	writeEvery = time.Second
	// The head is committed after commitEvery or commitWeight, which bounds what a new leader writes again.
	commitEvery  = 5 * time.Second
	commitWeight = 4 * ashlar.MiB
	// firstWait is how long responses wait for the first checkpoint. A new shard's takes a moment.
	firstWait = 2 * time.Second
	// A session's number has a random part below sessionSpread, for a clock that went back with the rows.
	sessionSpread = 1 << 20
)

// errOutdated ends a session that is outdated. The next one begins at once.
var errOutdated = errors.New("the cluster map calls for a new session")

// errForked ends a session when another history has been found. The next one waits for an operator.
var errForked = errors.New("another history of the shard has been found")

// errAborted ends a session that has violated an invariant. The next one starts from the committed head.
var errAborted = errors.New("an internal error has ended the session: see the log")

// session writes the journal under one number. Only its goroutine touches it: a background job sends a
// function to done, which applies its result there.
//
// Invariants, beside those of its head. They are checked before each commit, which is what permits deleting:
//   - The head's last span is this session's, and ends at next: the head lists exactly what was written.
//   - The changes and extents that count as committed old ones are among the head's old ones.
type session struct {
	w     *Writer
	local meta.Store
	l     *leader
	log   *slog.Logger
	done  chan func()
	jobs  sync.WaitGroup

	began  time.Time
	header journal.Header // what all its stripes have in common
	id     uint64
	fence  meta.Cond // holds until another session begins
	layout layout
	head   head
	next   uint32 // the number of the next stripe of changes

	// successors are the stripes that show that earlier sessions have ended, until they are written.
	successors []span
	// markerDue says that the session has yet to write a restore marker, and sawMarker that the comparison
	// has found one that the head does not know.
	markerDue, sawMarker bool

	// bypasses are the markers that no later record has replaced yet. previous is the session before this one.
	bypasses []bypass
	previous uint64
	// bypassFailed says that the last attempt to write the marker for the next record has failed.
	bypassFailed bool

	revocations revocations

	names   names
	witness witness
	written time.Time // when the rows of the last record were read
	// dirty says that the head has changed since its last commit. The next one is due at commitAt.
	dirty       bool
	commitAt    time.Time
	uncommitted uint64 // the weight of the changes since the last commit

	tasks
}

// run returns when ctx ends, or when the session cannot continue.
func (s *session) run(ctx context.Context) error {
	defer s.jobs.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := s.begin(ctx); err != nil {
		return err
	}
	s.loadRevocations(ctx)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for awaited := true; ; {
		mapChanged := s.w.cfg.MapChanged()
		wake, err := s.step(ctx, awaited)
		if err != nil {
			return err
		}
		changes := s.l.Changes()
		if s.l.Behind(s.head.Index) {
			changes = nil // a write is due anyway, so further changes need not wake the session
			wake.at(s.written.Add(writeEvery))
		}
		timer.Reset(time.Until(wake.Time))
		awaited = false
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-changes:
		case <-s.l.Waiters():
			awaited = true
		case <-mapChanged:
		case <-timer.C:
		case result := <-s.done:
			result()
		}
	}
}

// shard returns the entry of the map. It is zero if a quorum that went back in time lacks the shard.
func (s *session) shard() *topology.Shard {
	if m := s.w.cfg.Maps(); int(s.l.Shard()) < len(m.Shards) {
		return &m.Shards[s.l.Shard()]
	}
	return &topology.Shard{}
}

// alarm is the time of the next step.
type alarm struct{ time.Time }

func (a *alarm) at(t time.Time) {
	if t.Before(a.Time) {
		a.Time = t
	}
}

// due reports whether a time has come. If not, the alarm is set for it.
func (a *alarm) due(t time.Time) bool {
	if !time.Now().Before(t) {
		return true
	}
	a.at(t)
	return false
}

// step does what is due, and returns when the next step is. Awaited says that a response waits for the journal.
func (s *session) step(ctx context.Context, awaited bool) (alarm, error) {
	wake := alarm{time.Now().Add(verifyEvery)}
	if s.l.Forked() {
		return wake, errForked
	}
	// If the shard has gained replicas, responses no longer wait, and the witness would claim too much.
	if s.header.Witnessed && !s.synchronous() {
		s.deleteWitness(ctx)
		if !s.witnessIsGone(ctx) {
			_ = s.writeBypass(ctx) // the next record withdraws the witness too
		}
	}
	s.header.Witnessed = s.synchronous()
	behind := s.l.Behind(s.head.Index)
	if behind {
		s.lagging(time.Now())
	}
	due := s.next == 0 || s.checkpointReady || s.layoutRecord == recordDue || len(s.bypasses) > 0
	if due || behind && (awaited || wake.due(s.written.Add(writeEvery))) {
		if err := s.writeChanges(ctx); err != nil {
			return wake, err
		}
	}
	s.deleteJournaledRevocations(ctx)
	if ashlar.Is(s.mapping.err, ashlar.Full) {
		s.saveCertificates(ctx)
	}
	if len(s.bypasses) > 0 { // only a further record replaces the marker
		wake.at(time.Now())
	}
	// Changes alone recover nothing, so responses also wait for the first checkpoint and map, up to firstWait.
	if s.head.Checkpoint != nil && (s.l.Shard() != 0 || s.head.Map != nil) || wake.due(s.began.Add(firstWait)) {
		s.l.SetDurable(s.head.Index)
	}
	if s.dirty && wake.due(s.commitAt) {
		if err := s.commit(ctx); err != nil {
			return wake, err
		}
		if s.dirty || s.layoutRecord == recordDue {
			wake.at(s.commitAt)
		}
	}
	if !s.outdated() {
		s.startTasks(ctx, &wake)
	} else if !s.checkpoint.busy && !s.mapping.busy && !s.trimming.busy {
		// The head is committed first, so that the next session knows all that this one has written, and can delete it.
		if err := s.commit(ctx); err != nil || !s.dirty {
			return wake, cmp.Or(err, errOutdated)
		}
		wake.at(s.commitAt)
	}
	s.report()
	return wake, nil
}

// outdated reports whether the map has a change that only a new session takes: other erasure codes, or an
// operator's command to continue. That command reaches a running session if only the placement quorum was rolled
// back. Until the head records it, the hosts cannot compare their disks, and the next session skips its comparison.
func (s *session) outdated() bool {
	return layoutOf(s.w.cfg.Maps().Settings) != s.layout || s.overridden(&s.head)
}

// begin compares the rows with the disks, claims a session number, and prepares the head. It writes no
// stripe: the next leader would take one with an unclaimed number for a newer journal.
func (s *session) begin(ctx context.Context) error {
	last, err := lastSession(ctx, s.l.Get, s.l.Shard())
	if err != nil {
		return err
	}
	stored, err := readHeadRow(ctx, s.l.Get, s.w.cfg.Maps(), s.l.Shard())
	old := stored.written()
	if old != nil {
		s.l.ContinuesJournal()
	}
	if ashlar.Is(err, ashlar.Invalid) { // a newer release has written the head: serve, and leave its journal alone
		s.l.SetMode(replica.JournalOff)
		s.serve()
	}
	if err == nil {
		err = s.compare(ctx, stored.upTo(last.id), last.id)
	}
	if err == nil && old != nil {
		if bad := old.check(); bad != nil { // no session could commit it, or trust what it lists as old
			s.log.Error("journal: the stored head is unusable, so a new checkpoint is written", "error", bad)
			old = nil
		}
	}
	if err != nil {
		return err
	}
	if old == nil {
		s.l.update(func() {
			if s.l.since.IsZero() { // an attempt that has failed is lag, so that the status names its cause
				s.l.since = time.Now()
			}
			s.l.status = health.Journal{State: health.JournalStarting}
		})
	}

	// Choose the number. It leaves out those that the comparison searches for a successor of the last session.
	m := s.w.cfg.Maps()
	diverges := old == nil || s.overridden(old) // the session begins a history, or abandons a newer one
	s.id = max(last.id+1+window, uint64(max(time.Now().UnixNano(), 1)))
	if diverges {
		s.id = max(s.id, s.w.survey.found(s.l.Shard()).session+1) // a reader must prefer it to the history that it leaves
	}
	s.id += uint64(ashlar.NewWriteID()) % sessionSpread

	// Extend the lineage. A recovery abandons only its horizon, and accept-rollback all other histories.
	var seen *journal.Horizon
	overridden := s.overridden(stored)
	if overridden {
		if seen, err = s.horizon(); err != nil {
			return err
		}
	}
	abandonsAll := overridden && seen == nil && !s.shard().Blind
	var lineage journal.Lineage
	if old != nil || stored != nil && stored.written() == nil { // the first session may only have claimed its number
		if lineage, err = s.handOver(last.id, abandonsAll); err != nil {
			return err
		}
	} else if !abandonsAll && last.id == 0 && !fromBackup(m, s.l.Shard()) {
		lineage = journal.Lineage{origin(m, s.id)}
	} else if !abandonsAll {
		lineage = s.afterImport(last.id)
	}
	if seen != nil && len(lineage) > 0 {
		lineage = seen.Continue(lineage, s.id)
	}

	// Continue the stored head, and commit the number with the lineage.
	s.head = head{Version: headVersion, Run: m.Restore.Run}
	if old != nil {
		s.head, s.header.Parent, s.header.ParentEnd = *old, old.last().Session, old.last().End
	}
	s.head.Consecutive = true
	if diverges {
		s.head.Root, s.head.Overridden = s.id, s.shard().Overridden
	}
	s.noteRestores(ctx, old == nil, overridden)
	if err := s.claim(ctx, last.unchanged, lineage, diverges); err != nil {
		return err
	}
	if seen != nil { // only now, because the committed lineage has taken its place
		if err := s.l.DropHorizon(); err != nil {
			return err
		}
	}

	s.began, s.layout, s.header.Cluster = time.Now(), layoutOf(m.Settings), m.Cluster
	s.previous = last.id
	// The first record replaces the bypass markers of earlier sessions, so responses must wait before it is read.
	if old == nil || s.l.Mode() == replica.JournalFull {
		s.l.SetMode(replica.JournalOn)
	}
	// The parent needs a stripe that shows its successor. So does each session after it, which has claimed a
	// number but committed no head: old rows can end in any of them.
	for _, h := range lineage {
		if old != nil && !h.Imported && h.From.Session >= s.header.Parent {
			s.successors = append(s.successors, span{Session: h.From.Session + journal.SuccessorOffset, End: 1, Code: s.layout.copies})
		}
	}
	s.head.Changes = slices.Concat(s.head.Changes, s.successors, []span{{Session: s.id, Code: s.layout.copies}})
	s.l.update(func() { s.l.unusable, s.l.claimed = !s.head.usable(), true })
	return nil
}

// horizon returns that of the recovery which has overridden the journal, or nil. One that was interrupted
// before it changed the map has left a horizon too, which must not narrow a later accept-rollback.
func (s *session) horizon() (*journal.Horizon, error) {
	seen, err := s.l.Horizon()
	sh := s.shard()
	if seen == nil || sh.Blind || sh.Survivor != 0 {
		return seen, err
	}
	return nil, s.l.DropHorizon()
}

// commitRows commits to the replica that this session belongs to, and to no other of its shard on this host.
func (s *session) commitRows(ctx context.Context, txn *meta.Txn) error {
	if !s.l.Listed() {
		return &wire.NoReplica{Shard: s.l.Shard()}
	}
	return s.local.Commit(ctx, s.l.Shard(), txn)
}

// handOver returns the lineage with this session added. Accepted abandons all other histories.
func (s *session) handOver(last uint64, accepted bool) (journal.Lineage, error) {
	from, at, err := s.l.ReachMark()
	if s.l.writes() { // the session before had the same leader, so nothing else can have followed it
		from.Index = math.MaxUint64
	}
	from.Session = last
	lineage := append(slices.Clone(s.l.Lineage()), journal.Handover{From: from, Time: at, To: s.id})
	for i := range lineage {
		lineage[i].Accepted = lineage[i].Accepted || accepted
	}
	return lineage, err
}

// fromBackup reports whether the restore of a backup has created the shard.
func fromBackup(m *topology.Map, shard ashlar.ShardID) bool { return uint32(shard) < m.Restore.Shards }

// origin returns the first handover of a shard that has had no session. It makes any earlier session another
// history, such as that of a forgotten shard with the same number. An import has a session row, unless its recovery
// saw no session at all.
func origin(m *topology.Map, first uint64) journal.Handover {
	since := abandonedByRestore(m, first)
	return journal.Handover{From: journal.Mark{Session: since}, Time: time.Unix(0, int64(since)), To: first}
}

// abandonedByRestore returns the highest session number that a new shard ignores, because a backup is meant to be
// older than the journal. The result is below first, the number of the shard's first session.
//
// Without the exact time of the restore, any journal may be that of a forgotten shard. So none is ignored: the shard
// stops, and the operator decides.
func abandonedByRestore(m *topology.Map, first uint64) uint64 {
	restored, exact := m.RestoredAt()
	if !exact || restored.IsZero() {
		return 1 // not 0, which is the session of a follower that lags
	}
	return max(1, min(uint64(restored.UnixNano()), first-1)) // the quorum's clock may be ahead
}

// afterImport completes the lineage that a recovery has left for this session. Any other came with a
// backup, which is meant to be older than the journal.
func (s *session) afterImport(last uint64) journal.Lineage {
	lineage := slices.Clone(s.l.Lineage())
	n := len(lineage) - 1
	if n < 0 || lineage[n].To != 0 || lineage[n].ImportedSession() != last {
		return nil
	}
	lineage[n].To = s.id
	return lineage
}

// claimed is the number of the newest session, 0 if there was none.
type claimed struct {
	id        uint64
	unchanged meta.Cond
}

func lastSession(ctx context.Context, get getter, shard ashlar.ShardID) (claimed, error) {
	key := journal.SessionRow(0).Key
	row, err := get(ctx, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return claimed{unchanged: meta.Cond{Key: key, Kind: meta.CondAbsent}}, nil
	}
	last := claimed{unchanged: meta.Cond{Key: key, Kind: meta.CondVersion, Version: row.Version}}
	if len(row.Value) == 8 {
		last.id = binary.LittleEndian.Uint64(row.Value)
	}
	return last, err
}

// claim commits the number. A new history commits its head too: without one, rows that go back to this
// moment would pass for restored or overridden ones, which are not compared.
func (s *session) claim(ctx context.Context, unchanged meta.Cond, lineage journal.Lineage, diverges bool) error {
	key := unchanged.Key
	claim := journal.SessionRow(s.id)
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{unchanged}, Puts: []meta.Put{claim, lineage.Row()}}
	if diverges {
		value, err := json.Marshal(s.head)
		if err != nil {
			return err
		}
		txn.Puts, txn.Deletes = append(txn.Puts, meta.Put{Key: headKey, Value: value}), [][]byte{journal.ForkRow().Key}
	}
	if err := s.commitRows(ctx, txn); err != nil {
		return err
	}
	if diverges {
		s.l.Overruled()
	}
	row, err := s.local.Get(ctx, s.l.Shard(), key)
	if err == nil && string(row.Value) != string(claim.Value) {
		err = errors.New("another session has begun")
	}
	s.fence = meta.Cond{Key: key, Kind: meta.CondVersion, Version: row.Version}
	return err
}

// writeChanges brings the journal up to date. A checkpoint that is ready starts from the same state.
func (s *session) writeChanges(ctx context.Context) error {
	view, err := s.l.View()
	if err != nil {
		return err
	}
	defer func() {
		if view != nil {
			view.Close()
		}
	}()
	rows, err := s.changes(view)
	if err != nil {
		return err
	}
	// The stripes by which old rows notice this session come before its first record, which lets responses
	// be sent. Otherwise those rows could serve again without a write that was acknowledged.
	if err := s.writeMarkers(ctx); err != nil {
		return err
	}
	if err := s.writeSuccessors(ctx); err != nil {
		return err
	}
	header := s.header
	header.From = s.head.Index
	header.To = view.Index
	header.Time = view.Time
	key := journal.Stream{Shard: s.l.Shard(), Session: s.id}.Key()
	first, weight := s.next == 0, uint64(0)
	names := s.keyOfChanges(ctx)
	err = cut(rows, s.layout.changeBytes, journal.RecordAt(names), header, func(h journal.Header, data []byte) error {
		if s.next == math.MaxUint32 {
			return errors.New("the session has used up its numbers")
		}
		owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: key, Part: s.next}
		h.SealWith(names, owner, data)
		stripe := s.head.last().extent(s.next).Stripe(owner.Bucket, key, 0)
		stripe.Bytes = uint32(len(data))
		s.next++
		weight += uint64(max(len(data), stripeWeight))
		return s.store(ctx, stripe, owner, data)
	})
	if err != nil {
		return err
	}
	s.deleteBypassesBefore(ctx, s.head.last().End)
	s.bypassFailed = false
	s.head.Index, s.head.last().End = view.Index, s.next
	s.head.Weight += weight
	s.uncommitted += weight
	s.written = view.Time
	s.touch(first || s.uncommitted >= commitWeight)
	s.l.SetMode(replica.JournalOn)
	s.writeWitness(ctx)
	if s.layoutRecord == recordDue {
		s.layoutRecord = recordNone
	}
	s.l.update(func() {
		s.l.since, s.l.cause = view.Time, ""
		if s.l.Changed() <= view.Index {
			s.l.since = time.Time{}
		}
	})
	if s.checkpointReady {
		s.startCheckpoint(ctx, view, names)
		view = nil // the checkpoint closes it
	}
	return nil
}

// writeSuccessors lets old copies of the rows find this session by a name that they know.
func (s *session) writeSuccessors(ctx context.Context) error {
	for ; len(s.successors) > 0; s.successors = s.successors[1:] {
		of, data := s.successors[0], make([]byte, journal.HeaderBytes)
		owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.Stream{Shard: s.l.Shard(), Session: of.Session}.Key()}
		journal.Header{Cluster: s.header.Cluster}.Seal(owner, data)
		stripe := of.extent(0).Stripe(owner.Bucket, owner.Key, 0)
		stripe.Bytes = uint32(len(data))
		if err := s.store(ctx, stripe, owner, data); err != nil {
			return err
		}
	}
	return nil
}

// changes returns the rows that the journal lacks. If the Raft log no longer reaches back to the journal's
// end, the session continues no other, and a checkpoint is due.
func (s *session) changes(view *replica.View) (replica.Rows, error) {
	if s.next == 0 && s.header.Parent == 0 {
		s.head.Index = view.Index
	}
	rows, n, err := view.Since(s.head.Index)
	if ashlar.Is(err, ashlar.NotFound) && s.next == 0 {
		s.log.Warn("journal: writing a new checkpoint", "error", err)
		s.head.Index = view.Index
		s.head.Broken = true
		s.header.Parent = 0
		s.header.ParentEnd = 0
		s.l.update(func() { s.l.unusable = true })
		rows, _, err = view.Since(view.Index)
	} else if err == nil && n == 0 && s.head.Checkpoint != nil {
		s.l.SetDurable(view.Index) // no row has changed, so reads need not wait for a write to the disks
	}
	return rows, err
}

// store writes a stripe of changes, however long that takes, unless another history is found.
func (s *session) store(ctx context.Context, stripe ashlar.Stripe, owner ashlar.Owner, data []byte) error {
	var fullSince time.Time
	var retry bypassRetry
	saveRevocations := func() {
		if s.l.Mode() == replica.JournalFull {
			s.saveAccess(ctx)
			s.saveCertificates(ctx)
		}
	}
	for failures := 0; ; failures++ {
		mapChanged := s.w.cfg.MapChanged()
		saveRevocations() // first, because the attempt can take long
		err := s.w.cfg.Stripes.WriteJournal(ctx, stripe, owner, data, s.w.changes)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if s.l.Forked() {
			return errForked
		}
		s.failed(err)
		if allReadOnly(s.w.cfg.Maps()) {
			s.l.SetMode(replica.JournalReadOnly)
		} else if ashlar.Is(err, ashlar.Full) && s.l.Mode() != replica.JournalFull {
			if fullSince.IsZero() {
				fullSince = time.Now()
			}
			// In this mode deletes are acknowledged without the journal.
			if !s.header.Witnessed || s.prepareBypass(ctx, fullSince) {
				s.l.SetMode(replica.JournalFull)
			}
		} else if s.witness.left {
			s.deleteWitness(ctx)
		}
		if s.bypassFailed && s.l.Mode() == replica.JournalFull && retry.begin(s.w.cfg.Maps().Epoch) {
			_ = s.writeBypass(ctx) // deletes continue without it
		}
		saveRevocations()
		s.w.awaitRetry(ctx, s.l, mapChanged, failures)
	}
}

// allReadOnly reports whether no disk accepts writes, although some serve reads.
func allReadOnly(m *topology.Map) (some bool) {
	for n := range m.Disks {
		if m.Live(topology.DiskNum(n)) {
			return false
		}
		some = some || m.Readable(topology.DiskNum(n))
	}
	return some
}

// touch notes that the head has changed.
func (s *session) touch(urgent bool) {
	if urgent {
		s.commitAt = time.Time{}
	} else if !s.dirty {
		s.commitAt = time.Now().Add(commitEvery)
	}
	s.dirty = true
}

// check names the invariant that the session violates.
func (s *session) check() error {
	switch h, last := &s.head, s.head.last(); {
	case last.Session != s.id || last.End != s.next:
		return fmt.Errorf("invariant violated: session %d has written %d stripes, but its head ends with %+v", s.id, s.next, *last)
	case s.oldChanges > len(h.OldChanges) || s.oldExtents > len(h.OldExtents):
		return errors.New("invariant violated: the journal would delete more than its head lists as old")
	}
	return s.head.check()
}

// commit stores the head. It returns an error only if the session must end. After any other failure, the
// head stays dirty, and the commit is repeated later.
func (s *session) commit(ctx context.Context) error {
	if err := s.check(); err != nil {
		s.log.Error("journal: the session ends without a commit", "error", err)
		return errAborted
	}
	value, err := json.Marshal(s.head)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, writeEvery)
	defer cancel()
	err = s.commitRows(ctx, &meta.Txn{
		ID: ashlar.RequestID(ashlar.NewID()), Conds: []meta.Cond{s.fence},
		Puts: []meta.Put{{Key: headKey, Value: value}, replica.JournaledRow(s.head.Index)},
	})
	if _, fenced := errors.AsType[*meta.ConditionError](err); fenced {
		return err
	}
	s.commitAt = time.Now().Add(writeEvery)
	if err == nil {
		s.dirty, s.uncommitted = false, 0
		s.oldChanges, s.oldExtents = len(s.head.OldChanges), len(s.head.OldExtents) // from now on they may be deleted
		if s.layoutRecord == recordAfterCommit {
			s.layoutRecord, s.commitAt = recordDue, time.Time{}
		}
	}
	return nil
}

// lagging notes that the journal lacks a change.
func (s *session) lagging(now time.Time) {
	s.l.update(func() {
		if s.l.since.IsZero() {
			s.l.since = now
		}
	})
}

// failed reports why changes are not written. It logs once for each outage.
func (s *session) failed(err error) {
	s.lagging(time.Now())
	var first bool
	s.l.update(func() {
		first = s.l.cause == ""
		s.l.cause = err.Error()
	})
	if first && s.next > 0 {
		s.log.Warn("journal: changes are not written, will retry", "error", err)
	}
}

// report publishes the session's state, for the heartbeat and for the trash.
func (s *session) report() {
	st := health.Journal{State: health.JournalStarting, Overridden: s.head.Overridden}
	if s.head.usable() && (s.l.Shard() != 0 || s.head.Map != nil) {
		st.State = health.JournalUnconfirmed
		if s.verified.confirmed && s.verified.boots == s.seenBoots {
			st.State = health.JournalComplete
		}
	}
	for _, c := range []*task{&s.mapping, &s.checkpoint} {
		if c.pause() > health.JournalLagMax {
			st.Error = c.err.Error()
		}
	}
	s.l.update(func() {
		s.l.status, s.l.unusable, s.l.savedMap = st, !s.head.usable(), s.head.savedMap()
		s.l.noSpace = s.l.unusable && ashlar.Is(s.checkpoint.err, ashlar.Full)
		if !s.l.noSpace {
			s.l.blocked = time.Time{}
		}
	})
}
