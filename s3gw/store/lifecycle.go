package store

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// The lifecycle rules of a bucket: how they are kept and read, and how every
// write plans when its key must be looked at. What is done then is in expire.go.

// ruleSet is the lifecycle that holds in a slot, as it was read.
type ruleSet struct {
	*lifecycle.Config        // nil: there were never any rules
	version           uint64 // of the mark; 0: there is none
	at                place  // where the mark is
	bucket, owner     string
	feed              *row.Feed // nil: changes are not recorded
	paired            bool      // writes must pass the gate of the shard
}

// cond is the condition that these rules still hold.
func (r ruleSet) cond(sl slot) meta.Cond {
	if r.version == 0 {
		return meta.Cond{Key: sl.Mark(row.MarkLifecycle), Kind: meta.CondAbsent}
	}
	return meta.Cond{Key: sl.Mark(row.MarkLifecycle), Kind: meta.CondVersion, Version: r.version}
}

// ruleCache remembers the rules of slots. They need no expiry: whoever writes
// with old ones is refused.
type ruleCache struct {
	mu      sync.Mutex
	entries map[place]ruleSet // guarded by mu
}

func (c *ruleCache) get(sl slot) (ruleSet, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.entries[sl.place]
	return r, ok
}

func (c *ruleCache) put(sl slot, r ruleSet) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.version == 0 {
		delete(c.entries, sl.place)
		return
	}
	if c.entries == nil || len(c.entries) >= cacheMax {
		c.entries = map[place]ruleSet{}
	}
	c.entries[sl.place] = r
}

// rulesOf returns the rules that hold in a slot, as far as is known. A bucket
// whose record has none costs no read.
func (s *Store) rulesOf(ctx context.Context, b *bucket, sl slot) (ruleSet, error) {
	if r, ok := s.rules.get(sl); ok {
		return r, nil
	}
	if b.rec.Lifecycle == nil && sl.guard == 0 {
		return ruleSet{}, nil
	}
	return s.readRules(ctx, sl)
}

// readRules reads the rules of a slot. Mark and rules are written together, so
// they belong together if their versions are equal. A restore may write them apart;
// then they belong together if neither changes from one look to the next.
func (s *Store) readRules(ctx context.Context, sl slot) (r ruleSet, err error) {
	var before [2]uint64
	for n := range attemptsMax {
		mark, err := s.getIn(ctx, sl, sl.Mark(row.MarkLifecycle))
		if err != nil {
			return r, err
		}
		if mark == nil {
			s.rules.put(sl, ruleSet{})
			return ruleSet{}, nil
		}
		rules, err := s.getIn(ctx, sl, sl.Mark(row.MarkRules))
		if err != nil {
			return r, err
		}
		if rules != nil && (rules.Version == mark.Version || before == [2]uint64{mark.Version, rules.Version}) {
			var m row.LifecycleMark
			if err := row.Decode(rules.Key, rules.Value, &m); err != nil {
				return r, err
			}
			r = ruleSet{Config: lifecycleConfig(m.Lifecycle), version: mark.Version, at: sl.place, bucket: m.Bucket, owner: m.Owner, feed: m.Feed, paired: m.Paired}
			s.rules.put(sl, r)
			return r, nil
		}
		if rules != nil {
			before = [2]uint64{mark.Version, rules.Version}
		}
		if backoff.Sleep(ctx, n) != nil {
			break
		}
	}
	return r, ashlar.E("store: lifecycle", "", ashlar.Unavailable, errContended)
}

// Lifecycle returns the lifecycle configuration of a bucket, nil if it has
// none. Errors: ErrNoSuchBucket.
func (s *Store) Lifecycle(ctx context.Context, name string) (*lifecycle.Config, error) {
	b, err := s.lookupFresh(ctx, name)
	if err != nil {
		return nil, fail("lifecycle", name, err)
	}
	return b.life, nil
}

// SetLifecycle replaces the lifecycle configuration of a bucket; nil removes it.
// When it returns, every later write follows it, whatever gateway it goes
// through, and what was there before is being entered in the background.
// Errors: ErrNoSuchBucket.
func (s *Store) SetLifecycle(ctx context.Context, name string, c *lifecycle.Config) error {
	return fail("set lifecycle", name, s.changeBucket(ctx, name, func(b *bucket, rec *row.Bucket) error {
		rec.Lifecycle = rowLifecycle(c)
		for _, sl := range b.slots() {
			if err := s.markRules(ctx, b, sl, rec); err != nil {
				return err
			}
		}
		return nil
	}))
}

