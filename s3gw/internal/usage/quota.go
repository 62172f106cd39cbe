package usage

import (
	"context"
	"fmt"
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
)

// holdings is what this gateway knows of an account's size. Deletes count only once they are
// measured, so base + added + reserved is never too low by this gateway's own writes.
type holdings struct {
	changed map[string]*change
	// added is by how much this gateway has made the account grow since it started. counted is the part of
	// that which the stored total includes.
	added, counted, reserved int64
	// base is the stored total minus counted, as of the time in read.
	base int64
	read time.Time
	// limited accounts have a quota. The changes of urgent ones are stored within seconds.
	limited, urgent bool
	// watched is a tenant with changes that are not stored yet. It can get a quota at any time.
	watched bool
}

// change is a bucket that has changed since it was last measured.
type change struct {
	added, counted, number int64
	last                   time.Time
}

// seenChange is a change as it was before a measurement.
type seenChange struct {
	change
	of   subject
	live *change
}

func (m *Meter) holdingsLocked(owner string) *holdings {
	if m.sizes.owners[owner] == nil {
		m.sizes.owners[owner] = &holdings{changed: map[string]*change{}}
	}
	return m.sizes.owners[owner]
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
	if h.limited = quota > 0; h.limited && (!justRead && time.Since(h.read) >= quotaInterval || h.base+h.added+h.reserved > quota-bytes) {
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
		h.changed[bucket] = c
		m.sizes.changed++
	}
	c.number, c.last, c.added, h.added = c.number+1, m.Now(), c.added+max(added, 0), h.added+max(added, 0)
	// A delete does not read the quota, so any tenant's may be what another gateway waits for.
	if !h.urgent && (h.limited || added < 0 && account.IDOf(owner) != "") {
		h.urgent = true
		m.quotas.Wake(0)
	}
	if !h.watched && !h.urgent && account.IDOf(owner) != "" {
		h.watched = true
		m.quotas.Wake(0)
	}
}

// findNewQuotas makes the changes of a watched tenant urgent once it has a quota. Its next write
// would do so too, but may go to another gateway.
func (m *Meter) findNewQuotas(ctx context.Context) {
	var watched []string
	m.sizes.Lock()
	for owner, h := range m.sizes.owners {
		if h.watched && !h.urgent {
			watched = append(watched, owner)
		}
	}
	m.sizes.Unlock()
	ctx, cancel := context.WithTimeout(ctx, quotaInterval)
	defer cancel()
	for _, owner := range watched {
		if a, err := m.Describe(ctx, owner); err == nil && a.MaxBytes > 0 { // else the next turn asks again
			m.sizes.Lock()
			m.sizes.owners[owner].urgent = true
			m.sizes.Unlock()
		}
	}
}

// needsQuotaTurn reports whether any account is still urgent or watched.
func (m *Meter) needsQuotaTurn() (some bool) {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	for _, h := range m.sizes.owners {
		if len(h.changed) == 0 {
			h.urgent, h.watched = false, false
		}
		some = some || h.urgent || h.watched
	}
	return some
}

// changes returns those of the wanted accounts, or of all.
func (m *Meter) changes(wanted func(*holdings) bool) (list []seenChange) {
	m.sizes.Lock()
	defer m.sizes.Unlock()
	for owner, h := range m.sizes.owners {
		if wanted == nil || wanted(h) {
			list = h.appendChanges(list, owner)
		}
	}
	return list
}

func (h *holdings) appendChanges(list []seenChange, owner string) []seenChange {
	for bucket, c := range h.changed {
		if len(list) == changesMax {
			break
		}
		list = append(list, seenChange{*c, subject{owner, bucket}, c})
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
	h, more := m.sizes.owners[c.of.owner], max(c.added-c.live.counted, 0)
	h.counted, c.live.counted = h.counted+more, c.live.counted+more
	if h.changed[c.of.bucket] == c.live && c.live.number == c.number {
		delete(h.changed, c.of.bucket)
		m.sizes.changed--
	}
	return nil
}
