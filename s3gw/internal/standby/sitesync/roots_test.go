package sitesync

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
)

func (s *site) replaceRootKey(id string) {
	s.halt()
	s.rootKey = id
	s.start()
}

func (s *site) createServiceAccount(id string) accessKey {
	g, key := s.any(), accessKey{s.rootKey, id, "12345678"}
	if s.principal(directory.User, key.user) == nil {
		_, err := g.users.Create(g.ctx, s.w.root, directory.User, &directory.Principal{Name: key.user, Path: directory.MinIOPath})
		s.w.must(err)
		s.w.must(g.users.PutInline(g.ctx, s.w.root, directory.User, key.user, directory.RootPolicy, directory.DenyAll))
	}
	_, err := g.users.ImportKey(g.ctx, s.w.root, key.user, directory.ImportedKey{ID: key.id, Secret: key.secret})
	s.w.must(err)
	return key
}

// A service account works at both sites exactly while one of them has its root key.
func TestServiceAccountsEndWithTheirRootKeyAtBothSites(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, first, second *site) {
		random := seedtest.Rand(t)
		first.replaceRootKey("before-the-pair")
		keys := []accessKey{first.createServiceAccount("oldest")}
		time.Sleep(time.Second)
		first.replaceRootKey("east")
		second.replaceRootKey("west")
		w.pair(0)
		for i := range racetest.Scaled(12, 5) {
			keys = append(keys, first.createServiceAccount(fmt.Sprint("service", i)))
			w.sync()
			switch random.IntN(5) {
			case 0:
				second.promote(false)
				first, second = second, first
			case 1:
				second.halt()
				second.wipe()
				second.start()
			case 2:
				w.cut.Store(true)
				second.promote(true)
				first, second = second, first
				fallthrough
			default:
				w.sites[random.IntN(2)].replaceRootKey(fmt.Sprint("root", i))
			}
			w.cut.Store(false)
			time.Sleep(3 * healthEvery)
			w.sync()
			for _, s := range w.sites {
				for _, key := range keys {
					if want := key.user == first.rootKey || key.user == second.rootKey; s.any().accepts(key) != want {
						t.Fatalf("round %d: %s of %s works at %s: %t", i, key.id, key.user, s.name, !want)
					}
				}
			}
		}
	})
}

var rootKeysDiffer = setup{status: health.Status{Codes: []health.Code{{Code: health.RootKeysDiffer}}}}

// importServiceAccount adds a key of MinIO's root, which is unbound while the site has another root key.
func (s *site) importServiceAccount(root string) accessKey {
	defer func(own string) { s.rootKey = own }(s.rootKey)
	s.rootKey = root
	return s.createServiceAccount("imported")
}

// bindWith starts the binding on a further gateway that has a root key. The result is closed when that ends.
func (s *site) bindWith(rootKey string) <-chan struct{} {
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: rootKey, SecretKey: "secret of " + s.name}, s.accounts)
	s.w.must(err)
	g, done := s.any(), make(chan struct{})
	config := g.cfg
	config.Directory = directory.New(&process{s.rows, g.ctx}, accounts, directory.Options{Keys: s.keys, Maps: s.m.Load})
	go func() {
		defer close(done)
		New(config).BindRootAccounts(g.ctx, slog.New(slog.DiscardHandler))
	}()
	return done
}

func hasEnded(task <-chan struct{}) bool {
	select {
	case <-task:
		return true
	default:
		return false
	}
}

func TestRollingRestartToTheImportedRootKeyRevokesNothing(t *testing.T) {
	for _, status := range []setup{rootKeysDiffer, {}} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			key := east.importServiceAccount("minioadmin")
			time.Sleep(time.Second)
			w.pair(0)
			time.Sleep(2 * healthEvery)
			wantAccepted := func(when string) {
				time.Sleep(revokeEvery + 2*bindAfter)
				w.sync()
				if !east.any().accepts(key) || !west.any().accepts(key) {
					t.Fatal("the key is rejected", when)
				}
			}
			east.setup.change(func(u *setup) { *u = status })
			east.bindWith("minioadmin")
			wantAccepted("during the restart")

			east.replaceRootKey("minioadmin")
			east.setup.change(func(u *setup) { *u = setup{} })
			east.bindWith("minioadmin")
			wantAccepted("after the restart")
			east.replaceRootKey("another")
			w.await("the key is revoked", func() bool { return !east.any().accepts(key) && !west.any().accepts(key) })
		})
	}
}

func TestBindingWaitsUntilTheRootKeyIsConfirmed(t *testing.T) {
	for name, doubt := range map[string]func(*site){
		"root keys differ": func(s *site) { s.setup.change(func(u *setup) { *u = rootKeysDiffer }) },
		"no status":        func(s *site) { s.setup.change(func(u *setup) { u.statusErr = errLink }) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world, east, _ *site) {
				key := east.importServiceAccount("minioadmin")
				task := east.bindWith("minioadmin")
				time.Sleep(2*healthEvery + time.Second) // the status lags behind the start
				doubt(east)
				time.Sleep(3 * bindAfter)
				if !east.any().accepts(key) || hasEnded(task) {
					t.Fatal("the key was bound")
				}
				east.setup.change(func(u *setup) { *u = setup{} })
				east.changeMap(func(m *topology.Map) { m.Level = topology.Level6 })
				time.Sleep(2 * bindAfter)
				if east.any().accepts(key) || !hasEnded(task) {
					t.Error("the key was not bound, or the task has not ended")
				}
			})
		})
	}
}

func TestBindingNeedsASourceOfTheStatus(t *testing.T) {
	inWorld(t, func(t *testing.T, _ *world, east, _ *site) {
		config := east.any().cfg
		if !New(config).mayBind(t.Context()) {
			t.Fatal("a gateway with a status may not bind")
		}
		config.Health = nil
		if New(config).mayBind(t.Context()) {
			t.Error("a gateway without a status may bind")
		}
	})
}

func TestStandbyBindsOnlyAfterItsPromotion(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		west.replaceRootKey("west")
		key := east.importServiceAccount("west")
		w.pair(0)
		w.sync()
		task := west.bindWith("west")
		time.Sleep(3 * bindAfter)
		if hasEnded(task) || west.any().mayBind(t.Context()) {
			t.Fatal("the standby has bound the key, or tries to")
		}
		west.promote(false)
		time.Sleep(2 * bindAfter)
		w.sync()
		if !hasEnded(task) || !east.any().accepts(key) || !west.any().accepts(key) {
			t.Fatal("the task has not ended, or the key is rejected although the primary has its root key")
		}
		west.replaceRootKey("another")
		w.await("the key is revoked", func() bool { return !east.any().accepts(key) && !west.any().accepts(key) })
	})
}

func TestUnconfirmedRootKeyRevokesNothing(t *testing.T) {
	for _, doubt := range []setup{{statusErr: errLink}, {status: health.Status{Codes: []health.Code{{Code: health.RootKeysDiffer}}}}} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			key := east.createServiceAccount("service")
			w.pair(0)
			time.Sleep(healthEvery)
			east.setup.change(func(u *setup) { *u = doubt })
			east.replaceRootKey("mistaken")
			w.sync()
			if problem := east.status().Problem; !west.any().accepts(key) || problem != errRootsUnconfirmed.Error() {
				t.Errorf("the key was revoked, or the problem is %q", problem)
			}
			east.setup.change(func(u *setup) { *u = setup{} })
			w.await("the key is revoked", func() bool { return !west.any().accepts(key) })
		})
	}
}
