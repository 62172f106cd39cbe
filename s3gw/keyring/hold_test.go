package keyring

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

var errInjected = errors.New("the metadata does not respond")

// faultyRows fails the call with the number failing. They count from 1.
type faultyRows struct {
	meta.Store
	calls, failing int
	contexts       []context.Context
	// beforeCommit may be nil.
	beforeCommit func()
}

func (f *faultyRows) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	f.contexts = append(f.contexts, ctx)
	f.calls++
	if f.calls == f.failing {
		return meta.Row{}, errInjected
	}
	return f.Store.Get(ctx, shard, key)
}

func (f *faultyRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if f.beforeCommit != nil {
		f.beforeCommit()
	}
	f.contexts = append(f.contexts, ctx)
	f.calls++
	if f.calls == f.failing {
		return errInjected
	}
	return f.Store.Commit(ctx, shard, txn)
}

// joined is a gateway whose rounds the test runs. Its file has the keys current, fallback and named,
// which the roster has accepted.
type joined struct {
	*member
	t                        *testing.T
	rows                     *faultyRows
	current, fallback, named Key
}

func newJoined(t *testing.T) *joined {
	path := filepath.Join(t.TempDir(), "keyring")
	noError(t, os.WriteFile(path, []byte("sse-s3 current "+key()+"\nkms fallback "+key()+"\nkms named "+key()+"\n"), 0o600))
	l, err := Follow(path)
	noError(t, err)
	keys, cluster := l.mu.file.keys, &topology.Map{Shards: make([]topology.Shard, 1)}
	j := &joined{t: t, rows: &faultyRows{Store: metatest.NewModel()}, current: keys[0], fallback: keys[1], named: keys[2]}
	l.Self.Name = "self"
	l.Join(Cluster{Meta: j.rows, Maps: func() *topology.Map { return cluster }})
	j.member = &member{Live: l, Cluster: *l.cluster}
	noError(t, j.round(t.Context(), cluster))
	return j
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// change edits the stored roster and returns it. The gateway does not learn of that.
func (j *joined) change(edit func(*Roster)) *Roster {
	r, err := UpdateRoster(j.t.Context(), j.rows.Store, func(r *Roster) error { edit(r); return nil })
	noError(j.t, err)
	return r
}

func (j *joined) stored() *Roster { return j.change(func(*Roster) {}) }

// enterOther adds a gateway with the given keys.
func enterOther(r *Roster, keys ...Key) {
	r.Gateways, r.Keyrings["other"] = append(r.Gateways, Gateway{Name: "other", Keyring: "other", Seen: time.Now()}), keys
}

func TestHoldRecordsAKeyOrRejectsTheCommit(t *testing.T) {
	for name, c := range map[string]struct {
		unusedAgo, sealedAgo time.Duration
		removed              bool
		failing              int
		want                 error
	}{
		"in use":                 {},
		"unused before the seal": {unusedAgo: time.Hour, sealedAgo: time.Minute},
		"unused after the seal":  {unusedAgo: time.Minute, sealedAgo: time.Hour, want: errRetired},
		"removed elsewhere":      {unusedAgo: time.Hour, removed: true, want: errRetired},
		"the read fails":         {unusedAgo: time.Hour, failing: 1, want: errInjected},
		"the commit fails":       {unusedAgo: time.Hour, failing: 2, want: errInjected},
	} {
		synctest.Test(t, func(t *testing.T) {
			j, now := newJoined(t), time.Now()
			j.adopt(j.change(func(r *Roster) {
				if c.unusedAgo > 0 {
					r.Find(j.named).Unused = now.Add(-c.unusedAgo)
				}
				if c.removed {
					enterOther(r, j.current, j.fallback)
				}
			}))
			for range 2 { // a rejection is not remembered as a hold
				j.rows.calls, j.rows.failing = 0, c.failing
				err := j.Hold(t.Context(), store.SSEKMS, "named", now.Add(-c.sealedAgo))
				a, held := j.stored().Find(j.named), c.want == nil
				if !errors.Is(err, c.want) || a.needed() != held || a.HeldUntil.After(now) != held || j.view.Load().roster.Find(j.named).needed() != held {
					t.Errorf("%s: %v, %+v", name, err, a)
				}
			}
		})
	}
}

func TestEveryCommitBeginsWithinAHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJoined(t)
		j.rows.calls = 0
		for range 3 * holdFor / time.Second {
			noError(t, j.Hold(t.Context(), store.SSEKMS, "named", time.Now()))
			noError(t, j.Hold(t.Context(), store.SSES3, "current", time.Now()))
			if until := j.stored().Find(j.named).HeldUntil; !until.After(time.Now()) {
				t.Fatalf("the hold has ended %v ago", time.Since(until))
			}
			time.Sleep(time.Second)
		}
		if j.rows.calls > 12 || !j.stored().Find(j.current).HeldUntil.IsZero() {
			t.Errorf("%d calls, and the current key is %+v", j.rows.calls, j.stored().Find(j.current))
		}
		if err := j.Hold(t.Context(), store.SSEKMS, "unknown", time.Now()); !errors.Is(err, store.ErrNoSuchEncryptionKey) {
			t.Errorf("a key that the file lacks: %v", err)
		}
		j.change(func(r *Roster) { r.Accept(Key{Kind: KindKMS, Name: "foreign"}) })
		if err := j.round(t.Context(), j.Maps()); !errors.Is(err, ErrMismatch) {
			t.Errorf("the comparison: %v", err)
		}
		if err := j.Hold(t.Context(), store.SSES3, "current", time.Now()); !errors.Is(err, ErrMismatch) {
			t.Errorf("with another keyring than the cluster: %v", err)
		}
	})
}

