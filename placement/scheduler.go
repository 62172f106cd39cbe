package placement

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// Bounds and beats of the scheduler.
const (
	tickEvery    = 250 * time.Millisecond
	queueLenMax  = 1024 // heartbeats that wait for the scheduler
	batchMax     = 256  // heartbeats that share one write
	pingEvery    = 500 * time.Millisecond
	pingTimeout  = 400 * time.Millisecond
	votingWithin = 2 * time.Second // a member that answered so recently votes
)

// scheduler is one term of leadership. The goroutine of run owns the machine.
type scheduler struct {
	m       *Member
	claim   *claim
	machine *state.Machine
	queue   chan *beat
	orders  chan *order
	ended   chan struct{} // closed by run's owner when nobody reads queue any more
	view    atomic.Pointer[view]
	pings   pings
	verdict verdict
	past    past
}

// beat is a heartbeat on its way through the scheduler.
type beat struct {
	at    time.Time // when it arrived
	hb    state.Heartbeat
	reply chan beatReply // holds one
}

type beatReply struct {
	answer state.Answer
	m      *topology.Map
	err    error
}

// order is something that the machine is told by hand.
type order struct {
	do    func(*state.Machine) error
	event health.Event  // is noted if the map changes; none without a text
	done  chan struct{} // closed when what follows is set
	epoch ashlar.Epoch
	err   error

	command *command // its audit record, if it came by a call
}

// view is what Status is computed from. It is never changed.
type view struct {
	m     *topology.Map
	facts health.Facts
}

// schedule runs the scheduler whenever this member leads.
func (m *Member) schedule() {
	var recorded uint64 // the last term with a record
	for m.ctx.Err() == nil {
		changed := m.etcd.Server.LeaderChangedNotify()
		if m.leadsEngine() {
			term := m.etcd.Server.Term()
			var err error
			if term != recorded {
				err = m.recordTerm()
			}
			if err == nil {
				recorded = term
				err = m.lead(changed, term)
			}
			if err != nil && m.ctx.Err() == nil {
				m.log.Info("scheduler stopped", "term", term, "error", err)
			}
		}
		ashlar.SleepUnless(m.ctx, retryPause, changed)
	}
}

// leadsEngine is always true without an engine: see LeadAlone.
func (m *Member) leadsEngine() bool {
	return m.etcd == nil || m.etcd.Server.Leader() == m.etcd.Server.MemberID()
}

// lead schedules until the lead is lost or a write fails.
func (m *Member) lead(changed <-chan struct{}, term uint64) error {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	c, current, err := takeClaim(ctx, m.cli, m.cfg.Name, term)
	if err != nil {
		return err
	}
	c.wholeMax = cmp.Or(m.cfg.wholeMax, c.wholeMax)
	if current != nil {
		m.maps.put(current, c.encoded)
	}
	if m.etcd != nil {
		if err := m.readRoster(ctx); err != nil {
			return err
		}
	}
	s := &scheduler{m: m, claim: c, queue: make(chan *beat, queueLenMax), orders: make(chan *order), ended: make(chan struct{})}
	s.machine = state.New(m.stateConfig(), current, time.Now())
	if m.cfg.New.checkSize() == nil {
		s.machine.FollowConfig()
	}
	history, err := c.history(ctx)
	if err != nil {
		return err
	}
	s.past.open(history)
	s.forget(ctx)
	if err := s.commit(ctx, nil); err != nil {
		return err
	}
	s.publish()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	s.ping(ctx, &wg)
	wg.Go(func() { s.tellHealth(ctx) })
	m.sched.Store(s)
	defer s.retire()
	m.log.Info("scheduler runs", "term", term, "epoch", s.machine.Current().Epoch)
	return s.run(ctx, changed)
}

