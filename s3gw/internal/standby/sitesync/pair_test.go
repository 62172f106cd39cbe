package sitesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func (s *site) upload(bucket, key string, e *store.Encryption, parts ...string) {
	g, w := s.any(), s.w
	id, err := g.store.CreateUpload(g.ctx, &store.Upload{Bucket: bucket, Key: key, Encryption: e})
	w.must(err)
	var list []store.CompletePart
	for i, content := range parts {
		p, err := g.store.PutPartWith(g.ctx, bucket, key, id, 2*i+1, e.CustomerKey, bodyOf(content))
		w.must(err)
		list = append(list, store.CompletePart{Number: p.Number, ETag: p.ETag})
	}
	_, err = g.store.CompleteUpload(g.ctx, bucket, key, id, list, nil, store.Conditions{CustomerKey: e.CustomerKey})
	w.must(err)
}

func (s *site) remove(bucket, key, version string) {
	s.w.t.Helper()
	g := s.any()
	_, err := g.store.DeleteObject(g.ctx, bucket, key, version, "", store.Conditions{Bypass: true})
	s.w.must(err)
}

func TestStandbyGetsEverything(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		g, ctx := east.any(), t.Context()
		w.must(errors.Join(east.createBucket("plain", ""), east.createBucket("locked", store.VersioningEnabled)))
		large := strings.Repeat("x", inlineBytesMax+1)
		modes := map[string]*store.Encryption{"none": {}, "s3": {Mode: store.SSES3}, "kms": {Mode: store.SSEKMS},
			"shared": {Mode: store.SSEKMS, KeyID: "shared"}, "c": {Mode: store.SSEC, CustomerKey: customerKey}}
		for name, e := range modes {
			_, err := g.put(ctx, store.PutRequest{Bucket: "plain", Key: name, Encryption: e}, name)
			w.must(err)
		}
		east.put("plain", "empty", "")
		for i := range racetest.Scaled(integrationtest.Scaled(t, listRows, 0), 0) + 10 { // more than a page of one key, and of one bucket
			east.put("locked", "many", fmt.Sprint(i))
		}
		w.pair(0)

		east.put("plain", "large", large)
		east.upload("plain", "parts", modes["c"], large[:store.PartBytesMin], large[:store.PartBytesMin], "")
		until := time.Now().Add(time.Hour).Truncate(time.Second)
		w.must(g.store.SetObjectLock(ctx, "locked", &store.DefaultLock{Mode: store.Governance, Days: 1}))
		_, err := g.put(ctx, store.PutRequest{Bucket: "locked", Key: "k", Lock: store.Lock{Mode: store.Compliance, Until: until, Hold: store.HoldOn}}, "locked")
		w.must(err)
		tenant := &directory.Tenant{Name: "acme"}
		secret, err := g.users.CreateTenant(ctx, tenant)
		w.must(err)
		w.must(g.store.CreateBucket(ctx, account.CanonicalOf(tenant.Id), "later", ""))
		w.must(errors.Join(g.store.SetQuota(ctx, "later", store.Quota{Objects: 1}), g.store.PutSetting(ctx, "later", "cors", []byte("rules")),
			g.store.SetLifecycle(ctx, "later", &lifecycle.Config{Rules: []lifecycle.Rule{{ID: "r", Enabled: true, Days: 1}}}),
			g.store.Subscribe(ctx, "later", store.Reader{Name: "search", Keep: time.Hour, KeepChanges: 10}, func(store.Access) ([]byte, error) { return []byte("on"), nil })))
		east.put("later", "k", "later")
		key, err := east.createUser("ann")
		w.must(err)
		temporary, err := g.users.Mint(ctx, session.Claims{Sort: session.OfUser, Account: w.root.Canonical, Parent: key.id, Issued: time.Now().Unix(), Expires: until.Unix()})
		w.must(err)
		w.sync()
		w.agree()

		there := west.any()
		for name := range modes {
			west.has("plain", name, name)
		}
		west.has("plain", "empty", "")
		west.has("plain", "large", large)
		west.has("plain", "parts", strings.Repeat("x", 2*store.PartBytesMin))
		west.has("later", "k", "later")
		for name, want := range map[string]string{"kms": "west-default", "shared": "shared"} {
			if o, err := there.store.HeadObject(ctx, "plain", name, ""); err != nil || o.Encryption.KeyID != want {
				t.Errorf("%s is sealed with %+v, %v", name, o.Encryption, err)
			}
		}
		if o, err := there.store.HeadObject(ctx, "locked", "k", ""); err != nil || o.Lock != (store.Lock{Mode: store.Compliance, Until: until.UTC(), Hold: store.HoldOn}) {
			t.Errorf("the lock is %+v, %v", o.Lock, err)
		}
		if u, err := there.store.BucketUsage(ctx, "plain"); err != nil || u.Uploads+u.PartBytes != 0 || u.Objects != 8 {
			t.Errorf("the usage is %+v, %v", u, err)
		}
		if !there.accepts(key) || !there.accepts(accessKey{id: tenant.RootKeys[0], secret: secret}) {
			t.Error("a key does not work at the standby")
		}
		if _, err := there.users.Lookup(ctx, temporary.AccessKey, temporary.Token); err != nil {
			t.Error("temporary credentials:", err)
		}

		west.promote(false)
		if _, err := there.put(ctx, store.PutRequest{Bucket: "later", Key: "second"}, "x"); !errors.Is(err, store.ErrQuota) {
			t.Error("the quota:", err)
		}
		feed, err := there.store.OpenFeed(ctx, "later")
		w.must(err)
		_, err = feed.Subscription(ctx, "search", 0)
		w.must(err)
	})
}

