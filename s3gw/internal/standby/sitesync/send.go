package sitesync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	// pollEvery is how often an idle lane is read, and busyEvery a busy one.
	pollEvery, busyEvery = time.Second, 50 * time.Millisecond
	// inlineBytesMax bounds content that travels with its version. Up to stagersMax larger versions are
	// staged at once.
	inlineBytesMax, stagersMax = 8 << 20, 8
	// pendingMax bounds what a lane remembers of entries that it could not deliver.
	pendingMax = 100_000
)

var retry = ashlar.Backoff{Min: 500 * time.Millisecond, Max: 30 * time.Second}

// sender is a primary's work, from one rebase to the next.
type sender struct {
	*Service
	term   term
	rebase int64

	lanes   []*lane
	running sync.WaitGroup
	// These are semaphores: for staging, for the small versions that wait, and for those of them that
	// compete with staged content for the link.
	stagers, queued, turns chan struct{}

	// tokenMu orders the changes of the token. confirmed is the id that the standby has.
	tokenMu   turnstile
	confirmed string

	sessionMu turnstile
	session   uint64 // the newest
	usable    bool   // false: the next batch opens another
}

// turnstile is a mutex that is held across calls. Unlike sync.Mutex, it lets virtual time pass.
type turnstile chan struct{}

func (t turnstile) Lock()   { t <- struct{}{} }
func (t turnstile) Unlock() { <-t }

// entry is an entry of the log that is being sent.
type entry struct {
	writegate.Entry
	shard ashlar.ShardID
	// version is the state that was sent, in the lane of objects.
	version *sitestore.VersionState
	// err or lacks, if set, keeps the entry in the log.
	err      error
	lacks    []int
	shipment *shipment // of what it lacks
}

func (e *entry) name() string { return fmt.Sprintf("%d %s", e.shard, e.Stored.Key) }

func (e *entry) arrived() bool { return e.err == nil && e.lacks == nil }

// unsure reports whether the standby may still apply the state that it has rejected.
func (e *entry) unsure() bool {
	r, ok := errors.AsType[*rejection](e.err)
	return ok && r.Unsure
}

func arrivedOf(batch []*entry) []*entry {
	return slices.DeleteFunc(slices.Clone(batch), func(e *entry) bool { return !e.arrived() })
}

func (s *sender) run(ctx context.Context) {
	s.queued = make(chan struct{}, queuedMax)
	s.turns = make(chan struct{}, s.routeOf(s.seen.Load()).RequestsMax())
	s.stagers, s.tokenMu, s.sessionMu = make(chan struct{}, stagersMax), make(turnstile, 1), make(turnstile, 1)
	for _, name := range []writegate.Lane{writegate.Identities, writegate.Buckets, writegate.Objects} {
		s.lanes = append(s.lanes, newLane(name))
	}
	for _, l := range s.lanes {
		if l.Lane == writegate.Objects {
			s.running.Go(func() { s.watchBacklog(ctx, l) })
		}
		s.running.Go(func() {
			for pause := time.Duration(0); ashlar.SleepUnless(ctx, pause, l.woken) == nil; {
				delivered, err := s.pass(ctx, l)
				l.fail(err)
				pause = pollEvery
				if delivered && err == nil {
					pause = busyEvery
				}
			}
		})
	}
	scanning := &lane{}
	s.running.Go(func() {
		for err := s.scan(ctx); err != nil && ashlar.Sleep(ctx, tickEvery) == nil; err = s.scan(ctx) {
			scanning.fail(err)
		}
		scanning.fail(nil)
	})
	for ashlar.Sleep(ctx, tickEvery) == nil {
		s.report(ctx, scanning)
	}
	s.running.Wait()
}

// own applies change, if it is not nil, and returns the state. It fails if the site has changed its role or term, or
// has begun another rebase, since the sender started.
func (s *sender) own(ctx context.Context, change func(*state) error) (*state, error) {
	return s.update(ctx, func(st *state) error {
		if st.Role != primary || st.Term != s.term || st.Rebase != s.rebase {
			return errOtherTerm
		}
		if change == nil {
			return nil
		}
		return change(st)
	})
}

