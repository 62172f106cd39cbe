package rewrap

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/memorytest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestRotation takes two gateways, beside the entry of one that was never upgraded, from one key to the next.
func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), memorytest.Dir(t)
		var online atomic.Pointer[[]health.Gateway]
		both := []health.Gateway{{Name: "g1", ReportsKeys: true}, {Name: "g2", ReportsKeys: true}}
		online.Store(&both)
		c := &Cluster{Meta: metatest.NewModel(), Shards: 1, Say: t.Logf,
			Status: func(context.Context) (health.Status, error) { return health.Status{Gateways: *online.Load()}, nil }}
		maps := func() *topology.Map {
			return &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
		}
		old, next := must(keyring.Append(nil, "sse-s3", "old")), must(keyring.Append(nil, "sse-s3", "new"))
		full := []byte(string(old) + string(next))
		write := func(name string, text []byte) {
			must(0, os.WriteFile(filepath.Join(dir, name), text, 0o600))
			time.Sleep(40 * time.Second)
		}
		start := func(name string) *keyring.Live {
			write(name, old)
			l := must(keyring.Follow(filepath.Join(dir, name)))
			l.Self.Name = name
			go l.Join(keyring.Cluster{Meta: c.Meta, Maps: maps, Status: c.Status})(ctx)
			return l
		}
		g1, g2 := start("g1"), start("g2")
		expect := func(when, key, report string) {
			t.Helper()
			r := g1.Report()
			if a, b := g1.Selects(store.SSES3, ""), g2.Selects(store.SSES3, ""); a != key || b != key || !strings.Contains(r.Problem+r.Waiting, report) || report == "" && r.Problem+r.Waiting != "" {
				t.Fatalf("%s: the gateways seal with %q and %q, want %q; g1 reports %+v", when, a, b, key, r)
			}
		}
		accounts := must(iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "secret"}, nil))
		users := func() *directory.Directory { return directory.New(c.Meta, accounts, directory.Options{Keys: g1}) }
		token := must(users().Mint(ctx, session.Claims{Sort: session.OfRoot, Parent: "root", Account: accounts.Operator().Canonical, Expires: time.Now().Add(9 * time.Hour).Unix()}))
		s := store.New(c.Meta, nil, maps, store.Options{Keys: g1})
		must(0, s.CreateBucket(ctx, "me", "bucket", ""))
		must(s.CreateUpload(ctx, &store.Upload{Bucket: "bucket", Key: "k", Encryption: &store.Encryption{Mode: store.SSEKMS}}))

		write("g1", full)
		expect("one has the file", "old", "g2 does not have sse-s3 new")
		req := Request{Ring: must(keyring.Parse(full))}
		if _, err := c.Rewrap(ctx, req); !ashlar.Is(err, ashlar.Denied) {
			t.Fatalf("re-wrapped with a key that g2 lacks: %v", err)
		}
		must(keyring.UpdateRoster(ctx, c.Meta, func(r *keyring.Roster) error {
			r.Gateways = append(r.Gateways, keyring.Gateway{Name: "g3", Seen: time.Now()})
			return nil
		}))
		write("g2", full)
		time.Sleep(time.Hour)
		expect("another one is offline", "old", "g3 has not confirmed")
		must(0, c.Forget(ctx, []string{"g3"}, nil))
		time.Sleep(time.Minute)
		expect("all have the file", "new", "")

		if u := must(c.Survey(ctx)).of(keyring.Key{Kind: "sse-s3", Name: "old"}); u.Uploads != 1 || u.Secrets != 1 || !u.UnusedSince.IsZero() {
			t.Fatalf("%+v", u)
		}
		write("g1", next)
		expect("removed too early", "new", "has lost or changed sse-s3 old")
		must(users().Lookup(ctx, token.AccessKey, token.Token))
		report := must(c.Rewrap(ctx, req))
		if u := report.of(keyring.Key{Kind: "sse-s3", Name: "old"}); report.Rewrapped != 2 || u.UnusedSince.IsZero() || u.Digest == "" {
			t.Fatalf("%+v %+v", report, u)
		}
		write("g2", next)
		expect("removed", "new", "")
		if names := g1.Report().KeyNames; names != "sse-s3 new" {
			t.Fatal(names)
		}
		must(users().Lookup(ctx, token.AccessKey, token.Token))
	})
}

func TestKMSKeyIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, path := t.Context(), filepath.Join(memorytest.Dir(t), "keyring")
		c := &Cluster{Meta: metatest.NewModel(), Shards: 1, Say: t.Logf, Status: func(context.Context) (health.Status, error) {
			return health.Status{Gateways: []health.Gateway{{Name: "g1", ReportsKeys: true}}}, nil
		}}
		maps := func() *topology.Map {
			return &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
		}
		rest := must(keyring.Append(must(keyring.Append(nil, keyring.KindKMS, "other")), keyring.KindKMS, "new"))
		full := must(keyring.Append(slices.Clone(rest), keyring.KindKMS, "old"))
		must(0, os.WriteFile(path, full, 0o600))
		g := must(keyring.Follow(path))
		g.Self.Name = "g1"
		go g.Join(keyring.Cluster{Meta: c.Meta, Maps: maps, Status: c.Status})(ctx)
		time.Sleep(time.Minute)
		s := store.New(c.Meta, nil, maps, store.Options{Keys: g})
		must(0, s.CreateBucket(ctx, "me", "bucket", ""))
		for _, name := range []string{"old", "other"} {
			must(s.CreateUpload(ctx, &store.Upload{Bucket: "bucket", Key: name, Encryption: &store.Encryption{Mode: store.SSEKMS, KeyID: name}}))
		}
		dataKeys := func(text []byte) map[string]sse.Key {
			all := map[string]sse.Key{}
			must(store.Reseal(ctx, c.Meta, 0, func(k *store.SealedKey) (bool, error) {
				all[k.KeyID] = must(must(keyring.Parse(text)).Open(ctx, k.Mode, k.KeyID, k.Sealed, k.AAD))
				return false, nil
			}))
			return all
		}
		before, ring := dataKeys(full), must(keyring.Parse(full))
		for _, wrong := range []map[string]string{{"old": "unknown"}, {"old": "old"}, {"old": "new", "new": "other"}} {
			if _, err := c.Rewrap(ctx, Request{Ring: ring, KMS: wrong}); !ashlar.Is(err, ashlar.Invalid) {
				t.Errorf("%v: %v", wrong, err)
			}
		}
		report := must(c.Rewrap(ctx, Request{Ring: ring, KMS: map[string]string{"old": "new"}}))
		if after := dataKeys(rest); report.Rewrapped != 1 || len(after) != 2 || after["new"] != before["old"] || after["other"] != before["other"] {
			t.Errorf("the data keys have changed, or the wrong ones were re-wrapped: %+v", report)
		}
		for name, unused := range map[string]bool{"old": true, "new": false, "other": false} {
			if u := report.of(keyring.Key{Kind: keyring.KindKMS, Name: name}); u.UnusedSince.IsZero() == unused {
				t.Errorf("%+v", u)
			}
		}
	})
}

// TestRewrapRightAfterAdd runs before the gateway has begun to use the new key.
func TestRewrapRightAfterAdd(t *testing.T) {
	for _, online := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, path := t.Context(), filepath.Join(memorytest.Dir(t), "keyring")
			running, stop := context.WithCancel(ctx)
			defer stop()
			c := &Cluster{Meta: metatest.NewModel(), Shards: 1, Say: t.Logf, Status: func(context.Context) (st health.Status, _ error) {
				if running.Err() == nil {
					st.Gateways = []health.Gateway{{Name: "g1", ReportsKeys: true}}
				}
				return st, nil
			}}
			maps := func() *topology.Map {
				return &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}}
			}
			old := must(keyring.Append(nil, keyring.KindS3, "old"))
			must(0, os.WriteFile(path, old, 0o600))
			g := must(keyring.Follow(path))
			g.Self.Name = "g1"
			go g.Join(keyring.Cluster{Meta: c.Meta, Maps: maps, Status: c.Status})(running)
			time.Sleep(time.Minute + time.Second/2)
			s := store.New(c.Meta, nil, maps, store.Options{Keys: g})
			must(0, s.CreateBucket(ctx, "me", "bucket", ""))
			must(s.CreateUpload(ctx, &store.Upload{Bucket: "bucket", Key: "k", Encryption: &store.Encryption{Mode: store.SSES3}}))

			full := must(keyring.Append(old, keyring.KindS3, "new"))
			must(0, os.WriteFile(path, full, 0o600))
			if !online { // it has the key, and stops before it uses it
				time.Sleep(2 * time.Second)
				stop()
			}
			report := must(c.Rewrap(ctx, Request{Ring: must(keyring.Parse(full))}))
			var text strings.Builder
			must(0, report.Render(&text))
			unused := !report.of(keyring.Key{Kind: keyring.KindS3, Name: "old"}).UnusedSince.IsZero()
			if report.Rewrapped != 1 || unused != online || strings.Contains(text.String(), "is an old key") {
				t.Errorf("online: %v\n%s", online, &text)
			}
		})
	}
}
