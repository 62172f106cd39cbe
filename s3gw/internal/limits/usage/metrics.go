package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/internal/job"
)

const (
	// seriesMax buckets, and as many accounts, have series of their own. The rest share one.
	seriesMax  = 500
	otherLabel = "(other)"
	seriesIdle = time.Hour
	// The sizes are read again after rankMin, or after rankPerBucket for each bucket if that is longer. The metrics
	// omit them once that read is late by rankOverdue.
	rankMin, rankPerBucket, rankOverdue = 10 * time.Second, 10 * time.Millisecond, 15 * time.Minute
)

var other = subject{otherLabel, otherLabel}

// series has the counters of the buckets or accounts that were used first. An idle one loses its place.
type series map[subject]*counted

type counted struct {
	counts
	used time.Time
}

func (s series) add(of subject, one counts, now time.Time) {
	c := s[of]
	if c == nil && len(s) >= seriesMax {
		of, c = other, s[other]
	}
	if c == nil {
		c = new(counted)
		s[of] = c
	}
	c.add(one)
	c.used = now
}

// family is the metrics of buckets or of accounts.
type family struct {
	counts                [3]*prometheus.Desc
	bytes, objects, saved *prometheus.Desc
	labels                int
}

func newFamily(of string, labels ...string) *family {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("ashlar_"+of+"_"+name, help, labels, nil)
	}
	return &family{
		counts: [3]*prometheus.Desc{
			desc("requests_total", "Requests to this gateway."),
			desc("received_bytes_total", "Bytes of request bodies at this gateway."),
			desc("sent_bytes_total", "Bytes of response bodies at this gateway."),
		},
		bytes:   desc("bytes", "Bytes of all versions and parts in the "+of+", before compression."),
		saved:   desc("saved_bytes", "Bytes that compression saves in the "+of+"."),
		objects: desc("objects", "Versions and delete markers in the "+of+"."),
		labels:  len(labels),
	}
}

var (
	ofBuckets  = newFamily("bucket", "account", "bucket")
	ofAccounts = newFamily("account", "account")
	infoDesc   = prometheus.NewDesc("ashlar_account_info", "1; gives the name for an account's id.", []string{"account", "name"}, nil)
	quotaDesc  = prometheus.NewDesc("ashlar_account_quota_bytes", "The account's quota, if it has one.", []string{"account"}, nil)
)

func (m *Meter) labels(f *family, of subject) []string {
	if of != other {
		of.owner = m.ID(of.owner)
	}
	return []string{of.owner, of.bucket}[:f.labels]
}

// ranking has the sizes of the largest buckets and accounts. It is read only for a scrape.
type ranking struct {
	sync.Mutex
	gauges []prometheus.Metric
	due    time.Time
	wanted bool
}

// Collector returns the metrics.
func (m *Meter) Collector() prometheus.Collector { return collector{m} }

type collector struct{ m *Meter }

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(ofBuckets.counts[:], ofAccounts.counts[:],
		[]*prometheus.Desc{ofBuckets.bytes, ofBuckets.objects, ofBuckets.saved, ofAccounts.bytes, ofAccounts.objects, ofAccounts.saved, infoDesc, quotaDesc}) {
		ch <- d
	}
}

// Collect implements prometheus.Collector. It never waits for the metadata.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	for f, s := range map[*family]series{ofBuckets: c.m.traffic.buckets, ofAccounts: c.m.traffic.accounts} {
		for of, counts := range c.m.snapshot(s) {
			for i, n := range counts {
				ch <- prometheus.MustNewConstMetric(f.counts[i], prometheus.CounterValue, float64(n), c.m.labels(f, of)...)
			}
		}
	}
	for _, g := range c.m.gauges() {
		ch <- g
	}
}