func TestStandbyRejectsEveryWrite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.must(errors.Join(east.createBucket("empty", ""), east.any().store.SetLifecycle(t.Context(), "bucket", &lifecycle.Config{Rules: []lifecycle.Rule{{ID: "r", Enabled: true, Days: 1}}})))
		east.put("bucket", "k", "one")
		key, err := east.createUser("ann")
		w.must(err)
		w.pair(0)
		west.promote(false)
		// Both gateways of east have cached that it is the primary.
		for _, g := range *east.gateways.Load() {
			ctx := t.Context()
			_, put := g.put(ctx, store.PutRequest{Bucket: "bucket", Key: "k"}, "two")
			_, deleted := g.store.DeleteObject(ctx, "bucket", "k", "", "", store.Conditions{})
			_, tagged := g.store.SetTags(ctx, "bucket", "k", "", map[string]string{"a": "b"})
			_, user := east.createUser("bob")
			for i, err := range []error{put, deleted, tagged, user, east.createBucket("new", ""), g.store.DeleteBucket(ctx, "empty"),
				g.store.PutSetting(ctx, "bucket", "cors", []byte("x")), g.store.SetQuota(ctx, "bucket", store.Quota{Bytes: 1}),
				g.users.DeleteKey(ctx, w.root, key.user, key.id)} {
				if !errors.Is(err, store.ErrStandby) {
					t.Errorf("write %d: %v", i, err)
				}
			}
		}
		time.Sleep(2 * pollEvery)
		if east.any().Admit(t.Context(), Access{Write: true}) != store.ErrStandby {
			t.Error("a write is not rejected early")
		}
		west.halt()
		east.halt()
		time.Sleep(72 * time.Hour)
		east.start()
		_ = east.any().store.Expire(t.Context(), time.Minute)
		east.has("bucket", "k", "one")
	})
}

func TestJobsPauseAtStandby(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		g, running := east.any(), make(chan bool, 10)
		go g.WhileNotStandby(g.ctx, func(ctx context.Context) {
			running <- true
			<-ctx.Done()
			running <- false
		})
		w.pair(0)
		west.promote(false)
		w.sync()
		if len(running) != 2 {
			t.Errorf("%d changes of the job, want a start and an end", len(running))
		}
		east.promote(false)
		w.sync()
		if len(running) != 3 {
			t.Error("the job has not started again")
		}
	})
}

func TestAddErasesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		wantError(t, east.any().Add(ctx, "north", 0), "no target")
		w.must(west.createBucket("theirs", ""))
		west.put("theirs", "k", "x")
		wantError(t, east.any().Add(ctx, "west", 0), "it has objects in bucket theirs; a standby must be empty")
		west.remove("theirs", "k", "")
		w.must(west.any().store.DeleteBucket(ctx, "theirs"))
		_, err := west.any().users.Create(ctx, w.root, directory.User, &directory.Principal{Name: "bob", Path: "/"})
		w.must(err)
		wantError(t, east.any().Add(ctx, "west", 0), `user "bob"`)
		w.must(west.any().users.Delete(ctx, w.root, directory.User, "bob"))
		for _, s := range w.sites {
			if s.status().Role != none || s.m.Load().Stored&topology.StoresSitePair != 0 {
				t.Errorf("%s was changed", s.name)
			}
		}
		w.pair(0)
		wantError(t, west.any().Add(ctx, "east", 0), "is a standby")
		if west.m.Load().Stored&topology.StoresSitePair == 0 {
			t.Error("the map of the standby lacks the pair")
		}
	})
}

