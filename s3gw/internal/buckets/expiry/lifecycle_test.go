package expiry_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestObjectsExpire(t *testing.T) {
	r := Daily(t)
	r.Put(t, "b", "old/1", "x")
	r.Put(t, "b", "stays", "x")
	r.Rule(t, lifecycle.Rule{Prefix: "old/", Days: 2}, lifecycle.Rule{Prefix: "tagged/", Tags: map[string]string{"k": "v"}, Days: 1})
	r.Put(t, "b", "old/2", "x")
	r.Put(t, "b", "tagged/1", "x")
	r.Put(t, "b", "tagged/2", "x")
	_, err := r.SetTags(r.Ctx, "b", "tagged/2", "", map[string]string{"k": "v"})
	Want(t, err, nil)
	r.Pass(t, 0.5)
	r.Holds(t, "old/1 old/2 stays tagged/1 tagged/2")
	r.Pass(t, 1)
	r.Holds(t, "old/1 old/2 stays tagged/1")
	r.Put(t, "b", "old/2", "again")
	r.Pass(t, 1)
	r.Holds(t, "old/2 stays tagged/1")
	o, err := r.HeadObject(r.Ctx, "b", "old/2", "")
	if err != nil || o.ExpiresAt.IsZero() || o.ExpiresAt.Sub(o.Modified) < 48*time.Hour {
		t.Fatalf("expires %v, %v", o.ExpiresAt, err)
	}
	Want(t, r.SetLifecycle(r.Ctx, "b", nil), nil)
	r.Pass(t, 5)
	r.Holds(t, "old/2 stays tagged/1")
	if n := r.Census(t)[row.KindAgenda]; n != 0 {
		t.Fatalf("%d rows are on the agenda without rules", n)
	}
	if st := r.Stats(); st.Expired != 2 {
		t.Fatalf("%+v", st)
	}
	Want(t, Unput(r.Ctx, r.Store, "b", "stays", store.Conditions{}), nil)
}

func TestVersionsExpire(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	for range 5 {
		r.Put(t, "b", "k", "x")
	}
	r.Put(t, "b", "cur", "x")
	r.Rule(t, lifecycle.Rule{NoncurrentDays: 1, NoncurrentKeep: 2}, lifecycle.Rule{Prefix: "cur", Days: 2, NoncurrentDays: 2})
	r.Pass(t, 0.5)
	r.Holds(t, "cur k k k k k")
	r.Pass(t, 1)
	r.Holds(t, "cur k k k")
	r.Put(t, "b", "k", "x") // one too many: the oldest is due at once
	r.Pass(t, 0)
	r.Holds(t, "cur k k k")
	r.Pass(t, 1)
	r.Holds(t, "cur! cur k k k")
	r.Pass(t, 2.1) // the version is gone, and with it the marker, by the rule's days
	r.Pass(t, 0)
	r.Holds(t, "k k k")
}

func TestDeleteMarkersExpire(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	o := r.Put(t, "b", "k", "x")
	r.Rule(t, lifecycle.Rule{LoneMarkers: true})
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
	r.Pass(t, 3)
	r.Holds(t, "k! k")
	_, err := r.DeleteObject(r.Ctx, "b", "k", o.Version, "me", store.Conditions{})
	Want(t, err, nil)
	r.Pass(t, 0)
	r.Holds(t, "")
	Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
}

func TestLockedVersionsDoNotExpire(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetObjectLock(r.Ctx, "b", nil), nil)
	until := r.Clock.Now().Add(5 * Day)
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Lock: store.Lock{Mode: store.Governance, Until: until}}, Body(nil))
	Want(t, err, nil)
	held := r.Put(t, "b", "h", "x")
	Want(t, r.SetLegalHold(r.Ctx, "b", "h", "", true), nil)
	r.Rule(t, lifecycle.Rule{Days: 1, NoncurrentDays: 1})
	r.Pass(t, 1.1)
	r.Pass(t, 1.1)
	r.Holds(t, "h! h k! k") // a marker is allowed, the versions stay
	r.Pass(t, 3.5)
	r.Holds(t, "h! h")
	Want(t, r.SetLegalHold(r.Ctx, "b", "h", held.Version, false), nil)
	r.Pass(t, 1.1)
	r.Holds(t, "")
}