// report tells the standby up to when it is complete.
func (s *sender) report(ctx context.Context, scanning *lane) {
	req := request{Current: true, Complete: s.now()}
	_, _, problem := scanning.progress()
	for _, l := range s.lanes {
		complete, reached, cause := l.progress()
		if complete.Before(req.Complete) {
			req.Complete = complete
		}
		req.Current = req.Current && (l.Lane == writegate.Objects || reached)
		problem = cmp.Or(problem, cause)
	}
	req.Problem = textOf(problem)
	s.tokenMu.Lock()
	defer s.tokenMu.Unlock()
	if err := s.tellLocked(ctx, &req); err != nil {
		s.noteWork(ctx, err)
	}
}

// tellLocked sends the token with a report, which may be nil, and stores what the standby has then confirmed.
func (s *sender) tellLocked(ctx context.Context, report *request) error {
	st, err := s.own(ctx, nil)
	if err != nil {
		return err
	}
	req := request{Problem: st.SendProblem}
	if report != nil {
		req = *report
	}
	req.Rebase, req.KeepDeleted = st.Rebase, st.KeepDeleted
	req.Backlog = st.Backlog
	if _, err := s.ask(ctx, st, opProgress, req); err != nil {
		return err
	}
	_, err = s.own(ctx, func(now *state) error {
		if now.Token.ID != st.Token.ID {
			return errOtherTerm
		}
		now.Token.Previous, now.SendProblem = "", req.Problem
		now.reach(req.Complete)
		return nil
	})
	if err == nil {
		s.confirmed = st.Token.ID
	}
	return err
}

var errUnconfirmed = errors.New("the token has changed")

// advance gives both sites a new token.
func (s *sender) advance(ctx context.Context) error {
	s.tokenMu.Lock()
	defer s.tokenMu.Unlock()
	next := func(st *state) error {
		if st.Token.ID != s.confirmed {
			return errUnconfirmed
		}
		st.Token = token{Number: st.Token.Number + 1, ID: newID(), Previous: st.Token.ID}
		return nil
	}
	_, err := s.own(ctx, next)
	if err == errUnconfirmed {
		if err = s.tellLocked(ctx, nil); err == nil {
			_, err = s.own(ctx, next)
		}
	}
	if err != nil {
		return err
	}
	return s.tellLocked(ctx, nil)
}

// open returns the session. Only states that are read afterwards may be sent in it.
func (s *sender) open(ctx context.Context, st *state) (uint64, error) {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	if !s.usable {
		s.session = 0
		rep, err := s.ask(ctx, st, opOpen, request{})
		if err != nil {
			return 0, err
		}
		s.session, s.usable = rep.Session, true
	}
	return s.session, nil
}

// isNewest reports whether content may still be sent in a session.
func (s *sender) isNewest(session uint64) bool {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	return s.session == session
}

func (s *sender) hasEnded(session uint64) bool {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	return s.session != session || !s.usable
}

// abandon ends a session, and postpones the content that still waits to be sent in it.
func (s *sender) abandon(session uint64) {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	if s.session == session {
		s.session, s.usable = 0, false
	}
}

// end keeps further batches out of a session.
func (s *sender) end(session uint64) {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	if s.session == session {
		s.usable = false
	}
}