func TestCopyOfDeletedBucketIsKept(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, name := t.Context(), strings.Repeat("long", 15)
		w.must(east.createBucket(name, ""))
		_, err := east.any().put(ctx, store.PutRequest{Bucket: name, Key: "k", Encryption: &store.Encryption{Mode: store.SSEC, CustomerKey: customerKey}}, "first")
		w.must(err)
		w.pair(time.Minute)
		o, err := west.any().store.HeadObject(ctx, name, "k", "")
		w.must(err)
		references := store.NewReferences(west.rows) // as the search for orphans does, it remembers the name
		refers := func() bool {
			found, err := references.Refers(ctx, o.Bucket, "k", o.Extents)
			return err == nil && found[0]
		}
		refers()
		east.remove(name, "k", "")
		w.sync()
		w.must(errors.Join(east.any().store.DeleteBucket(ctx, name), east.createBucket(name, "")))
		time.Sleep(2 * time.Second)
		east.put(name, "k", "second")
		time.Sleep(3 * time.Minute)
		west.promote(false)
		w.sync()
		kept := west.status().KeptBuckets
		if len(kept) != 1 || len(kept[0]) > 63 || !refers() {
			t.Fatalf("kept %q; its data is referred to: %t", kept, refers())
		}
		west.has(kept[0], "k", "first")
		west.has(name, "k", "second")
		w.agree()
		east.promote(false)
		west.remove(kept[0], "k", "")
		w.must(west.any().store.DeleteBucket(ctx, kept[0]))
		if kept = west.status().KeptBuckets; kept != nil {
			t.Errorf("still kept: %q", kept)
		}
	})
}

func TestDeletionsAreDelayed(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(errors.Join(east.createBucket("bucket", store.VersioningEnabled), east.any().store.SetObjectLock(ctx, "bucket", nil)))
		o, err := east.any().put(ctx, store.PutRequest{Bucket: "bucket", Key: "held", Lock: store.Lock{Mode: store.Governance, Until: time.Now().Add(time.Hour), Hold: store.HoldOn}}, "one")
		w.must(err)
		w.pair(time.Minute)
		w.must(east.any().store.SetLegalHold(ctx, "bucket", "held", "", false))
		east.remove("bucket", "held", o.Version)
		w.sync()
		west.has("bucket", "held", "one")
		w.agree()
		time.Sleep(70 * time.Second)
		if left := west.versions("bucket", ""); left != nil {
			t.Errorf("left: %+v", left)
		}
	})
}

type withoutKMS struct{ store.Keys }

func (k withoutKMS) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	if mode == store.SSEKMS {
		return "", nil, store.ErrNoSuchEncryptionKey
	}
	return k.Keys.Seal(ctx, mode, name, data, aad)
}

// A change that cannot be sent holds back the time, and nothing else.
func TestFailuresAreNamed(t *testing.T) {
	if testing.Short() {
		t.Skip("polls for minutes of virtual time")
	}
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, keys := t.Context(), west.keys
		west.halt()
		west.keys = withoutKMS{keys}
		west.start()
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		began := time.Now()
		_, err := east.any().put(ctx, store.PutRequest{Bucket: "bucket", Key: "kms", Encryption: &store.Encryption{Mode: store.SSEKMS}}, "secret")
		w.must(err)
		lost := east.put("bucket", "damaged", "gone")
		w.must(east.stripes.DeleteStripes(ctx, lost.Bucket, lost.Key, lost.Extents))
		east.put("bucket", "other", "arrives")
		time.Sleep(behindAfter + time.Second)
		west.has("bucket", "other", "arrives")
		for _, s := range w.sites {
			if status := s.status(); status.CompleteUpTo.After(began) || !strings.HasPrefix(status.Problem, "2 changes cannot be sent") || s.any().Report().Behind == "" {
				t.Errorf("%s: %+v", s.name, status)
			}
		}
		if waiting, err := west.any().Promote(ctx, false); err != nil || !strings.Contains(waiting, "complete only up to") {
			t.Errorf("promote: %q, %v", waiting, err)
		}
		east.remove("bucket", "damaged", "")
		time.Sleep(time.Minute)
		wantError(t, errors.New(west.status().Problem), "add one for aws:kms to the keyring")
		west.halt()
		west.keys = keys
		west.start()
		w.sync()
		w.agree()
	})
}