func TestNoRuleHidesALockedAuditObject(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetObjectLock(r.Ctx, "b", nil), nil)
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Lock: store.Lock{Mode: store.Compliance, Until: r.Clock.Now().Add(5 * Day)}}, Body(nil))
	Want(t, err, nil)
	held := r.Put(t, "b", "h", "x")
	Want(t, r.SetLegalHold(r.Ctx, "b", "h", "", true), nil)
	r.Rule(t, lifecycle.Rule{Days: 1, NoncurrentDays: 1})
	Want(t, r.PutSetting(r.Ctx, "b", store.SettingAuditLog, []byte("records")), nil)
	r.Pass(t, 1.1)
	r.Pass(t, 3)
	r.Holds(t, "h k")
	r.Pass(t, 1.1)
	r.Pass(t, 1.1)
	r.Holds(t, "h")
	Want(t, r.SetLegalHold(r.Ctx, "b", "h", held.Version, false), nil)
	r.Pass(t, 1.1)
	r.Pass(t, 1.1)
	r.Holds(t, "")
}

func TestUploadsAreAborted(t *testing.T) {
	r := Daily(t)
	start := func(key string) string {
		id, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: key})
		Want(t, err, nil)
		_, err = r.PutPart(r.Ctx, "b", key, id, 1, Body([]byte("part")))
		Want(t, err, nil)
		return id
	}
	before := start("a/1")
	r.Rule(t, lifecycle.Rule{ID: "r", Prefix: "a/", AbortDays: 2})
	after, other := start("a/2"), start("b/1")
	up, _, _, err := r.ListParts(r.Ctx, "b", "a/2", after, 0, 1)
	if err != nil || up.AbortRule != "r" || up.Aborts.Sub(up.Started) < 48*time.Hour {
		t.Fatalf("%+v %v", up, err)
	}
	r.Pass(t, 1)
	for key, id := range map[string]string{"a/1": before, "a/2": after, "b/1": other} {
		_, _, _, err := r.ListParts(r.Ctx, "b", key, id, 0, 1)
		Want(t, err, nil)
	}
	r.Pass(t, 1.1)
	_, _, _, err = r.ListParts(r.Ctx, "b", "a/1", before, 0, 1)
	Want(t, err, store.ErrNoSuchUpload)
	_, _, _, err = r.ListParts(r.Ctx, "b", "a/2", after, 0, 1)
	Want(t, err, store.ErrNoSuchUpload)
	_, _, _, err = r.ListParts(r.Ctx, "b", "b/1", other, 0, 1)
	Want(t, err, nil)
}

// An overwrite that comes between the worker's judgement and its commit survives.
func TestRacingOverwriteSurvives(t *testing.T) {
	r := Daily(t)
	r.Rule(t, lifecycle.Rule{Days: 1})
	r.Put(t, "b", "k", "old")
	r.Clock.Advance(2 * Day)
	var raced atomic.Bool
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		deletes := slices.ContainsFunc(txn.Deletes, func(k []byte) bool { return k[0] == row.KindObject })
		if deletes && !raced.Swap(true) {
			r.Put(t, "b", "k", "new")
		}
		return next()
	})
	Want(t, r.Expire(r.Ctx, time.Minute), nil)
	if got := r.Read(t, "b", "k"); !raced.Load() || got != "new" {
		t.Fatalf("raced %t, content %q", raced.Load(), got)
	}
	r.Audit(t)
	r.AuditAgenda(t)
}