func (m *Member) stateConfig() state.Config {
	return state.Config{
		Cluster: ashlar.ClusterID(ashlar.NewID()), Name: m.cfg.Cluster, Settings: m.cfg.New.settings(),
		Shards: m.cfg.New.Shards, ExpectHosts: m.cfg.New.ExpectHosts, ExpectDisks: m.cfg.New.ExpectDisks,
		GroupsMax: m.cfg.groupsFollow, DefaultSmallMax: m.cfg.defaultSmallMax, PortionWork: m.cfg.PortionWork,
	}
}

func (s *scheduler) run(ctx context.Context, changed <-chan struct{}) error {
	tick := ashlar.PollTicker(ctx, tickEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			if !s.m.leadsEngine() {
				return ashlar.E("placement: schedule", s.m.cfg.Name, ashlar.Stale, errNotLeading)
			}
			changed = s.m.etcd.Server.LeaderChangedNotify()
		case b := <-s.queue:
			if err := s.beats(ctx, b); err != nil {
				return err
			}
		case o := <-s.orders:
			before := s.machine.Current().Epoch
			o.err = o.do(s.machine)
			s.machine.Hurry()
			err := s.commit(ctx, o.auditRecord())
			if o.err == nil {
				o.err = err
			}
			o.epoch = s.machine.Current().Epoch
			if o.err == nil && o.event.Text != "" && o.epoch != before {
				s.past.note(o.event)
			}
			close(o.done)
			if err != nil {
				return err
			}
			s.publish()
		case <-tick.C:
			tick.Reset(ashlar.PollPause(ctx, tickEvery))
			// A leader that lost its majority is told so by nobody.
			if !s.m.leadsEngine() {
				return ashlar.E("placement: schedule", s.m.cfg.Name, ashlar.Stale, errNotLeading)
			}
			now := time.Now()
			if err := s.waitingBeats(ctx); err != nil {
				return err
			}
			var missing ashlar.ShardID
			for _, w := range s.watching() {
				s.machine.HearUnknownMap(ashlar.Epoch(w.GetUnknownEpoch()))
				missing = max(missing, wire.ToService(w).Gateway.MissingShard.Shard)
			}
			s.machine.HearMissingShard(missing)
			s.machine.Tick(now)
			s.machine.HearGateways(now, s.gatewayOnline())
			lowest, complete := s.lowestLevel()
			s.machine.HearLevel(time.Now(), lowest, complete)
			if err := s.commit(ctx, nil); err != nil {
				return err
			}
			s.publish()
			s.tell()
		}
	}
}

// tell writes into the log and the history what happened to disks.
func (s *scheduler) tell() {
	for _, e := range s.machine.Events() {
		level := slog.LevelInfo
		if e.Bad {
			level = slog.LevelWarn
		}
		fields := append([]any{"code", e.Code}, e.Fields...)
		if i := slices.Index(fields, any("disk")); i >= 0 {
			fields = append(fields, hostOf(s.machine.Current(), fields[i+1])...)
		}
		s.m.log.Log(context.Background(), level, e.Text, fields...)
		s.past.note(eventOf(e, time.Now()))
	}
}

// waitingBeats takes in the heartbeats that have arrived so far. A tick would take their hosts for silent.
// It does not follow later ones, which could postpone the tick forever.
func (s *scheduler) waitingBeats(ctx context.Context) error {
	for n := len(s.queue); n > 0; n -= batchMax {
		if err := s.beats(ctx, <-s.queue); err != nil {
			return err
		}
	}
	return nil
}

// beats takes in a heartbeat and those that wait behind it, writes the map
// once if they changed it, and answers.
func (s *scheduler) beats(ctx context.Context, first *beat) error {
	batch := []*beat{first}
	for len(batch) < batchMax && len(s.queue) > 0 {
		batch = append(batch, <-s.queue)
	}
	replies := make([]beatReply, len(batch))
	for i, b := range batch {
		replies[i].answer, replies[i].err = s.machine.Heartbeat(b.at, b.hb)
	}
	wrote := s.machine.Pending() != nil
	err := s.commit(ctx, nil)
	for i, b := range batch {
		if replies[i].m = s.machine.Current(); replies[i].err == nil {
			replies[i].err = err
		}
		b.reply <- replies[i]
	}
	if wrote && err == nil {
		s.publish()
	}
	return err
}