func TestVerifyReadsBothSites(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "k", "intact")
		w.pair(0)
		for _, data := range west.stripes.data {
			data[0] ^= 1
		}
		if got := west.differences(true); !slices.Equal(got, []string{`differs bucket bucket, key "k" the content differs: ` + differsAdvice}) || east.differences(false) != nil {
			t.Errorf("%q", got)
		}
		w.tap.Store(new(func(operation string, _ []byte) error {
			if operation == opPut {
				return errLink
			}
			return nil
		}))
		east.put("bucket", "new", "x")
		if got := west.differences(false); !slices.Equal(got, []string{`only there bucket bucket, key "new"`}) {
			t.Errorf("%q", got)
		}
	})
}

// A request that arrives after its sender has timed out must not undo what was sent since.
func TestLateRequestRevivesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.pair(0)
		held := make(chan []byte, 1)
		w.tap.Store(new(func(operation string, body []byte) error {
			if operation == opPut && len(held) == 0 {
				held <- body
				return errLink
			}
			return nil
		}))
		key, err := east.createUser("ann")
		w.must(err)
		w.sync()
		w.must(east.any().users.DeleteKey(t.Context(), w.root, key.user, key.id))
		w.sync()
		_, err = west.any().Handle(t.Context(), opPut, bytes.NewReader(<-held))
		w.must(err)
		w.agree()
		if west.any().accepts(key) {
			t.Error("the key works again")
		}
	})
}

func TestRestoredPrimaryErasesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		revoked, err := east.createUser("ann")
		w.must(err)
		w.pair(0)
		restore := east.snapshot()
		east.put("bucket", "before", "kept")
		later, err := east.createUser("bob")
		w.must(errors.Join(err, east.any().users.DeleteKey(ctx, w.root, revoked.user, revoked.id)))
		w.sync()
		east.halt()
		restore()
		w.cut.Store(true)
		east.start()
		for i := range 50 { // many more changes than it has lost
			east.put("bucket", fmt.Sprint("after", i), "kept too")
			time.Sleep(time.Second)
		}
		w.cut.Store(false)
		w.await("both say that there is no primary", func() bool {
			return strings.Contains(east.status().Problem, "neither site") && strings.Contains(west.status().Problem, "neither site")
		})
		time.Sleep(2 * time.Second)
		if east.any().accepts(revoked) || east.any().Report().Behind == "" {
			t.Error("the restored site serves users, or is healthy")
		}
		_, err = east.any().Promote(ctx, false)
		wantError(t, err, "the other one has the newer state")
		west.promote(false)
		w.sync()
		for _, s := range w.sites {
			s.has("bucket", "before", "kept")
			s.has("bucket", "after49", "kept too")
			if s.any().accepts(revoked) || !s.any().accepts(later) {
				t.Errorf("the keys of %s are outdated", s.name)
			}
		}
	})
}