// markRules puts the rules of a bucket's record into a slot, and what makes the
// worker enter what is there.
func (s *Store) markRules(ctx context.Context, b *bucket, sl slot, rec *row.Bucket) error {
	return s.changeRules(ctx, b, sl, func(m *row.LifecycleMark, txn *meta.Txn) error {
		if m.Lifecycle = rec.Lifecycle; m.Lifecycle == nil {
			return nil
		}
		value, err := row.Encode(&row.Agenda{Format: row.Format})
		txn.Puts = append(txn.Puts, meta.Put{Key: sl.Agenda(s.now().UnixNano(), row.AgendaBuild, ""), Value: value})
		return err
	})
}

// versionFor is a row as rules see it.
func versionFor(key string, m *row.Object) *lifecycle.Version {
	return &lifecycle.Version{
		Key: key, Bytes: m.Bytes, Tags: tags(m.Attributes.GetTags()), Modified: fromNS(m.ModifiedNs), Marker: m.DeleteMarker,
		Class: classOf(m),
	}
}

// soonest is the earliest of several moments, in nanoseconds; 0 is never.
type soonest int64

func (s *soonest) add(ns int64) {
	if ns != 0 && (*s == 0 || ns < int64(*s)) {
		*s = soonest(max(ns, 1))
	}
}

func (s *soonest) at(t time.Time) {
	if !t.IsZero() {
		s.add(max(saturatedNS(t), 1))
	}
}

func (s *soonest) due(d lifecycle.Due) { s.at(d.At) }

// storeCurrent writes the current row of the key, and with it the key's place
// in the agenda.
func (ch *change) storeCurrent(m *row.Object) error {
	m.DueNs = int64(ch.nextDue(m))
	if was := ch.cur.row.GetDueNs(); was != m.DueNs {
		ch.unplan()
		if m.DueNs != 0 {
			if err := ch.store(ch.sl.Agenda(m.DueNs, row.AgendaKey, ch.key), &row.Agenda{Format: row.Format}); err != nil {
				return err
			}
		}
	}
	return ch.store(ch.sl.Object(ch.key), m)
}

// unplan takes the key off the agenda.
func (ch *change) unplan() {
	if was := ch.cur.row.GetDueNs(); was != 0 {
		ch.Deletes = append(ch.Deletes, ch.sl.Agenda(was, row.AgendaKey, ch.key))
	}
}

// nextDue says when a key must be looked at whose current version will be m. It
// need not read the older versions: what they need was planned before, and one
// that is covered now is known.
func (ch *change) nextDue(m *row.Object) (at soonest) {
	switch {
	case ch.life.Config == nil:
		return 0
	case ch.visited:
		return ch.next
	}
	v := versionFor(ch.key, m)
	at.due(ch.life.Expiry(v, ch.s.days))
	at.due(ch.life.Lone(v, ch.s.days))
	at.move(ch.life.Transition(v, ch.at, ch.s.days), ch.at)
	cur := ch.cur.row
	if cur == nil || ch.versioning == row.Bucket_NEVER {
		return at
	}
	if len(ch.life.Rules) > 0 {
		at.add(cur.DueNs)
	}
	if string(cur.Version) != string(m.Version) {
		const all = 1 << 30
		at.due(ch.life.Noncurrent(versionFor(ch.key, cur), v.Modified, all, ch.s.days))
		at.move(ch.life.NoncurrentTransition(versionFor(ch.key, cur), v.Modified, all, ch.at, ch.s.days), ch.at)
		if ch.life.Counts(ch.key) {
			at.add(ch.at.UnixNano())
		}
	}
	return at
}

// changeOther writes a version that is not current with other attributes. They
// may make it due.
func (ch *change) changeOther(at []byte, m *row.Object) error {
	if ch.life.Touches(ch.key) {
		cur := proto.CloneOf(ch.cur.row)
		ch.visited, ch.next = true, soonest(ch.at.UnixNano())
		if err := ch.storeCurrent(cur); err != nil {
			return err
		}
	}
	return ch.store(at, m)
}