func (m *Meter) snapshot(s series) map[subject]counts {
	all, now := map[subject]counts{}, m.Now()
	m.traffic.Lock()
	defer m.traffic.Unlock()
	for of, c := range s {
		all[of] = c.counts
	}
	if len(s) >= seriesMax {
		maps.DeleteFunc(s, func(_ subject, c *counted) bool { return now.Sub(c.used) > seriesIdle })
	}
	return all
}

func (m *Meter) gauges() []prometheus.Metric {
	r := &m.ranking
	r.Lock()
	defer r.Unlock()
	if r.wanted = time.Now().After(r.due); r.wanted {
		m.ranker.Wake(0)
	}
	if time.Since(r.due) > rankOverdue {
		return nil
	}
	return r.gauges
}

type sized struct {
	subject
	bytes, objects, saved int64
}

// largest keeps the largest subjects, and the sum of the rest.
type largest struct {
	top  []sized
	rest sized
}

// add counts a part of a subject's size. The parts of one subject must come in consecutive calls.
func (l *largest) add(s sized) {
	if n := len(l.top); n > 0 && l.top[n-1].subject == s.subject {
		l.top[n-1].bytes += s.bytes
		l.top[n-1].objects += s.objects
		l.top[n-1].saved += s.saved
		return
	}
	if len(l.top) >= 2*seriesMax {
		l.trim()
	}
	l.top = append(l.top, s)
}

func (l *largest) trim() {
	slices.SortStableFunc(l.top, func(a, b sized) int { return cmp.Compare(b.bytes, a.bytes) })
	keep := min(len(l.top), seriesMax)
	for _, s := range l.top[keep:] {
		l.rest = sized{other, l.rest.bytes + s.bytes, l.rest.objects + s.objects, l.rest.saved + s.saved}
	}
	l.top = l.top[:keep]
}

func (m *Meter) rank(ctx context.Context, _ *job.Turn) error {
	m.ranking.Lock()
	wanted := m.ranking.wanted
	m.ranking.Unlock()
	if !wanted {
		return nil
	}
	var buckets, accounts largest
	var rest time.Duration
	for r, err := range m.under(ctx, keyOf(kindHistory, "")) {
		if err != nil {
			return err
		}
		h, err := decodeHistory(&r)
		rest += rankPerBucket
		if err != nil {
			return err
		}
		of, s := parseSubject(r.Key[2:]), h.last()
		if s.Bytes != 0 || s.Objects != 0 {
			buckets.add(sized{of, s.Bytes, s.Objects, h.Saved})
			accounts.add(sized{subject{owner: of.owner}, s.Bytes, s.Objects, h.Saved})
		}
	}
	gauges, err := m.gaugesOf(ctx, &buckets, &accounts)
	if err == nil {
		m.ranking.Lock()
		defer m.ranking.Unlock()
		m.ranking.gauges, m.ranking.due, m.ranking.wanted = gauges, time.Now().Add(max(rest, rankMin)), false
	}
	return err
}

func (m *Meter) gaugesOf(ctx context.Context, buckets, accounts *largest) (list []prometheus.Metric, err error) {
	gauge := func(d *prometheus.Desc, n int64, labels ...string) {
		list = append(list, prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...))
	}
	for f, l := range map[*family]*largest{ofBuckets: buckets, ofAccounts: accounts} {
		l.trim()
		for _, s := range append(l.top, l.rest) {
			if s != (sized{}) {
				gauge(f.bytes, s.bytes, m.labels(f, s.subject)...)
				gauge(f.objects, s.objects, m.labels(f, s.subject)...)
				gauge(f.saved, s.saved, m.labels(f, s.subject)...)
			}
		}
	}
	for _, s := range accounts.top {
		a, err := m.Describe(ctx, s.owner)
		if err != nil {
			return nil, err
		}
		gauge(infoDesc, 1, a.ID, a.Name)
		if a.MaxBytes > 0 {
			gauge(quotaDesc, a.MaxBytes, a.ID)
		}
	}
	return list, nil
}