func TestConflictsAndChoices(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "deleted", "old")
		east.put("bucket", "replaced", "old")
		east.put("bucket", "tagged", "old")
		key, err := east.createUser("ann")
		w.must(err)
		w.pair(0)
		w.cut.Store(true)
		_, err = west.any().Promote(ctx, false)
		wantError(t, err, "With --accept-missing-writes this site becomes the primary alone, and writes from")
		west.promote(true)
		for _, s := range w.sites {
			g := s.any()
			_, err := g.put(ctx, store.PutRequest{Bucket: "bucket", Key: "lock", Conditions: store.Conditions{IfNoneMatch: []string{"*"}},
				Encryption: &store.Encryption{Mode: store.SSEC, CustomerKey: customerKey}}, s.name)
			w.must(err)
			_, err = g.store.SetTags(ctx, "bucket", "tagged", "", map[string]string{"by": s.name})
			w.must(errors.Join(err, g.users.PutInline(ctx, w.root, directory.User, "ann", s.name, `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}`)))
			time.Sleep(time.Second)
		}
		east.remove("bucket", "deleted", "")
		east.put("bucket", "replaced", "new")
		w.must(east.any().users.DeleteKey(ctx, w.root, key.user, key.id))
		created, err := east.createUser("bob")
		w.must(err)
		w.cut.Store(false)
		w.sync()
		w.agree()
		if g := west.any(); g.accepts(key) || !g.accepts(created) || west.status().Forced {
			t.Error("the former primary's changes of keys were not taken")
		}
		west.has("bucket", "lock", "west")
		west.has("bucket", "replaced", "new")
		west.has("bucket", "deleted", "old")
		w.await("the health status has the conflicts", func() bool { return west.any().Report().Conflicts })

		east.promote(false) // the conflicts stay where they were found
		var got []string
		for _, c := range east.conflicts() {
			got = append(got, fmt.Sprint(c.Kind, " ", c.Key+c.Name, " ", c.Conditional))
			if c.Kind == replication.ConflictIdentity {
				wantError(t, east.any().Resolve(ctx, c.ID, true), "nothing to choose")
			} else if err := west.any().Resolve(ctx, c.ID, true); !errors.Is(err, store.ErrStandby) {
				t.Errorf("choosing at the standby: %v", err)
			}
			w.must(east.any().Resolve(ctx, c.ID, c.Kind != replication.ConflictIdentity))
		}
		slices.Sort(got)
		if !slices.Equal(got, []string{"attributes tagged false", "deletion deleted false", `identity user "ann" of account root false`, "write lock true"}) {
			t.Errorf("%q", got)
		}
		w.sync()
		time.Sleep(5 * time.Second)
		west.has("bucket", "lock", "east")
		o, err := west.any().store.HeadObject(ctx, "bucket", "tagged", "")
		if err != nil || o.Tags["by"] != "east" || len(west.versions("bucket", "lock")) != 3 || west.versions("bucket", "deleted") != nil || west.conflicts() != nil {
			t.Errorf("after the choices: %v, %v, %+v", err, o.Tags, west.versions("bucket", ""))
		}
	})
}

func TestInterruptedSwitchOverResumes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		east.put("bucket", "k", "one")
		if waiting, err := west.any().askToYield(t.Context()); err != nil || waiting == "" {
			t.Fatalf("%q, %v", waiting, err)
		}
		if _, err := east.any().put(t.Context(), store.PutRequest{Bucket: "bucket", Key: "k"}, "two"); !errors.Is(err, store.ErrSitePaused) {
			t.Error("during the pause:", err)
		}
		time.Sleep(yieldFor + 2*tickEvery)
		east.put("bucket", "k", "three")
	})
}

func TestSplitsAndNewShards(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.must(east.createBucket("bucket", ""))
		w.pair(0)
		for _, s := range w.sites {
			s.changeMap(func(m *topology.Map) { m.Shards = make([]topology.Shard, 4) })
			g := s.any()
			go g.store.RunPartitions(g.ctx, 1<<30)
		}
		time.Sleep(2 * tickEvery)
		for i := range 20 {
			east.put("bucket", fmt.Sprint(i), "x")
			if i == 10 {
				for _, s := range w.sites {
					g := s.any()
					w.must(errors.Join(g.store.SplitPartition(g.ctx, "bucket", 0), g.store.MovePartition(g.ctx, "bucket", 1, 3)))
				}
			}
			time.Sleep(time.Second)
		}
		west.promote(false)
		for i := range 20 {
			west.has("bucket", fmt.Sprint(i), "x")
			if _, err := east.any().put(t.Context(), store.PutRequest{Bucket: "bucket", Key: fmt.Sprint(i)}, "y"); !errors.Is(err, store.ErrStandby) {
				t.Errorf("key %d: %v", i, err)
			}
		}
	})
}

func TestRemove(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		w.must(east.createBucket("bucket", ""))
		east.put("bucket", "k", "one")
		w.pair(time.Hour)
		wantError(t, west.any().Remove(ctx, false), "at the primary first")
		w.must(east.any().Remove(ctx, false))
		east.remove("bucket", "k", "")
		w.await("the standby knows", func() bool { return strings.Contains(west.status().Problem, "has left the pair") })
		w.must(west.any().Remove(ctx, false))
		west.put("bucket", "own", "two")
		time.Sleep(time.Minute)
		calls := w.calls.Load()
		time.Sleep(time.Minute)
		west.has("bucket", "k", "one")
		if w.calls.Load() != calls || west.any().Report().Behind != "" {
			t.Error("the sites still depend on each other")
		}
		wantError(t, east.any().Add(ctx, "west", 0), "must be empty")
	})
}