// commit writes the pending map, if one is due, and with it the audit record of
// the command that caused it. The record is nil for the scheduler's own changes.
func (s *scheduler) commit(ctx context.Context, record *command) error {
	next := s.machine.Pending()
	if next == nil {
		return nil
	}
	if err := s.claim.write(ctx, next, record); err != nil {
		return err
	}
	s.machine.Written()
	if s.claim.changeRev != 0 {
		s.machine.WroteLittle()
	}
	s.m.maps.put(next, s.claim.encoded)
	s.forget(ctx)
	return nil
}

// saveAtStop stores how far the shards are, and the history, before the member stops.
func (s *scheduler) saveAtStop(ctx context.Context) {
	done := make(chan struct{})
	s.m.wg.Go(func() { // ends with the scheduler
		defer close(done)
		if _, err := s.obey(ctx, func(m *state.Machine) error { m.RecordCommitted(); return nil }); err != nil {
			s.m.log.Debug("the map was left as it is", "error", err)
		}
	})
	select {
	case <-done:
		s.keepHistory(ctx)
	case <-ctx.Done():
	}
}

// forget leaves the newest map alone in the store.
func (s *scheduler) forget(ctx context.Context) {
	if err := s.claim.forget(ctx); err != nil {
		s.m.log.Debug("older maps are kept until the next", "error", err)
	}
}

// publish shows the state of this moment to Status.
func (s *scheduler) publish() {
	s.view.Store(&view{m: s.machine.Current(), facts: s.machine.Facts()})
}

// retire refuses the heartbeats that still wait.
func (s *scheduler) retire() {
	s.m.sched.Store(nil)
	close(s.ended)
	for {
		select {
		case b := <-s.queue:
			b.reply <- beatReply{err: ashlar.E("placement: heartbeat", b.hb.Name, ashlar.Unavailable, errNotLeading)}
		default:
			return
		}
	}
}

// offer queues a heartbeat and waits for its answer.
func (s *scheduler) offer(ctx context.Context, hb state.Heartbeat) (beatReply, error) {
	b := &beat{at: time.Now(), hb: hb, reply: make(chan beatReply, 1)}
	select {
	case s.queue <- b:
	default:
		return beatReply{}, ashlar.E("placement: heartbeat", hb.Name, ashlar.Busy, nil)
	}
	select {
	case r := <-b.reply:
		return r, r.err
	case <-s.ended:
		return beatReply{}, ashlar.E("placement: heartbeat", hb.Name, ashlar.Unavailable, errNotLeading)
	case <-ctx.Done():
		return beatReply{}, ashlar.E("placement: heartbeat", hb.Name, ashlar.Unavailable, ctx.Err())
	}
}

// obey lets the machine do something and returns when it is in the map of the
// epoch, or why it is not.
func (s *scheduler) obey(ctx context.Context, do func(*state.Machine) error) (ashlar.Epoch, error) {
	return s.obeyOperator(ctx, nil, "", "", do)
}

// obeyOperator is obey for an order that the history tells of, if it changes anything. The audit record,
// which may be nil, is stored with the new map.
func (s *scheduler) obeyOperator(ctx context.Context, record *command, subject, text string, do func(*state.Machine) error) (ashlar.Epoch, error) {
	o := &order{do: do, command: record, done: make(chan struct{}), event: health.Event{At: time.Now(), Code: health.OrderCode, Severity: health.Notice, Subject: subject, Text: text}}
	select {
	case s.orders <- o:
	case <-s.ended:
		return 0, ashlar.E("placement: command", "", ashlar.Unavailable, errNotLeading)
	case <-ctx.Done():
		return 0, ashlar.E("placement: command", "", ashlar.Unavailable, ctx.Err())
	}
	<-o.done // the scheduler took it and bounds its write
	return o.epoch, o.err
}