func TestANamedKeySealsOnlyOnceTheRosterHasIt(t *testing.T) {
	online := census{online: []health.Gateway{{Name: "other"}}}
	lacking := func(j *joined, r *Roster) { enterOther(r, j.current, j.fallback) }
	for name, c := range map[string]struct {
		edit            func(*joined, *Roster)
		census          census
		failing         int
		unproven, seals bool
	}{
		"alone":                       {seals: true},
		"an online gateway has it":    {edit: func(j *joined, r *Roster) { enterOther(r, j.named) }, census: online, seals: true},
		"an offline gateway lacks it": {edit: lacking, seals: true},
		"an online gateway lacks it":  {edit: lacking, census: online},
		"nobody knows who is online":  {edit: lacking, census: census{incomplete: "no leader"}},
		"a shard is silent":           {unproven: true},
		"the cluster has another key": {edit: func(_ *joined, r *Roster) { r.Accept(Key{Kind: KindKMS, Name: "foreign"}) }},
		"the read fails":              {failing: 1},
		"the commit fails":            {failing: 2},
	} {
		j := newJoined(t)
		j.mu.census, j.mu.unproven = c.census, c.unproven
		j.adopt(j.change(func(r *Roster) {
			r.Accepted = slices.DeleteFunc(r.Accepted, func(a Accepted) bool { return a.Key == j.named })
		}))
		if c.edit != nil {
			j.change(func(r *Roster) { c.edit(j, r) })
		}
		j.rows.calls, j.rows.failing = 0, c.failing
		_, sealed, err := j.Seal(t.Context(), store.SSEKMS, "named", sse.NewKey(), nil)
		if (err == nil) != c.seals || (sealed != nil) != c.seals || (j.stored().Find(j.named) != nil) != c.seals || (j.view.Load().roster.Find(j.named) != nil) != c.seals {
			t.Errorf("%s: %v, %+v", name, err, j.stored().Accepted)
		}
	}
}

func TestAFileIsLoadedOnlyIfItIsStableAndLosesNoNeededKey(t *testing.T) {
	j := newJoined(t)
	text, err := os.ReadFile(j.path)
	noError(t, err)
	reload := func(when string, text []byte, wantKeys int, wantProblem bool) {
		t.Helper()
		noError(t, os.WriteFile(j.path, text, 0o600))
		if loaded, err := j.reload(false); loaded || err != nil {
			t.Errorf("%s, the first read: %t, %v", when, loaded, err)
		}
		loaded, err := j.reload(false)
		if keys := j.view.Load().ring.keys; loaded == wantProblem || (err != nil) != wantProblem || (j.Report().Problem != "") != wantProblem || len(keys) != wantKeys {
			t.Errorf("%s: %t, %v, %+v", when, loaded, err, j.Report())
		}
	}
	longer := slices.Concat(text, []byte("kms added "+key()+"\n"))
	shorter := text[:len(text)-len("kms named "+key()+"\n")]
	reload("a key is added", longer, 4, false)
	reload("half a line", longer[:len(longer)-9], 4, true)
	reload("a needed key is removed", shorter, 4, true)
	reload("a key that never sealed is removed", text, 3, false)
	roster := j.change(func(r *Roster) { r.Find(j.named).Unused = time.Now() })
	j.adopt(nil)
	reload("a key is removed while the roster is unknown", shorter, 3, true)
	j.adopt(roster)
	reload("a key is added again", longer, 4, false)
	reload("an unused key is removed", shorter, 2, false)
}

// Only a gateway that has all keys of the cluster may tell a client that a key does not exist.
func TestOpenDeniesNoKeyWhileTheRosterCannotBeRead(t *testing.T) {
	j := newJoined(t)
	j.rows.calls, j.rows.failing = 0, 1
	if _, err := j.Open(t.Context(), store.SSEKMS, "unknown", nil, nil); !errors.Is(err, errNotCompared) || !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("%v", err)
	}
}

func TestAMismatchIsLoggedAtIntervalsAndItsEndOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, log := newJoined(t), &strings.Builder{}
		j.Log = slog.New(slog.NewTextHandler(log, nil))
		rounds := func(when string, wantErrors, wantEnds int) {
			t.Helper()
			for range 2 {
				_ = j.round(t.Context(), j.Maps()) // fails at a mismatch
			}
			if text := log.String(); strings.Count(text, "rejects writes") != wantErrors || strings.Count(text, "encryption keys now") != wantEnds {
				t.Fatalf("%s:\n%s", when, text)
			}
		}
		rounds("with all keys", 0, 0)
		for i, name := range []string{"a", "b"} {
			j.change(func(r *Roster) { r.Accept(Key{Kind: KindKMS, Name: name}) })
			rounds("without "+name, i+1, 0)
		}
		time.Sleep(remindEvery)
		rounds("later", 3, 0)
		j.change(func(r *Roster) { r.Abandon("a", nil); r.Abandon("b", nil) })
		rounds("after both were abandoned", 3, 1)
	})
}

func TestAReadThatFindsAMismatchStartsTheNextComparison(t *testing.T) {
	j := newJoined(t)
	j.change(func(r *Roster) { r.Accept(Key{Kind: KindKMS, Name: "foreign"}) })
	if _, err := j.Open(t.Context(), store.SSEKMS, "foreign", nil, nil); !errors.Is(err, ErrMismatch) || len(j.wake) != 1 {
		t.Errorf("%v; %d signals", err, len(j.wake))
	}
}
