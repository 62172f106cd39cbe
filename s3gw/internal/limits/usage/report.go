package usage

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/store/row"
)

func (m *Meter) under(ctx context.Context, prefix []byte) iter.Seq2[meta.Row, error] {
	return m.Shard(0).Rows(ctx, meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: pageRows})
}

// afterAll sorts behind every subject.
const afterAll = "\xff"

// cursor reads rows whose keys have a subject between a head and a tail of fixed lengths.
type cursor struct {
	pull       func() (meta.Row, error, bool)
	head, tail int
	row        meta.Row
	subject    string
	err        error
}

func (c *cursor) next() {
	var ok bool
	if c.row, c.err, ok = c.pull(); !ok || c.err != nil {
		c.subject = afterAll
	} else {
		c.subject = string(c.row.Key[c.head : len(c.row.Key)-c.tail])
	}
}

// Report passes the usage of a month to fn, by owner and bucket. An empty owner means all.
func (m *Meter) Report(ctx context.Context, month time.Time, owner string, fn func(*account.Usage) error) error {
	name, now := month.Format(account.MonthLayout), m.Now()
	if owner != "" {
		owner += "\x00"
	}
	pullSizes, stopSizes := iter.Pull2(m.under(ctx, keyOf(kindHistory, owner)))
	defer stopSizes()
	pullRequests, stopRequests := iter.Pull2(m.counters(ctx, keyOf(kindTraffic, name+owner)))
	defer stopRequests()
	sizes, requests := &cursor{pull: pullSizes, head: 2}, &cursor{pull: pullRequests, head: 2 + len(name), tail: 2}
	sizes.next()
	requests.next()
	for {
		at := min(sizes.subject, requests.subject)
		if at == afterAll {
			return cmp.Or(sizes.err, requests.err)
		}
		u, err := gather(at, sizes, requests, month, now)
		if err != nil {
			return err
		}
		if u == (account.Usage{}) {
			continue
		}
		of := parseSubject([]byte(at))
		a, err := m.Describe(ctx, of.owner)
		u.Month, u.AccountID, u.Account, u.Bucket = name, a.ID, a.Name, of.bucket
		if err == nil {
			err = fn(&u)
		}
		if err != nil {
			return err
		}
	}
}

// gather consumes the rows of one subject.
func gather(at string, sizes, requests *cursor, month, now time.Time) (u account.Usage, err error) {
	if sizes.subject == at {
		h, err := decodeHistory(&sizes.row)
		if err != nil {
			return u, err
		}
		s := h.in(month)
		if month.Equal(MonthOf(now)) {
			s.ByteHours -= float64(s.Bytes) * hoursLeft(now)
		}
		u.Bytes, u.Objects, u.GBHours = s.Bytes, s.Objects, math.Round(max(s.ByteHours, 0)/1e6)/1e3
		sizes.next()
	}
	for fields := []*int64{&u.Requests, &u.ReceivedBytes, &u.SentBytes}; requests.subject == at && err == nil; requests.next() {
		if r := &requests.row; int(r.Key[len(r.Key)-1]) < len(fields) {
			var n int64
			n, err = row.DecodeCounter(r.Key, r.Value)
			*fields[r.Key[len(r.Key)-1]] += n // several shards can have a part
		}
	}
	return u, cmp.Or(err, sizes.err, requests.err)
}

// Measure stores the sizes of one account's buckets that this gateway has changed. Unlike Flush,
// it causes no work for other accounts.
func (m *Meter) Measure(ctx context.Context, owner string) error { return m.recount(ctx, owner) }

// Totals is Meter.Total for many accounts. In the order of their ids, a page of them costs one read.
type Totals struct {
	m *Meter
	// page has all totals from the key start up to its Next.
	start []byte
	page  meta.ScanPage
}

// Totals returns a reader for one listing.
func (m *Meter) Totals() *Totals { return &Totals{m: m} }

// Of returns the bytes of an account.
func (t *Totals) Of(ctx context.Context, owner string) (int64, error) {
	key := keyOf(kindTotal, owner)
	if t.start == nil || bytes.Compare(key, t.start) < 0 || t.page.Next != nil && bytes.Compare(key, t.page.Next) >= 0 {
		page, err := t.m.Scan(ctx, 0, meta.ScanRequest{Start: key, End: row.Successor(keyOf(kindTotal, "")), Limit: pageRows})
		if err != nil {
			return 0, err
		}
		t.start, t.page = key, page
	}
	i, found := slices.BinarySearchFunc(t.page.Rows, key, func(r meta.Row, key []byte) int { return bytes.Compare(r.Key, key) })
	if !found {
		return 0, nil
	}
	return row.DecodeCounter(key, t.page.Rows[i].Value)
}
