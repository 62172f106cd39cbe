package store_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func mustDate(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339, text)
	Want(t, err, nil)
	return at
}

// version2 returns a rig with the rows that testdata/version2/write.go has stored.
func version2(t *testing.T) *Rig {
	text, err := os.ReadFile("testdata/version2/rows.txt")
	Want(t, err, nil)
	r := NewRig(t)
	txns := map[ashlar.ShardID]*meta.Txn{0: {}, 1: {}, 2: {}}
	for line := range strings.Lines(string(text)) {
		var shard ashlar.ShardID
		var put meta.Put
		_, err := fmt.Sscanf(line, "%d %x %x", &shard, &put.Key, &put.Value)
		Want(t, err, nil)
		txns[shard].Puts = append(txns[shard].Puts, put)
	}
	for shard, txn := range txns {
		Want(t, r.Internals().DB.Commit(r.Ctx, shard, txn), nil)
	}
	r.Clock.Advance(time.Hour)
	return r
}

func TestLocksOfVersion2AreRepaired(t *testing.T) {
	r := version2(t)
	differs := map[string]string{
		"2400-01-01T00:00:00.123456789Z": "9999-12-31T23:59:59Z", // overflowed, and cannot be recovered
		"default":                        "2026-01-03T03:04:06.290Z",
	}
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "locked", Max: store.ListMax})
	if err != nil || len(page.Objects) != 14 {
		t.Fatalf("%d versions, %v", len(page.Objects), err)
	}
	for _, o := range page.Objects {
		text := o.Key
		if other, ok := differs[o.Key]; ok {
			text = other
		}
		until := mustDate(t, text)
		Want(t, r.Del(r.Store, o, true), store.ErrLocked)
		Want(t, r.SetRetention(r.Ctx, "locked", o.Key, o.Version, store.Compliance, until.Add(-time.Second), true), store.ErrLocked)
		Want(t, r.SetLegalHold(r.Ctx, "locked", o.Key, o.Version, false), nil) // writes the lock again
		again, err := r.HeadObject(r.Ctx, "locked", o.Key, o.Version)
		if err != nil || !o.Lock.Until.Equal(until) || !again.Lock.Until.Equal(until) {
			t.Errorf("%s is locked until %v, then until %v (%v)", o.Key, o.Lock.Until, again.Lock.Until, err)
		}
	}
	ups, _, _, err := r.ListUploads(r.Ctx, "locked", "", "", "", "", 1)
	if err != nil || !ups[0].Lock.Until.Equal(mustDate(t, "9999-12-31T00:00:00Z")) {
		t.Errorf("uploads %+v, %v", ups, err)
	}
}

func TestRulesOfVersion2AreRepaired(t *testing.T) {
	r := version2(t)
	if page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "mixed", Max: 9}); err != nil || len(page.Objects) != 2 {
		t.Fatalf("mixed: %+v, %v", page, err)
	}
	r.Clock.Advance(48 * time.Hour)
	Want(t, r.Expire(r.Ctx, time.Minute), nil)
	r.AuditAgenda(t)
	for bucket, rule := range map[string]lifecycle.Rule{
		"days": {Days: 99999}, "date-2300": {Date: mustDate(t, "2300-12-31T00:00:00Z")},
		"date-2600": {Date: mustDate(t, "2600-12-31T00:00:00Z")}, "date-9999": {Date: mustDate(t, "9999-12-31T00:00:00Z")},
	} {
		c, err := r.Lifecycle(r.Ctx, bucket)
		if err != nil || c.Rules[0].Days != rule.Days || !c.Rules[0].Date.Equal(rule.Date) {
			t.Errorf("%s: rules %+v, %v", bucket, c, err)
		}
		if u, err := r.BucketUsage(r.Ctx, bucket); err != nil || u.Objects != 1 || u.Uploads != 1 {
			t.Errorf("%s holds %+v, %v", bucket, u, err)
		}
	}
	page, err := r.ListVersions(r.Ctx, store.VersionsRequest{Bucket: "mixed", Max: 9})
	if err != nil || len(page.Objects) != 3 || !page.Objects[0].DeleteMarker {
		t.Errorf("the key with a negative due time has not expired with both versions kept: %+v, %v", page.Objects, err)
	}
}

// Whatever date an older release has wrapped, in seconds or milliseconds, is recovered; no near
// date of up to six digits changes; and every date that is written now is exact.
func TestRetainUntilOfAnyDate(t *testing.T) {
	rnd, written := rand.New(rand.NewPCG(1, 2)), mustDate(t, "2026-01-02T03:04:05.123456789Z")
	for range 20_000 {
		exact := time.Unix(written.Unix()+1+rnd.Int64N(store.LastDate.Unix()-written.Unix()), rnd.Int64N(1e9))
		near := written.Add(time.Duration(rnd.Int64N(200*365*24*3600e9)) + time.Second)
		for _, until := range []time.Time{exact.Truncate(time.Second), exact.Truncate(time.Millisecond), near.Truncate(time.Microsecond)} {
			if got := rowconv.RetainUntil(&row.Lock{UntilNs: until.UnixNano()}, written.UnixNano()); !got.Equal(until) {
				t.Fatalf("%v of an older release is read as %v", until, got)
			}
		}
		for _, until := range []time.Time{exact, near} {
			m := store.RowLock(store.Lock{Mode: store.Compliance, Until: until})
			if got := rowconv.RetainUntil(m, written.UnixNano()); !got.Equal(until) {
				t.Fatalf("%v is read as %v", until, got)
			}
		}
	}
}