// A gateway that does not know of the rules yet cannot write past them.
func TestRulesHoldThroughOtherGateways(t *testing.T) {
	r := Daily(t)
	other := r.Again()
	other.Internals().Txns.Days = r.Internals().Txns.Days
	_, err := other.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "warm"}, Body(nil))
	Want(t, err, nil)
	r.Rule(t, lifecycle.Rule{Days: 1, AbortDays: 1})
	Want(t, r.Expire(r.Ctx, time.Minute), nil) // the build is over
	_, err = other.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k"}, Body(nil))
	Want(t, err, nil)
	id, err := other.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "u"})
	Want(t, err, nil)
	r.Pass(t, 1.1)
	r.Holds(t, "")
	_, _, _, err = r.ListParts(r.Ctx, "b", "u", id, 0, 1)
	Want(t, err, store.ErrNoSuchUpload)
}

// One worker holds a shard at a time, and another takes over when its lease ends.
func TestLeases(t *testing.T) {
	r := Daily(t)
	other := r.Again()
	for shard := range ashlar.ShardID(Shards) {
		for i, step := range []struct {
			s    *store.Store
			wait time.Duration
			want bool
		}{{r.Store, 0, true}, {other, 0, false}, {r.Store, 40 * time.Second, true}, {other, 40 * time.Second, false}, {other, time.Minute, true}, {r.Store, 0, false}} {
			r.Clock.Advance(step.wait)
			if got, err := step.s.Internals().DB.Jobs.Take(r.Ctx, shard, "lifecycle", time.Minute); err != nil || got != step.want {
				t.Fatalf("step %d: %t, %v", i, got, err)
			}
		}
	}
}

// A bucket that is gone leaves nothing on the agenda, and its successor of the
// same name is not touched by its rules.
func TestAgendaOfDeletedBuckets(t *testing.T) {
	r := Daily(t)
	r.Rule(t, lifecycle.Rule{Days: 1, AbortDays: 1})
	r.Put(t, "b", "k", "x")
	_, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "u"})
	Want(t, err, nil)
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
	Want(t, r.DeleteBucket(r.Ctx, "b"), nil)
	Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil)
	r.Put(t, "b", "k", "x")
	r.Clock.Advance(3 * Day)
	Want(t, r.Again().Expire(r.Ctx, time.Minute), nil)
	r.Holds(t, "k")
	if n := r.Census(t)[row.KindAgenda]; n != 0 {
		t.Fatalf("%d rows are left on the agenda", n)
	}
}

// Random writes, rules and days through two gateways: the agenda is always that
// of the rows, and after each day nothing is left that the rules want gone, and
// nothing gone that they do not.
func TestAgendaAtRandom(t *testing.T) {
	seed := seedtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 1))
	t.Logf("seed %d", seed)
	for range racetest.Scaled(integrationtest.Scaled(t, 12, 2), 1) {
		m := &lifeMachine{Rig: Daily(t), rnd: rnd}
		m.second = m.Again()
		m.second.Internals().Txns.Days = m.Internals().Txns.Days
		Want(t, m.SetLifecycle(m.Ctx, "b", m.randomRules()), nil)
		for range 120 {
			m.step(t)
		}
	}
}

type lifeMachine struct {
	*Rig
	rnd     *rand.Rand
	second  *store.Store
	rules   *lifecycle.Config
	uploads int
}

func (m *lifeMachine) randomRules() *lifecycle.Config {
	pick := func(list ...int) int { return list[m.rnd.IntN(len(list))] }
	c := &lifecycle.Config{}
	for i := range m.rnd.IntN(4) {
		r := lifecycle.Rule{ID: fmt.Sprint(i), Enabled: m.rnd.IntN(5) > 0, Prefix: []string{"", "a", "b"}[m.rnd.IntN(3)],
			Days: pick(0, 0, 1, 3), NoncurrentDays: pick(0, 1, 2), NoncurrentKeep: pick(0, 0, 1, 2), LoneMarkers: m.rnd.IntN(3) == 0, AbortDays: pick(0, 2)}
		if m.rnd.IntN(4) == 0 {
			r.Tags = map[string]string{"t": "1"}
		}
		if m.rnd.IntN(6) == 0 {
			n := uint64(2)
			r.Greater = &n
		}
		c.Rules = append(c.Rules, r)
	}
	m.rules = c
	return c
}