// pings remembers when each member was last seen to follow this one. A member
// that was not asked yet is not in it: it has the benefit of the doubt.
type pings struct {
	sync.Mutex
	voted map[string]time.Time
	reply map[string]*wire.PingReply // the last one, nil if there was none
	ahead map[string]time.Duration   // how far a member's clock was before ours
	// levels are those that the members last reported.
	levels map[string]topology.Level
}

// ping asks every other member, again and again, whom it follows. Its
// goroutines end with ctx.
func (s *scheduler) ping(ctx context.Context, wg *sync.WaitGroup) {
	s.pings.voted = map[string]time.Time{}
	s.pings.reply = map[string]*wire.PingReply{}
	s.pings.ahead = map[string]time.Duration{}
	s.pings.levels = map[string]topology.Level{}
	if s.m.etcd == nil {
		return
	}
	wg.Go(func() {
		for pinged := map[string]bool{s.m.cfg.Name: true}; ctx.Err() == nil; ashlar.Sleep(ctx, ashlar.PollPause(ctx, pingEvery)) {
			for _, name := range s.m.names() {
				if !pinged[name] {
					pinged[name] = true
					wg.Go(func() { s.pingMember(ctx, name) })
				}
			}
		}
	})
}

// pingMember goes on after a removal, because the name may be added again.
func (s *scheduler) pingMember(ctx context.Context, name string) {
	for ; ctx.Err() == nil; ashlar.Sleep(ctx, ashlar.PollPause(ctx, pingEvery)) {
		var reply *wire.PingReply
		if s.m.has(name) {
			reply = s.m.pingOnce(ctx, name, pingTimeout)
		}
		s.pings.note(name, reply, reply.GetLeader() == s.m.cfg.Name)
	}
}

// pingOnce returns nil if the member does not answer.
func (m *Member) pingOnce(ctx context.Context, name string, timeout time.Duration) *wire.PingReply {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	rpc, err := m.peer(name)
	if err != nil {
		return nil
	}
	reply, err := rpc.Ping(ctx, &wire.PingRequest{})
	if err != nil {
		return nil
	}
	return reply
}

func (p *pings) note(name string, reply *wire.PingReply, votes bool) {
	p.Lock()
	defer p.Unlock()
	p.reply[name] = reply
	if reply != nil {
		p.ahead[name] = wire.Ahead(reply.GetClockUnixNanos(), time.Now())
		p.levels[name] = memberLevel(reply)
	}
	if votes {
		p.voted[name] = time.Now()
	} else if _, asked := p.voted[name]; !asked {
		p.voted[name] = time.Time{}
	}
}

// members returns the quorum as the leader sees it.
func (s *scheduler) members(now time.Time) []health.Member {
	s.pings.Lock()
	defer s.pings.Unlock()
	var all []health.Member
	for _, name := range s.m.names() {
		last, asked := s.pings.voted[name]
		voting := name == s.m.cfg.Name || !asked || now.Sub(last) < votingWithin
		if known := s.m.member(name); known != nil && known.IsLearner || known == nil && s.m.currentRoster().Added[name].RPC != "" {
			voting = false
		}
		reply := s.pings.reply[name]
		all = append(all, health.Member{Name: name, Voting: voting, StoreBytes: reply.GetStoreBytes(), StoreBytesMax: reply.GetStoreBytesMax(), Ahead: s.pings.ahead[name]})
		if reply != nil {
			all[len(all)-1].Level = memberLevel(reply)
		}
		if name == s.m.cfg.Name {
			file, _ := s.m.store()
			all[len(all)-1].StoreBytes, all[len(all)-1].StoreBytesMax = uint64(file), uint64(s.m.cfg.storeBytesMax())
		}
	}
	return all
}
