package pair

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

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/internal/mirror"
	"ashlar/s3gw/internal/transfer"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	// pollEvery is how often an idle lane is read, and busyEvery a busy one.
	pollEvery, busyEvery = time.Second, 50 * time.Millisecond
	// inlineBytesMax bounds content that its batch waits for. Up to stagersMax larger versions are
	// sent beside the batches.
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
	stagers chan struct{}
	running sync.WaitGroup

	// tokenMu orders the changes of the token. confirmed is the id that the standby has.
	tokenMu   turnstile
	confirmed string

	sessionMu turnstile
	session   uint64 // 0: the next batch opens one
}

// turnstile is a mutex that is held across calls. Unlike sync.Mutex, it lets virtual time pass.
type turnstile chan struct{}

func (t turnstile) Lock()   { t <- struct{}{} }
func (t turnstile) Unlock() { <-t }

// lane is the progress in one lane of the log.
type lane struct {
	gate.Lane
	// staged wakes it when content is ready for its version. It is never closed.
	staged chan struct{}
	mu     sync.Mutex
	// passed is the start of the last pass that saw every entry, and reached that of the last one after the scan.
	passed, reached time.Time
	// pending has the entries that such a pass has left behind, by shard and key.
	pending map[string]*pending
	// offered has, by the same names, the entries whose content the standby has asked for.
	offered map[string]offered
	problem error // of the last pass
}

type pending struct {
	// since is a time before which the standby has every change of the subject.
	since    time.Time
	retryAt  time.Time
	failures int
	cause    error
	seen     bool // by the present pass
	// stop ends the staging of its content. It is nil unless that is under way.
	stop context.CancelFunc
}

// entry is an entry of the log that is being sent.
type entry struct {
	gate.Entry
	shard ashlar.ShardID
	// version is the state that was sent, in the lane of objects.
	version *mirror.VersionState
	// err keeps it in the log, and so does lacks.
	err      error
	lacks    []int
	shipment *shipment // of what it lacks
}

func (e *entry) name() string { return fmt.Sprintf("%d %s", e.shard, e.Stored.Key) }