func (m *lifeMachine) step(t *testing.T) {
	s := []*store.Store{m.Store, m.second}[m.rnd.IntN(2)]
	key := []string{"a", "ab", "b", "c"}[m.rnd.IntN(4)]
	var err error
	switch m.rnd.IntN(12) {
	case 0, 1, 2, 3:
		_, err = s.PutObject(m.Ctx, &store.PutRequest{Bucket: "b", Key: key}, Body([]byte("xxxx")[:m.rnd.IntN(5)]))
	case 4, 5:
		err = Unput(m.Ctx, s, "b", key, store.Conditions{})
	case 6:
		page, _ := s.ListVersions(m.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
		if n := len(page.Objects); n > 0 {
			o := page.Objects[m.rnd.IntN(n)]
			_, err = s.DeleteObject(m.Ctx, "b", o.Key, o.Version, "me", store.Conditions{})
		}
	case 7:
		page, _ := s.ListVersions(m.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
		if n := len(page.Objects); n > 0 {
			if o := page.Objects[m.rnd.IntN(n)]; !o.DeleteMarker {
				_, err = s.SetTags(m.Ctx, "b", o.Key, o.Version, map[string]string{"t": fmt.Sprint(m.rnd.IntN(2))})
			}
		}
	case 8:
		if m.rnd.IntN(4) == 0 {
			err = s.SetVersioning(m.Ctx, "b", []store.Versioning{store.VersioningEnabled, store.VersioningSuspended}[m.rnd.IntN(2)])
		}
	case 9:
		if m.rnd.IntN(3) == 0 {
			err = s.SetLifecycle(m.Ctx, "b", m.randomRules())
		}
	case 10:
		_, err = s.CreateUpload(m.Ctx, &store.Upload{Bucket: "b", Key: key})
	case 11:
		m.day(t, s)
	}
	if err != nil && !errors.Is(err, store.ErrNoSuchKey) {
		t.Fatal(err)
	}
	m.Audit(t)
	m.AuditAgenda(t)
}

// slowVersion is a version as a scan finds it.
type slowVersion struct {
	lifecycle.Version
	id     string
	latest bool
	since  time.Time // when it was covered
	newer  int
	alone  bool
}

func (m *lifeMachine) scanAll(t *testing.T) map[string]slowVersion {
	t.Helper()
	page, err := m.ListVersions(m.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
	Want(t, err, nil)
	if page.Truncated {
		t.Fatal("too many versions for this test")
	}
	count := map[string]int{}
	for _, o := range page.Objects {
		count[o.Key]++
	}
	out := map[string]slowVersion{}
	var above slowVersion
	for _, o := range page.Objects {
		v := slowVersion{id: o.Version, latest: o.Latest, alone: count[o.Key] == 1}
		v.Version = lifecycle.Version{Key: o.Key, Bytes: o.Bytes, Tags: o.Tags, Modified: o.Modified, Marker: o.DeleteMarker}
		if !o.Latest {
			v.since, v.newer = above.Modified, above.newer
			if !above.latest {
				v.newer++
			}
		}
		above = v
		out[o.Key+" "+o.Version] = v
	}
	return out
}

// due says when the rules want a version gone or covered.
func (m *lifeMachine) due(v slowVersion) time.Time {
	switch {
	case !v.latest:
		return m.rules.Noncurrent(&v.Version, v.since, v.newer, m.Internals().Txns.Days).At
	case !v.Marker:
		return m.rules.Expiry(&v.Version, m.Internals().Txns.Days).At
	case v.alone:
		return m.rules.Lone(&v.Version, m.Internals().Txns.Days).At
	}
	return time.Time{}
}

func (m *lifeMachine) day(t *testing.T, s *store.Store) {
	t.Helper()
	before := m.scanAll(t)
	m.Clock.Advance(Day * time.Duration(1+m.rnd.IntN(3)))
	Want(t, s.Expire(m.Ctx, time.Nanosecond), nil)
	now := m.Clock.Now()
	after := m.scanAll(t)
	for name, v := range after {
		if at := m.due(v); !at.IsZero() && !at.After(now) {
			t.Fatalf("%s is due since %v, it is %v, and still there: %+v", name, at, now, v)
		}
	}
	for name, v := range before {
		if _, there := after[name]; there {
			continue
		}
		at := m.due(v)
		if v.latest && v.Marker && !v.alone { // alone after its versions went
			at = m.rules.Lone(&v.Version, m.Internals().Txns.Days).At
		}
		if !v.latest && (at.IsZero() || at.After(now)) { // one newer, after the current one was covered
			at = m.rules.Noncurrent(&v.Version, v.since, v.newer+1, m.Internals().Txns.Days).At
		}
		if at.IsZero() || at.After(now) {
			t.Fatalf("%s is gone, it is %v, and due at %v: %+v", name, now, at, v)
		}
	}
	ups, _, _, err := m.ListUploads(m.Ctx, "b", "", "", "", "", store.ListMax)
	Want(t, err, nil)
	for _, u := range ups {
		if at := m.rules.Abort(u.Key, u.Started, m.Internals().Txns.Days).At; !at.IsZero() && !at.After(now) {
			t.Fatalf("the upload of %s is due since %v", u.Key, at)
		}
	}
}

// TestUnreadableRowsArePassedOver: one broken row keeps no other key from its
// rules, neither in a build nor on the agenda.
func TestUnreadableRowsArePassedOver(t *testing.T) {
	r := Daily(t)
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	Want(t, err, nil)
	spoil := func(key string) {
		sl := b.PartitionOf(key)
		Want(t, r.Internals().DB.Commit(r.Ctx, sl.Shard, &meta.Txn{Puts: []meta.Put{{Key: sl.Object(key), Value: []byte{0xff}}}}), nil)
	}
	r.Put(t, "b", "built", "x")
	early := "a" // before the other in its slot
	for b.PartitionOf(early).Slot != b.PartitionOf("built").Slot {
		early += "a"
	}
	r.Put(t, "b", early, "x")
	spoil(early)
	r.Rule(t, lifecycle.Rule{Days: 1})
	Want(t, r.Expire(r.Ctx, time.Minute), nil) // builds
	r.Put(t, "b", "planned", "x")
	r.Put(t, "b", "broken late", "x")
	spoil("broken late")
	r.Clock.Advance(2 * Day)
	Want(t, r.Expire(r.Ctx, time.Minute), nil)
	for _, key := range []string{"built", "planned"} {
		_, err := r.HeadObject(r.Ctx, "b", key, "")
		Want(t, err, store.ErrNoSuchKey)
	}
	if n := r.Stats().Unreadable; n < 2 {
		t.Errorf("%d rows were passed over", n)
	}
}

// TestRulesTakenBackAbortNothing: rules that are taken back while the worker has
// judged an upload end it no more.
func TestRulesTakenBackAbortNothing(t *testing.T) {
	r := Daily(t)
	r.Rule(t, lifecycle.Rule{AbortDays: 1})
	id, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "k"})
	Want(t, err, nil)
	r.Clock.Advance(2 * Day)
	var once sync.Once
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		for _, put := range txn.Puts {
			if put.Key[0] == row.KindDone {
				once.Do(func() { Want(t, r.Again().SetLifecycle(r.Ctx, "b", nil), nil) })
			}
		}
		return next()
	})
	Want(t, r.Expire(r.Ctx, time.Minute), nil)
	_, _, _, err = r.ListParts(r.Ctx, "b", "k", id, 0, 1)
	Want(t, err, nil)
	r.AuditAgenda(t)
}
