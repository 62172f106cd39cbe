package directory

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/sigv4"
)

// cachingWorld has users in a group, whose keys both gateways have cached.
func cachingWorld(t *testing.T, users int) (w *world, keys []string) {
	return worldBeside(t, users, 3000)
}

// worldBeside is cachingWorld with a number of other keys in use. 3,000 expire in a minute.
func worldBeside(t *testing.T, users, others int) (w *world, keys []string) {
	w = newWorld(t)
	w.setMap(topology.Map{Epoch: 1, Level: topology.Level6})
	for i := range others {
		for _, d := range []*Directory{w.one, w.two} {
			d.unchanged.Put(fmt.Sprint(i), sigv4.Credential{}, d.unchanged.Begin())
		}
	}
	_, err := w.one.Create(t.Context(), w.home, Group, &Principal{Name: "g", Path: "/"})
	err = errors.Join(err, w.one.PutInline(t.Context(), w.home, Group, "g", "p", allowAll))
	for i := range users {
		key, _ := w.user(t, fmt.Sprint("u", i))
		keys, err = append(keys, key), errors.Join(err, w.one.Join(t.Context(), w.home, fmt.Sprint("u", i), "g"))
	}
	for range 2 {
		w.pass(keepFor)
		for _, key := range keys {
			if err != nil || !permitted(t, w.one, key) || !permitted(t, w.two, key) {
				t.Fatal("not permitted:", err)
			}
		}
	}
	return w, keys
}

func (w *world) setMap(m topology.Map) {
	w.one.unchanged.Map = func() *topology.Map { return &m }
	w.two.unchanged.Map = w.one.unchanged.Map
}

func permitted(t *testing.T, d *Directory, key string) bool {
	cred, err := d.Lookup(t.Context(), key, "")
	return err == nil && len(cred.Holder.(*iam.Identity).Policies) > 0
}

func TestOneReadValidatesAllKeys(t *testing.T) {
	w, keys := cachingWorld(t, 200)
	w.pass(10 * keepFor)
	w.meta.gets.Store(0)
	for _, key := range keys {
		if !permitted(t, w.two, key) || w.meta.gets.Load() != 1 {
			t.Fatalf("%d reads", w.meta.gets.Load())
		}
	}
	w.meta.away.Store(true)
	w.pass(keepFor)
	if permitted(t, w.two, keys[0]) || permitted(t, w.two, keys[1]) {
		t.Error("a key works although it cannot be validated")
	}
}

func TestCachedKeysAreRevokedInTime(t *testing.T) {
	ctx := t.Context()
	for name, revoke := range map[string]func(*world, string) error{
		"deleted":      func(w *world, key string) error { return w.one.DeleteKey(ctx, w.home, "u0", key) },
		"deactivated":  func(w *world, key string) error { return w.one.SetKey(ctx, w.home, "u0", key, false) },
		"left group":   func(w *world, _ string) error { return w.one.Leave(ctx, w.home, "u0", "g") },
		"group policy": func(w *world, _ string) error { return w.one.DeleteInline(ctx, w.home, Group, "g", "p") },
	} {
		w, keys := cachingWorld(t, 1)
		if err := revoke(w, keys[0]); err != nil || permitted(t, w.one, keys[0]) {
			t.Errorf("%s: still permitted at the same gateway: %v", name, err)
		}
		w.pass(keepFor)
		if permitted(t, w.two, keys[0]) {
			t.Errorf("%s: still permitted at the other gateway", name)
		}
	}
}

func TestRevocationByAnOlderCommand(t *testing.T) {
	for _, c := range []struct {
		others, uses int
		after        time.Duration
	}{{80, 0, keepFor}, {3000, 100, keepFor}, {3000, 0, time.Minute}} {
		w, keys := worldBeside(t, 1, c.others)
		err := w.meta.Commit(t.Context(), shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{accessKeyRow(keys[0])}})
		for range c.uses {
			permitted(t, w.two, keys[0])
		}
		w.pass(c.after)
		if err != nil || permitted(t, w.two, keys[0]) || permitted(t, w.two, keys[0]) {
			t.Errorf("%+v: still permitted: %v", c, err)
		}
	}
}

func TestUncountedChangesAreNoticed(t *testing.T) {
	for name, m := range map[string]topology.Map{
		"a missed map": {Epoch: 3, Level: topology.Level6},
		"recovery":     {Epoch: 2, Level: topology.Level6, Generation: 1},
	} {
		w, keys := cachingWorld(t, 1)
		w.setMap(m)
		err := w.meta.Commit(t.Context(), shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{accessKeyRow(keys[0])}})
		w.pass(keepFor)
		if err != nil || permitted(t, w.two, keys[0]) {
			t.Errorf("%s: still permitted: %v", name, err)
		}
	}
}