// entries calls fn for a range of rows in a shard.
func (s *Service) entries(ctx context.Context, shard ashlar.ShardID, start, end []byte, fn func(*entry) error) error {
	for r, err := range s.rows.Shard(shard).Rows(ctx, meta.ScanRequest{Start: start, End: end, Limit: pageRows}) {
		e := &entry{shard: shard}
		if err == nil {
			e.Entry, err = writegate.Parse(r)
		}
		if err == nil {
			err = fn(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// logOf calls fn for the entries of a lane.
func (s *Service) logOf(ctx context.Context, st *state, l writegate.Lane, fn func(*entry) error) error {
	shards := 1
	if l == writegate.Objects {
		shards = st.Shards
	}
	return s.entriesUnder(ctx, shards, writegate.Key(writegate.SortLog, byte(l)), fn)
}

// entriesUnder calls fn for the rows with a prefix in the first shards. It continues with the others where one fails.
func (s *Service) entriesUnder(ctx context.Context, shards int, prefix []byte, fn func(*entry) error) (failure error) {
	for shard := range ashlar.ShardID(shards) {
		var stop error
		err := s.entries(ctx, shard, prefix, row.Successor(prefix), func(e *entry) error {
			stop = fn(e)
			return stop
		})
		if stop != nil {
			return stop
		}
		failure = cmp.Or(failure, err)
	}
	return failure
}

// pass delivers the entries of a lane that are due.
func (s *sender) pass(ctx context.Context, l *lane) (delivered bool, err error) {
	began := s.now() // before the state is read: it says which shards there are
	st, err := s.own(ctx, nil)
	if err != nil {
		return false, err
	}
	var batch []*entry
	remembered := true
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		s.awaitInline(l, batch)
		session, err := s.deliver(ctx, st, l, batch)
		if err != nil {
			return err
		}
		var small []*entry
		for _, e := range batch {
			delivered = delivered || e.err == nil
			if e.lacks != nil && s.inline(st, e.version) {
				small = append(small, e)
				remembered = l.holdInline(e) && remembered
			} else {
				remembered = s.settle(ctx, l, e) && remembered
			}
		}
		if small != nil {
			s.startInline(ctx, st, l, &inlineBatch{entries: small, session: session, began: began})
		}
		batch = nil
		return nil
	}
	add := func(e *entry) error {
		s.stopIfReplaced(ctx, l, e)
		switch {
		case !l.due(e, s.now()):
		case e.IsNote() && l.inFlight(e): // most new versions get a note, and awaitInline would hold up the lane for each
			remembered = l.postpone(e) && remembered
		default:
			batch = append(batch, e)
		}
		if len(batch) == pageRows {
			return flush()
		}
		return nil
	}
	err = s.logOf(ctx, st, l.Lane, add)
	if err == nil && l.Lane == writegate.Objects && !st.notesHandedOver() {
		err = s.entriesUnder(ctx, st.Shards, writegate.Key(writegate.SortNote), add)
	}
	if len(batch) < pageRows {
		err = errors.Join(err, flush())
	}
	if err == nil && remembered {
		l.finish(began, st.Scan == nil)
	}
	return delivered && remembered, err
}

// deliver sends the states of a batch, and removes the entries that have arrived. The others get an
// error, or the shipment of what the standby lacks.
func (s *sender) deliver(ctx context.Context, st *state, l *lane, batch []*entry) (session uint64, err error) {
	if session, err = s.open(ctx, st); err != nil {
		return 0, err
	}
	states := s.export(ctx, batch)
	if err := s.advance(ctx); err != nil {
		return 0, err
	}
	err = s.offer(ctx, st, opPut, request{Session: session, Lane: l.Lane}, batch, states)
	if err != nil || slices.ContainsFunc(batch, (*entry).unsure) {
		s.end(session)
	}
	if err != nil {
		return 0, err
	}
	if arrived := arrivedOf(batch); len(arrived) > 0 {
		if err := s.advance(ctx); err != nil {
			return 0, err
		}
		if err := s.remove(ctx, writegate.Pass{Writer: writegate.Recovery}, arrived); err != nil {
			return 0, err
		}
	}
	postponeDuplicates(batch)
	for _, e := range batch {
		if e.lacks != nil {
			e.shipment = s.newShipment(st, e.version, e.lacks)
			l.noteOffer(e)
		}
	}
	return session, nil
}

// postponeDuplicates asks again for a version that one entry has stored and another lacks. The standby applies
// both at once, so the second may find neither the version nor its staged content.
func postponeDuplicates(batch []*entry) {
	stored := map[writegate.Object]bool{}
	for _, e := range arrivedOf(batch) {
		stored[e.Object] = true
	}
	for _, e := range batch {
		if e.lacks != nil && stored[e.Object] {
			e.err, e.lacks = errPostponed, nil
		}
	}
}

// affectsOne reports whether the error of a call says nothing against other calls.
func affectsOne(err error) bool {
	return errors.As(err, new(*rejection)) || errors.As(err, new(sourceError))
}

// export reads the states of a batch. That of an entry with an error, or with nothing to send, is nil.
func (s *Service) export(ctx context.Context, batch []*entry) []json.RawMessage {
	states := make([]json.RawMessage, len(batch))
	_ = parallel.Try(atOnce, len(batch), func(i int) error { // the errors are in the entries
		var state any
		switch e := batch[i]; e.Lane() {
		case writegate.Identities:
			state, e.err = s.identities.Export(ctx, e.Row)
		case writegate.Buckets:
			state, e.err = s.objects.ExportBucket(ctx, string(e.Row[1:]))
		default:
			if e.version, e.err = s.objects.Export(ctx, e.Object); errors.Is(e.err, store.ErrNoSuchBucket) {
				e.err = nil // the copy of a deleted bucket keeps what it has
				return nil
			}
			if e.err == nil && e.IsNote() && e.version.Row == nil {
				return nil // the deletion has an entry of its own, with the right time
			}
			state = versionChange{e.version, e.At}
		}
		if batch[i].err == nil {
			states[i], batch[i].err = json.Marshal(state)
		}
		return nil
	})
	return states
}

// offer sends the states that are not nil, and gives their entries the outcomes.
func (s *Service) offer(ctx context.Context, st *state, operation string, req request, batch []*entry, states []json.RawMessage) error {
	var sent []*entry
	size := 0
	for i, state := range states {
		if state != nil {
			req.States, sent, size = append(req.States, state), append(sent, batch[i]), size+len(state)
		}
		if len(sent) == 0 || size < batchBytes && i < len(states)-1 {
			continue
		}
		rep, err := s.call(ctx, st, operation, req)
		if err != nil {
			return err
		}
		for j, e := range sent {
			e.err, e.lacks = rep.Outcomes[j].err(), rep.Outcomes[j].Lacks
			if slices.ContainsFunc(e.lacks, func(part int) bool { return e.version == nil || part < 0 || part >= len(e.version.Parts) }) {
				return errors.New("the other site asks for a part that does not exist")
			}
		}
		req.States, sent, size = nil, nil, 0
	}
	return nil
}

// remove deletes the rows that have not changed since they were read.
func (s *Service) remove(ctx context.Context, pass writegate.Pass, entries []*entry) error {
	byShard := map[ashlar.ShardID][]*entry{}
	for _, e := range entries {
		byShard[e.shard] = append(byShard[e.shard], e)
	}
	shards := slices.Collect(maps.Keys(byShard))
	return parallel.Try(atOnce, len(shards), func(i int) error { return s.removeIn(ctx, pass, shards[i], byShard[shards[i]]) })
}

func (s *Service) removeIn(ctx context.Context, pass writegate.Pass, shard ashlar.ShardID, entries []*entry) error {
	if len(entries) == 0 {
		return nil
	}
	txn := &meta.Txn{}
	for _, e := range entries {
		txn.Conds = append(txn.Conds, meta.Cond{Key: e.Stored.Key, Kind: meta.CondVersion, Version: e.Stored.Version})
		txn.Deletes = append(txn.Deletes, e.Stored.Key)
	}
	err := s.gates.Commit(ctx, shard, &writegate.Write{Pass: pass}, txn, func(txn *meta.Txn) error { return s.rows.Commit(ctx, shard, txn) })
	if changed, ok := errors.AsType[*meta.ConditionError](err); ok {
		return errors.Join(s.removeIn(ctx, pass, shard, entries[:changed.Index]), s.removeIn(ctx, pass, shard, entries[changed.Index+1:]))
	}
	return err
}

func (s *Service) describe(subject writegate.Subject) string {
	switch subject.Lane() {
	case writegate.Identities:
		return s.identities.Describe(subject.Row)
	case writegate.Buckets:
		return "bucket " + string(subject.Row[1:])
	}
	if subject.Object.Version == (store.VersionID{}) {
		return subject.Object.String()
	}
	return fmt.Sprintf("%s, version %s", subject.Object, subject.Object.Version)
}