// planUpload adds an upload's row to a transaction, and its place in the agenda.
func (s *Store) planUpload(txn *meta.Txn, sl slot, key string, id row.VersionID, m *row.Upload, life ruleSet) error {
	var at soonest
	at.due(life.Abort(key, fromNS(m.StartedNs), s.days))
	m.DueNs = int64(at)
	value, err := row.Encode(m)
	if err != nil {
		return err
	}
	txn.Puts = []meta.Put{{Key: sl.Upload(key, id), Value: value}}
	if m.DueNs != 0 {
		value, err = row.Encode(&row.Agenda{Format: row.Format})
		txn.Puts = append(txn.Puts, meta.Put{Key: sl.Agenda(m.DueNs, row.AgendaUpload, row.UploadSubject(key, id)), Value: value})
	}
	return err
}

// foretell says when the current version of an object will expire, as S3
// announces it: in days of 24 hours, whatever the worker takes a day to be.
func foretell(b *bucket, o *Object) {
	d := b.life.Expiry(&lifecycle.Version{Key: o.Key, Bytes: o.Bytes, Tags: o.Tags, Modified: o.Modified}, lifecycle.Clock{})
	if !d.At.After(LastDate) { // clients cannot parse a later date
		o.ExpiresAt, o.ExpiryRule = d.At, d.Rule
	}
}

func foretellAbort(b *bucket, u *Upload) {
	d := b.life.Abort(u.Key, u.Started, lifecycle.Clock{})
	if !d.At.After(LastDate) {
		u.Aborts, u.AbortRule = d.At, d.Rule
	}
}

func lifecycleConfig(m *row.Lifecycle) *lifecycle.Config {
	if m == nil {
		return nil
	}
	c := &lifecycle.Config{MinimumSize: m.MinimumSize}
	for _, r := range m.Rules {
		rule := lifecycle.Rule{
			ID: r.Id, Enabled: r.Enabled, Prefix: r.Prefix, Tags: tags(r.Tags), Form: lifecycle.Form(r.Form),
			Days: joinDays(r.Days, r.FarDays), Date: ruleDate(r), LoneMarkers: r.LoneMarkers, AbortDays: joinDays(r.AbortDays, r.FarAbortDays),
			NoncurrentDays: joinDays(r.NoncurrentDays, r.FarNoncurrentDays), NoncurrentKeep: int(max(r.NoncurrentKeep, r.FarNoncurrentKeep)),
			EmptyPrefix: r.EmptyPrefix, KeepMarkers: r.KeepMarkers, Transitions: transitions(r.Transitions),
		}
		if r.HasGreater {
			rule.Greater = &r.GreaterBytes
		}
		if r.HasLess {
			rule.Less = &r.LessBytes
		}
		c.Rules = append(c.Rules, rule)
	}
	return c
}

func rowLifecycle(c *lifecycle.Config) *row.Lifecycle {
	if c == nil {
		return nil
	}
	m := &row.Lifecycle{MinimumSize: c.MinimumSize}
	for _, r := range c.Rules {
		rule := &row.LifecycleRule{
			Id: r.ID, Enabled: r.Enabled, Prefix: r.Prefix, Tags: rowTags(r.Tags), Form: row.LifecycleRule_Form(r.Form),
			LoneMarkers: r.LoneMarkers, NoncurrentKeep: uint32(r.NoncurrentKeep), EmptyPrefix: r.EmptyPrefix, KeepMarkers: r.KeepMarkers,
		}
		rule.Days, rule.FarDays = splitDays(r.Days)
		rule.NoncurrentDays, rule.FarNoncurrentDays = splitDays(r.NoncurrentDays)
		if rule.FarNoncurrentDays != 0 {
			rule.NoncurrentKeep, rule.FarNoncurrentKeep = 0, rule.NoncurrentKeep
		}
		rule.AbortDays, rule.FarAbortDays = splitDays(r.AbortDays)
		setRuleDate(rule, r.Date)
		rule.Transitions = rowTransitions(r.Transitions)
		if r.Greater != nil {
			rule.HasGreater, rule.GreaterBytes = true, *r.Greater
		}
		if r.Less != nil {
			rule.HasLess, rule.LessBytes = true, *r.Less
		}
		m.Rules = append(m.Rules, rule)
	}
	return m
}

// dayOf is how long the worker waits where a lock has no end.
func (s *Store) dayOf() time.Duration {
	if s.days.Day > 0 {
		return s.days.Day
	}
	return 24 * time.Hour
}
