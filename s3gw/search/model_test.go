package search

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/store"
)

var modelSeed = flag.Uint64("search.seed", 0, "seed of TestResultsAreThoseOfListings; 0 means RAPID_SEED, or 1")

type model struct {
	*rig
	*rand.Rand
}

func (m model) pick(texts ...string) string { return texts[m.IntN(len(texts))] }

func (m model) key() string {
	return m.pick("a", "a/", "b", "é") + m.pick("", "\x01", "1", "12", "2", "\n")
}

func (m model) items() map[string]string {
	items := map[string]string{}
	for range m.IntN(5) {
		items[m.pick("k", "kk")] = m.pick("", "k=")
	}
	return items
}

// act writes, or lets a worker take a step.
func (m model) act() {
	ctx := m.t.Context()
	switch n := m.IntN(12); {
	case n < 4:
		m.put(m.key(), m.IntN(4)*255, store.Attributes{Tags: m.items(), User: m.items(), StorageClass: m.pick("", "STANDARD_IA")})
	case n < 5:
		_, err := m.DeleteObject(ctx, bucket, m.key(), "", "me", store.Conditions{})
		m.must(err)
	case n < 9:
		page, err := m.ListVersions(ctx, store.VersionsRequest{Bucket: bucket, Prefix: m.key(), Max: 2})
		m.must(err)
		if len(page.Objects) == 0 {
			return
		}
		if o := page.Objects[m.IntN(len(page.Objects))]; n == 5 || o.DeleteMarker {
			_, err = m.DeleteObject(ctx, bucket, o.Key, o.Version, "me", store.Conditions{})
		} else {
			_, err = m.SetTags(ctx, bucket, o.Key, o.Version, m.items())
		}
		m.must(err)
	default:
		m.step(m.IntN(m.feed.Slots()), 1+m.IntN(16))
	}
}

// question returns a query, and what a listing says of it.
func (m model) question() (q url.Values, want []Match) {
	page, err := m.ListObjects(m.t.Context(), store.ListRequest{Bucket: bucket, Max: store.ListMax})
	m.must(err)
	q = url.Values{}
	maybe := func(name string, value any, holds func(store.Object) bool) {
		if m.IntN(6) == 0 {
			q.Add(name, fmt.Sprint(value))
			page.Objects = slices.DeleteFunc(page.Objects, func(o store.Object) bool { return !holds(o) })
		}
	}
	prefix, after, size, class := m.pick("a", "a/", "b1"), m.key(), m.Uint64N(3)*255, m.pick("STANDARD", "STANDARD_IA")
	puts := m.times[max(0, len(m.times)-1-m.IntN(40)):]
	since, until, value := puts[0], puts[min(10, len(puts)-1)], m.pick("", "k=")
	if !until.After(since) {
		until = since.Add(time.Second)
	}
	maybe("prefix", prefix, func(o store.Object) bool { return strings.HasPrefix(o.Key, prefix) })
	maybe("after", after, func(o store.Object) bool { return o.Key > after })
	maybe("min-size", size, func(o store.Object) bool { return o.Bytes >= size })
	maybe("max-size", 2*size, func(o store.Object) bool { return o.Bytes <= 2*size })
	maybe("since", since.Format(time.RFC3339Nano), func(o store.Object) bool { return o.Modified.Compare(since) >= 0 })
	maybe("until", until.Format(time.RFC3339Nano), func(o store.Object) bool { return o.Modified.Compare(until) < 0 })
	maybe("storage-class", class, func(o store.Object) bool { return cmp.Or(o.StorageClass, "STANDARD") == class })
	maybe("tag", "k="+value, func(o store.Object) bool { v, has := o.Tags["k"]; return has && v == value })
	maybe("tag", "kk", func(o store.Object) bool { _, has := o.Tags["kk"]; return has })
	maybe("meta", "KK="+value, func(o store.Object) bool { v, has := o.User["kk"]; return has && v == value })
	for _, o := range page.Objects {
		want = append(want, Match{o.Key, o.Bytes, o.Modified, cmp.Or(o.StorageClass, "STANDARD")})
	}
	return q, want
}

// check runs one search, while clients and workers continue, and reports whether it had a result.
func (m model) check() bool {
	q, want := m.question()
	position, err := m.feed.Position(m.t.Context())
	m.must(err)
	summary := Summary{Position: position.String()}
	if limit := 1 + m.IntN(20); limit < 5 {
		q.Set("limit", fmt.Sprint(limit))
		want, summary.Truncated = want[:min(limit, len(want))], len(want) > limit
	}
	summary.Matches = uint64(len(want))
	var one sync.Mutex // slots are searched side by side
	got, err := m.search(q.Encode(), bounds{2 + m.IntN(4), 2100, behindMax}, func(*meta.ScanRequest) {
		one.Lock()
		defer one.Unlock()
		m.act()
	})
	m.must(err)
	if got.last.Type == Building && got.found == nil {
		return false
	}
	if !slices.Equal(got.found, want) || *got.last.Summary != summary {
		m.t.Fatalf("%s finds\n%v %+v\nwant\n%v %+v", q.Encode(), got.found, got.last.Summary, want, summary)
	}
	return true
}

// The seed fixes what is done and asked, but neither the clock nor the slots of the keys.
func TestResultsAreThoseOfListings(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	seed := cmp.Or(*modelSeed, seedtest.Seed(t))
	t.Logf("-search.seed=%d", seed)
	for run, slots := range []int{1, 1, 2, 3} {
		m := model{newRig(t, slots), rand.New(rand.NewPCG(seed, uint64(run)))}
		m.rebuild()
		for _, event := range []func(){
			func() {},
			m.rebuild,
			func() { m.must(m.SetVersioning(t.Context(), bucket, store.VersioningEnabled)) },
			func() { m.cluster.Restore.Run = ashlar.NewID() },
			func() { m.must(m.SetVersioning(t.Context(), bucket, store.VersioningSuspended)) },
		} {
			event()
			for completed, asked := 0, 0; completed < 25; asked++ {
				m.act()
				if m.check() {
					completed++
				} else if asked > 10_000 {
					t.Fatal("the index is not built")
				}
			}
		}
	}
}
