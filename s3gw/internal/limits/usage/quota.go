package usage

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/s3gw/account"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store/row"
)

const (
	// quotaInterval is how often a gateway stores, and reads, the size of an account with a quota.
	quotaInterval = 2 * time.Second
	// changesMax buckets are measured in one turn, measuresAtOnce at a time.
	changesMax, measuresAtOnce = 1000, 8
	clockSkew                  = time.Second
	recountTimeout             = 10 * time.Second
	// An account is forgotten when it has been idle for idleFor. Writes wait for at most
	// forgetBatch accounts to be examined.
	idleFor, forgetBatch = 10 * time.Minute, 1000
)

// ownerSet is a set of accounts, by canonical id.
type ownerSet map[string]bool

// holdings is what this gateway knows of an account's size, which it estimates as base + added + reserved. The
// estimate includes this gateway's writes at once, but its deletes only after they are measured.
type holdings struct {
	changed map[string]*change
	// added is how many bytes this gateway has added to the account since it started. counted is the part of added
	// that the stored total includes. reserved is for the writes in flight.
	added, counted, reserved int64
	// base is the stored total minus counted, as of the time in read.
	base int64
	read time.Time
	// limited accounts have a quota.
	limited bool
	used    time.Time
}

// change is a bucket that has changed since it was last measured.
type change struct {
	added, counted, number int64
	last                   time.Time
}

// seenChange is a change as it was before a measurement.
type seenChange struct {
	change
	of       subject
	live     *change
	holdings *holdings
}

func (m *Meter) holdingsLocked(owner string) *holdings {
	h := m.sizes.owners[owner]
	if h == nil {
		h = &holdings{changed: map[string]*change{}}
		m.sizes.owners[owner] = h
	}
	h.used = time.Now()
	return h
}

// forgetIdle drops the accounts that are idle, and have neither a reservation nor a change to store.
func (m *Meter) forgetIdle() {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	examined, now := 0, time.Now()
	for owner, h := range m.sizes.owners {
		if len(h.changed) == 0 && h.reserved == 0 && now.Sub(h.used) >= idleFor {
			delete(m.sizes.owners, owner)
		}
		examined++
		if examined%forgetBatch == 0 { // Go allows the map to change while the lock is released
			m.sizes.Unlock()
			runtime.Gosched()
			m.sizes.Lock()
		}
	}
}

// Reserve implements store.Meter. Before it rejects a write, it replaces its estimate by a measurement.
func (m *Meter) Reserve(ctx context.Context, owner string, bytes int64) error {
	a, err := m.Describe(ctx, owner)
	if err != nil || m.reserve(owner, bytes, a.MaxBytes, false) {
		return err
	}
	// The first recount may have been running since before the caller's last delete.
	for _, update := range []func(context.Context, string) error{m.reread, m.recount, m.recount} {
		if err := update(ctx, owner); err != nil || m.reserve(owner, bytes, a.MaxBytes, true) {
			return err
		}
	}
	return s3.E(s3.QuotaExceeded, fmt.Sprintf("The write would exceed the account's quota of %s. Delete objects, or have the quota raised.", ashlar.FormatSize(a.MaxBytes)))
}

func (m *Meter) reserve(owner string, bytes, quota int64, justRead bool) bool {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	h := m.holdingsLocked(owner)
	current := !h.read.IsZero() && (justRead || time.Since(h.read) < quotaInterval) // it may have been forgotten since that read
	if h.limited = quota > 0; h.limited && (!current || h.base+h.added+h.reserved > quota-bytes) {
		return false
	}
	h.reserved += bytes
	return true
}

// Total returns the bytes of an account as they were last stored.
func (m *Meter) Total(ctx context.Context, owner string) (int64, error) {
	r, err := m.Get(ctx, 0, keyOf(kindTotal, owner))
	if r == nil {
		return 0, err
	}
	return row.DecodeCounter(r.Key, r.Value)
}

func (m *Meter) reread(ctx context.Context, owner string) error {
	m.sizes.Lock()
	h := m.holdingsLocked(owner)
	counted, began := h.counted, time.Now()
	m.sizes.Unlock()
	total, err := m.Total(ctx, owner)
	m.sizes.Lock()
	defer m.sizes.Unlock()
	if err == nil && !began.Before(h.read) {
		h.base, h.read = total-counted, began
	}
	return err
}

func (m *Meter) recount(ctx context.Context, owner string) error {
	_, err, _ := m.recounts.Do(owner, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recountTimeout) // others wait too
		defer cancel()
		m.sizes.Lock()
		list := m.holdingsLocked(owner).appendChanges(nil, owner)
		m.sizes.Unlock()
		if err := m.record(ctx, list, 0); err != nil {
			return nil, err
		}
		return nil, m.reread(ctx, owner)
	})
	return err
}