func (s *sender) run(ctx context.Context) {
	s.stagers, s.tokenMu, s.sessionMu = make(chan struct{}, stagersMax), make(turnstile, 1), make(turnstile, 1)
	for _, name := range []gate.Lane{gate.Identities, gate.Buckets, gate.Objects} {
		s.lanes = append(s.lanes, &lane{Lane: name, staged: make(chan struct{}, 1), pending: map[string]*pending{}, offered: map[string]offered{}})
	}
	for _, l := range s.lanes {
		if l.Lane == gate.Objects {
			s.running.Go(func() { s.watchBacklog(ctx, l) })
		}
		s.running.Go(func() {
			for pause := time.Duration(0); ashlar.SleepUnless(ctx, pause, l.staged) == nil; {
				delivered, err := s.pass(ctx, l)
				l.fail(err)
				if pause = pollEvery; delivered && err == nil {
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

// own returns the state, unless the sender is outdated.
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
		req.Current = req.Current && (l.Lane == gate.Objects || reached)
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
	if s.session == 0 {
		rep, err := s.ask(ctx, st, opOpen, request{})
		if err != nil {
			return 0, err
		}
		s.session = rep.Session
	}
	return s.session, nil
}

func (s *sender) isOpen(session uint64) bool {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	return s.session == session
}

func (s *sender) end(session uint64) {
	s.sessionMu.Lock()
	defer s.sessionMu.Unlock()
	if s.session == session {
		s.session = 0
	}
}

// entries calls fn for a range of rows in a shard.
func (s *Service) entries(ctx context.Context, shard ashlar.ShardID, start, end []byte, fn func(*entry) error) error {
	for r, err := range s.rows.Shard(shard).Rows(ctx, meta.ScanRequest{Start: start, End: end, Limit: pageRows}) {
		e := &entry{shard: shard}
		if err == nil {
			e.Entry, err = gate.Parse(r)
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

// logOf calls fn for the entries of a lane. It continues with the other shards where one fails.
func (s *Service) logOf(ctx context.Context, st *state, l gate.Lane, fn func(*entry) error) (failure error) {
	shards, prefix := 1, gate.Key(gate.SortLog, byte(l))
	if l == gate.Objects {
		shards = st.Shards
	}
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
		if err := s.deliver(ctx, st, l, batch); err != nil {
			return err
		}
		for _, e := range batch {
			delivered = delivered || e.err == nil && e.lacks == nil
			remembered = s.settle(ctx, l, e) && remembered
		}
		batch = nil
		return nil
	}
	err = s.logOf(ctx, st, l.Lane, func(e *entry) error {
		s.stopIfReplaced(ctx, l, e)
		if l.due(e, s.now()) {
			batch = append(batch, e)
		}
		if len(batch) == pageRows {
			return flush()
		}
		return nil
	})
	if len(batch) < pageRows {
		err = errors.Join(err, flush())
	}
	if err == nil && remembered {
		l.finish(began, st.Scan == nil)
	}
	return delivered, err
}

// deliver sends a batch, and removes the entries that have arrived. The others get the reason.
func (s *sender) deliver(ctx context.Context, st *state, l *lane, batch []*entry) (err error) {
	session, err := s.open(ctx, st)
	if err != nil {
		return err
	}
	defer func() {
		unsure := func(e *entry) bool {
			r, ok := errors.AsType[*rejection](e.err)
			return ok && r.Unsure
		}
		if err != nil || slices.ContainsFunc(batch, unsure) {
			s.end(session)
		}
	}()
	states := s.export(ctx, batch)
	if err := s.advance(ctx); err != nil {
		return err
	}
	if err := s.offer(ctx, st, opPut, request{Session: session, Lane: l.Lane}, batch, states); err != nil {
		return err
	}
	for _, e := range batch {
		if e.lacks != nil {
			e.shipment = s.newShipment(st, e.version, e.lacks)
			l.noteOffer(e)
		}
	}
	if err := s.sendSmall(ctx, st, session, batch); err != nil {
		return err
	}
	if err := s.advance(ctx); err != nil {
		return err
	}
	return s.remove(ctx, gate.Pass{Writer: gate.Recovery}, slices.DeleteFunc(slices.Clone(batch), func(e *entry) bool { return e.err != nil || e.lacks != nil }))
}

// sendSmall sends the content that travels with its version. It starts no request after an error that
// would make the standby reject the others too.
func (s *sender) sendSmall(ctx context.Context, st *state, session uint64, batch []*entry) error {
	group, open := errgroup.WithContext(ctx)
	group.SetLimit(transfer.RequestsDefault)
	for _, e := range batch {
		if e.lacks == nil || !s.inline(st, e.version) {
			continue
		}
		group.Go(func() error {
			e.lacks = nil
			e.err = e.shipment.Once(open, e.shipment.bytes, func(pace transfer.Pace) error {
				if !s.isOpen(session) {
					return gate.ErrSession
				}
				_, err := e.shipment.send(ctx, opContent, request{Session: session, Version: e.version}, 0, pace)
				return err
			})
			if e.err == nil || affectsOne(e.err) {
				return nil
			}
			return fmt.Errorf("%s: %w", s.describe(e.Subject), e.err)
		})
	}
	return group.Wait()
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
		case gate.Identities:
			state, e.err = s.identities.Export(ctx, e.Row)
		case gate.Buckets:
			state, e.err = s.objects.ExportBucket(ctx, string(e.Row[1:]))
		default:
			if e.version, e.err = s.objects.Export(ctx, e.Object); errors.Is(e.err, store.ErrNoSuchBucket) {
				e.err = nil // the copy of a deleted bucket keeps what it has
				return nil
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
func (s *Service) remove(ctx context.Context, pass gate.Pass, entries []*entry) error {
	byShard := map[ashlar.ShardID][]*entry{}
	for _, e := range entries {
		byShard[e.shard] = append(byShard[e.shard], e)
	}
	shards := slices.Collect(maps.Keys(byShard))
	return parallel.Try(atOnce, len(shards), func(i int) error { return s.removeIn(ctx, pass, shards[i], byShard[shards[i]]) })
}

func (s *Service) removeIn(ctx context.Context, pass gate.Pass, shard ashlar.ShardID, entries []*entry) error {
	if len(entries) == 0 {
		return nil
	}
	txn := &meta.Txn{}
	for _, e := range entries {
		txn.Conds = append(txn.Conds, meta.Cond{Key: e.Stored.Key, Kind: meta.CondVersion, Version: e.Stored.Version})
		txn.Deletes = append(txn.Deletes, e.Stored.Key)
	}
	err := s.gates.Commit(ctx, shard, &gate.Write{Pass: pass}, txn, func(txn *meta.Txn) error { return s.rows.Commit(ctx, shard, txn) })
	if changed, ok := errors.AsType[*meta.ConditionError](err); ok {
		return errors.Join(s.removeIn(ctx, pass, shard, entries[:changed.Index]), s.removeIn(ctx, pass, shard, entries[changed.Index+1:]))
	}
	return err
}

// settle notes what has become of an entry, and starts to stage its content if that is needed. It
// reports false if the lane cannot remember any more.
func (s *sender) settle(ctx context.Context, l *lane, e *entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.pending[e.name()]
	switch {
	case e.err == nil && e.lacks == nil:
		delete(l.pending, e.name())
		delete(l.offered, e.name())
		return true
	case p == nil && len(l.pending) >= pendingMax:
		delete(l.offered, e.name())
		return false
	case p == nil:
		p = &pending{since: l.reached, seen: true}
		l.pending[e.name()] = p
	}
	fail := func(err error) {
		p.cause, p.retryAt = fmt.Errorf("%s: %w", s.describe(e.Subject), err), s.now().Add(retry.Pause(p.failures))
		p.failures++
	}
	if e.err != nil {
		fail(e.err)
		return true
	}
	ctx, stop := context.WithCancel(ctx)
	p.stop = stop
	s.running.Go(func() {
		defer stop()
		var err error
		select {
		case s.stagers <- struct{}{}:
			err = e.shipment.stage(ctx)
			<-s.stagers
		case <-ctx.Done():
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		p.stop, p.cause = nil, nil
		switch {
		case ctx.Err() != nil:
			fail(errReplaced)
		case err == nil:
			select {
			case l.staged <- struct{}{}:
			default:
			}
		case e.shipment.Advanced() && !affectsOne(err): // only the link has failed
			p.failures = 0
			fail(err)
		default:
			fail(err)
		}
	})
	return true
}

var errReplaced = errors.New("it is overwritten more often than the link can carry it: write it less often, or enable versioning")

// stopIfReplaced ends the staging of a version that was overwritten or deleted meanwhile.
func (s *sender) stopIfReplaced(ctx context.Context, l *lane, e *entry) {
	l.mu.Lock()
	var stop context.CancelFunc
	if p := l.pending[e.name()]; p != nil {
		stop = p.stop
	}
	last := l.offered[e.name()]
	l.mu.Unlock()
	if stop == nil || last.version == e.Stored.Version {
		return
	}
	switch now, err := s.objects.Export(ctx, e.Object); {
	case err == nil && now.SameVersion(last.shipment.version):
		e.shipment = last.shipment
		l.noteOffer(e)
	case err == nil, errors.Is(err, store.ErrNoSuchBucket):
		stop()
	}
}

// due reports whether an entry is to be sent now.
func (l *lane) due(e *entry, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.pending[e.name()]
	if p == nil {
		return true
	}
	p.seen = true
	return p.stop == nil && !now.Before(p.retryAt)
}

// finish ends a pass that has seen every entry.
func (l *lane) finish(began time.Time, scanned bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, p := range l.pending {
		if !p.seen {
			delete(l.pending, name)
			delete(l.offered, name)
		}
		p.seen = false
	}
	if l.passed = began; scanned {
		l.reached = began
	}
}

func (l *lane) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.problem = err
}

// progress returns up to when the standby has all of the lane, whether a pass has ended since the
// scan, and what fails. An object that only waits for its bucket fails once or twice.
func (l *lane) progress() (complete time.Time, reached bool, problem error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	complete, problem = l.reached, l.problem
	var first string
	failing := 0
	for name, p := range l.pending {
		if p.since.Before(complete) {
			complete = p.since
		}
		if p.cause != nil && p.failures > 2 {
			if failing++; first == "" || name < first {
				first = name
			}
		}
	}
	if problem == nil && failing > 0 {
		problem = fmt.Errorf("%d changes cannot be sent, such as %w", failing, l.pending[first].cause)
	}
	return complete, !l.reached.IsZero(), problem
}

func (s *Service) describe(subject gate.Subject) string {
	switch subject.Lane() {
	case gate.Identities:
		return s.identities.Describe(subject.Row)
	case gate.Buckets:
		return "bucket " + string(subject.Row[1:])
	}
	if subject.Object.Version == (store.VersionID{}) {
		return subject.Object.String()
	}
	return fmt.Sprintf("%s, version %s", subject.Object, subject.Object.Version)
}