// Older gateways know only the near fields, and keep the others as they are or drop them.
func TestOlderGatewaysDeleteNothingEarly(t *testing.T) {
	far, near := mustDate(t, "2999-12-31T00:00:00Z"), mustDate(t, "2040-01-01T00:00:00Z")
	m := store.RowLock(store.Lock{Mode: store.Governance, Until: far})
	if m.UntilNs != math.MaxInt64 {
		t.Errorf("they read a lock until %v", rowconv.FromNS(m.UntilNs))
	}
	if got := rowconv.RetainUntil(&row.Lock{UntilNs: m.UntilNs}, 0); got.Before(far) {
		t.Errorf("their copy of the lock ends %v", got)
	}
	m.UntilNs = near.UnixNano()
	if !rowconv.RetainUntil(m, 0).Equal(near) {
		t.Errorf("a lock that they have changed ends %v", rowconv.RetainUntil(m, 0))
	}
	rules := rowconv.RowLifecycle(&lifecycle.Config{Rules: []lifecycle.Rule{
		{Days: 99999, Date: far, NoncurrentDays: 86500, NoncurrentKeep: 3, AbortDays: math.MaxInt32}, {Days: 36500, Date: near, NoncurrentDays: 1, AbortDays: 7},
	}}).Rules
	if r := rules[0]; r.Days != 0 || r.DateNs != 0 || r.NoncurrentDays != 0 || r.NoncurrentKeep != 0 || r.AbortDays != 0 {
		t.Errorf("they read an action that they would overflow: %v", r)
	}
	if r := rules[1]; r.Days != 36500 || r.DateNs != near.UnixNano() || r.NoncurrentDays != 1 || r.AbortDays != 7 {
		t.Errorf("they miss a near action: %v", r)
	}
}

func TestFarRulesDeleteNothing(t *testing.T) {
	for _, day := range []time.Duration{0, 10 * time.Second, time.Hour, math.MaxInt64} {
		for _, days := range []int{86500, 99999, 365000, 9999999, 99999 * 8640, math.MaxInt32} {
			r := NewRig(t)
			r.Internals().Txns.Days.Day = day
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
			r.Put(t, "b", "k", "before")
			r.Rule(t, lifecycle.Rule{Days: days, NoncurrentDays: days, AbortDays: days}, lifecycle.Rule{Date: store.LastDate.Truncate(24 * time.Hour)})
			r.Put(t, "b", "k", "after")
			_, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: "u"})
			Want(t, err, nil)
			r.Pass(t, 48)
			if u, err := r.BucketUsage(r.Ctx, "b"); err != nil || u.Objects != 1 || u.Others != 1 || u.Uploads != 1 {
				t.Errorf("%d days of %v: the bucket holds %+v, %v", days, day, u, err)
			}
		}
	}
}

// A due time only says when to look: the rule and the object's age decide.
func TestEarlyDueTimeDeletesNothing(t *testing.T) {
	for _, due := range []int64{1, -1, math.MinInt64} {
		r := Daily(t)
		r.Rule(t, lifecycle.Rule{Days: 5})
		r.Put(t, "b", "k", "x")
		r.Pass(t, 0)
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		Want(t, r.Internals().Txns.Mutate(r.Ctx, b, "k", func(ch *keytxn.Change) error {
			m, err := r.CurrentRow(r.Ctx, ch.Partition, "k")
			Want(t, err, nil)
			ch.Visited, ch.Next = true, keytxn.Soonest(due)
			return ch.StoreCurrent(m)
		}), nil)
		r.Pass(t, 4)
		r.Holds(t, "k")
		r.Pass(t, 1.1)
		r.Holds(t, "")
	}
}

func TestFarLockOutlastsLifecycle(t *testing.T) {
	r := Daily(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetObjectLock(r.Ctx, "b", nil), nil)
	r.Rule(t, lifecycle.Rule{Days: 1, NoncurrentDays: 1})
	o, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Lock: store.Lock{Mode: store.Compliance, Until: mustDate(t, "2030-01-01T00:00:00Z")}}, Body(nil))
	Want(t, err, nil)
	Want(t, r.SetRetention(r.Ctx, "b", "k", o.Version, store.Compliance, store.LastDate, false), nil)
	Want(t, r.SetRetention(r.Ctx, "b", "k", o.Version, store.Compliance, mustDate(t, "2999-01-01T00:00:00Z"), true), store.ErrLocked)
	r.Clock.Set(mustDate(t, "2200-01-01T00:00:00Z"))
	r.Pass(t, 2)
	r.Pass(t, 2)
	r.Holds(t, "k! k")
}