// Changed implements store.Meter.
func (m *Meter) Changed(owner, bucket string, reserved, added int64) {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	h := m.holdingsLocked(owner)
	h.reserved -= reserved
	c := h.changed[bucket]
	if c == nil {
		if m.sizes.changed >= bucketsMax && !h.limited {
			return // the survey finds it
		}
		c = &change{}
		h.changed[bucket], m.sizes.pending[owner] = c, true
		m.sizes.changed++
	}
	c.number, c.last, c.added, h.added = c.number+1, m.Now(), c.added+max(added, 0), h.added+max(added, 0)
	// A delete does not read the account's quota. So every delete of a tenant is stored soon, in case another
	// gateway needs the space for a write.
	switch {
	case m.sizes.urgent[owner]:
	case h.limited || added < 0 && account.IDOf(owner) != "":
		m.makeUrgentLocked(owner)
		m.quotas.Wake(0)
	case !m.sizes.watched[owner] && account.IDOf(owner) != "":
		m.sizes.watched[owner] = true
		m.quotas.Wake(0)
	}
}

func (m *Meter) makeUrgentLocked(owner string) {
	m.sizes.urgent[owner] = true
	delete(m.sizes.watched, owner)
}

// findNewQuotas makes the changes of a watched tenant urgent once it has a quota. Its next write
// would do so too, but may go to another gateway.
func (m *Meter) findNewQuotas(ctx context.Context) {
	m.sizes.Lock()
	watched := slices.Collect(maps.Keys(m.sizes.watched))
	m.sizes.Unlock()
	ctx, cancel := context.WithTimeout(ctx, quotaInterval)
	defer cancel()
	for _, owner := range watched {
		if a, err := m.Describe(ctx, owner); err == nil && a.MaxBytes > 0 { // else the next turn asks again
			m.sizes.Lock()
			if m.sizes.watched[owner] { // or else its changes were stored meanwhile
				m.makeUrgentLocked(owner)
			}
			m.sizes.Unlock()
		}
	}
}

// needsQuotaTurn reports whether any account is still urgent or watched.
func (m *Meter) needsQuotaTurn() bool {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	return len(m.sizes.urgent)+len(m.sizes.watched) > 0
}

// changes returns up to changesMax changes of any accounts.
func (m *Meter) changes() []seenChange { return m.changesOf(m.sizes.pending) }

func (m *Meter) urgentChanges() []seenChange { return m.changesOf(m.sizes.urgent) }

func (m *Meter) changesOf(owners ownerSet) (list []seenChange) {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	for owner := range owners {
		if list = m.sizes.owners[owner].appendChanges(list, owner); len(list) == changesMax {
			break
		}
	}
	return list
}

func (h *holdings) appendChanges(list []seenChange, owner string) []seenChange {
	for bucket, c := range h.changed {
		if len(list) == changesMax {
			break
		}
		list = append(list, seenChange{*c, subject{owner, bucket}, c, h})
	}
	return list
}

// record measures buckets. It postpones those that any gateway has measured within spacing, so the
// writes do not grow with the number of gateways.
func (m *Meter) record(ctx context.Context, list []seenChange, spacing time.Duration) error {
	var group errgroup.Group
	group.SetLimit(measuresAtOnce)
	for _, c := range list {
		group.Go(func() error {
			for {
				if err := m.recordOne(ctx, &c, spacing); !isConflict(err) {
					return err
				}
			}
		})
	}
	return group.Wait()
}

func (m *Meter) recordOne(ctx context.Context, c *seenChange, spacing time.Duration) error {
	s, err := m.load(ctx, c.of)
	if err != nil {
		return err
	}
	switch age := m.Now().Sub(s.Measured); {
	case age >= 0 && s.Measured.Sub(c.last) > clockSkew: // that measurement has the change
	case age.Abs() < spacing:
		return nil
	default:
		if err := m.measure(ctx, s, true); err != nil {
			return err
		}
	}
	m.sizes.Lock()
	defer m.sizes.Unlock()
	h, more := c.holdings, max(c.added-c.live.counted, 0)
	h.counted, c.live.counted = h.counted+more, c.live.counted+more
	if h.changed[c.of.bucket] == c.live && c.live.number == c.number {
		delete(h.changed, c.of.bucket)
		m.sizes.changed--
		if len(h.changed) == 0 {
			delete(m.sizes.pending, c.of.owner)
			delete(m.sizes.urgent, c.of.owner)
			delete(m.sizes.watched, c.of.owner)
		}
	}
	return nil
}
