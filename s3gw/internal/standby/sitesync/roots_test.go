package sitesync

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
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

func TestServiceAccountsThatAreBoundLaterEndAtBothSites(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		east.replaceRootKey("east")
		west.replaceRootKey("west")
		east.createServiceAccount("service")
		east.replaceRootKey("interim")
		key := accessKey{"east", "unbound", "12345678"}
		_, err := east.any().users.ImportKey(t.Context(), w.root, key.user, directory.ImportedKey{ID: key.id, Secret: key.secret})
		w.must(err)
		east.replaceRootKey("east")
		w.pair(0)
		w.sync()
		for _, s := range w.sites {
			g := s.any()
			go g.WhileNotStandby(g.ctx, func(ctx context.Context) { g.users.BindRootAccounts(ctx, slog.New(slog.DiscardHandler)) })
		}
		time.Sleep(3 * healthEvery)
		w.sync()
		if !east.any().accepts(key) || !west.any().accepts(key) {
			t.Fatal("the key is rejected although the primary has its root key")
		}
		east.replaceRootKey("another")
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
