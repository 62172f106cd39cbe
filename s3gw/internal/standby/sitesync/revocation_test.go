package sitesync

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/placement/topology"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
)

const trustRoot = `{"Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`

func (s *site) createRole(name string) error {
	g := s.any()
	_, err := g.users.Create(g.ctx, s.w.root, directory.Role, &directory.Principal{Name: name, Path: "/", Trust: trustRoot, SessionSecondsMax: 3600})
	return err
}

func (s *site) principal(sort directory.Sort, name string) *directory.Principal {
	g := s.any()
	p, err := g.users.Find(g.ctx, s.w.root, sort, name)
	s.w.must(err)
	return p
}

// A revocation at one site holds although the other has changed the same identity.
func TestRevocationsOfBothSitesHold(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, old, now := t.Context(), east.any().users, west.any().users
		keys := map[string]accessKey{}
		for _, name := range []string{"leaked", "renamed", "gone", "gone-with-key", "disabled", "calm"} {
			key, err := east.createUser(name)
			w.must(err)
			keys[name] = key
		}
		newKey := func(users *directory.Directory, user string) accessKey {
			id, secret, _, err := users.CreateKey(ctx, w.root, user)
			w.must(err)
			return accessKey{user, id, secret}
		}
		const issuer = "https://issuer.example"
		addProvider := func(users *directory.Directory) error {
			return users.PutProvider(ctx, w.root, issuer, false, func(*directory.Provider) error { return nil })
		}
		w.must(errors.Join(east.createRole("replaced"), addProvider(old)))
		w.pair(0)
		w.cut.Store(true)
		west.promote(true)
		time.Sleep(time.Second)

		w.must(now.DeleteKey(ctx, w.root, "leaked", keys["leaked"].id))
		successor, harmless := newKey(old, "leaked"), newKey(old, "calm")
		w.must(errors.Join(now.PutInline(ctx, w.root, directory.User, "renamed", "stop", directory.DenyAll),
			old.Rename(ctx, w.root, directory.User, "renamed", "free", "")))
		for _, name := range []string{"gone", "gone-with-key"} {
			w.must(errors.Join(old.DeleteKey(ctx, w.root, name, keys[name].id), old.Delete(ctx, w.root, directory.User, name)))
		}
		w.must(now.DeleteKey(ctx, w.root, "gone", keys["gone"].id))
		ofDeleted := newKey(now, "gone-with-key")
		newKey(now, "disabled")
		w.must(errors.Join(old.SetDenial(ctx, w.root, directory.User, "disabled", "stop", "", true),
			old.PutInline(ctx, w.root, directory.User, "disabled", "more", strings.Replace(directory.DenyAll, "Deny", "Allow", 1))))
		w.must(errors.Join(old.Delete(ctx, w.root, directory.Role, "replaced"), east.createRole("replaced"), now.SetTrust(ctx, w.root, "replaced", trustRoot)))
		w.must(errors.Join(old.DeleteProvider(ctx, w.root, issuer), now.PutProvider(ctx, w.root, issuer, true, func(*directory.Provider) error { return nil })))
		w.cut.Store(false)
		w.sync()
		time.Sleep(directory.CacheFor)
		w.agree()

		for _, s := range w.sites {
			g := s.any()
			for _, key := range []accessKey{successor, keys["renamed"], ofDeleted} {
				if g.accepts(key) {
					t.Errorf("%s accepts a key of %s", s.name, key.user)
				}
			}
			if !g.accepts(harmless) {
				t.Errorf("%s rejects the new key of a user whom the primary has not changed", s.name)
			}
			if s.principal(directory.User, "gone") != nil || s.principal(directory.Role, "replaced") != nil {
				t.Errorf("%s has the deleted user or role", s.name)
			}
			if inline := s.principal(directory.User, "disabled").Inline; len(inline) != 1 || inline[0].Name != "stop" {
				t.Errorf("the inline policies at %s are %v", s.name, inline)
			}
			if providers, err := g.users.Providers(ctx, w.root); err != nil || len(providers) != 0 {
				t.Errorf("%s has the providers %v, %v", s.name, providers, err)
			}
		}
		var names []string
		for _, c := range west.conflicts() {
			names = append(names, c.Name)
		}
		if !slices.Contains(names, fmt.Sprintf("access key %q", successor.id)) {
			t.Errorf("the conflicts are about %q", names)
		}
	})
}

// A former primary that offers every difference lacks what was created after the promotion.
func TestNewRoleIsNotTakenForDeleted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		w.pair(0)
		w.cut.Store(true)
		west.changeMap(func(m *topology.Map) { m.Generation++ })
		west.promote(true)
		time.Sleep(time.Second)
		w.must(west.createRole("new"))
		w.cut.Store(false)
		w.sync()
		if west.principal(directory.Role, "new") == nil {
			t.Error("the role was deleted")
		}
	})
}

func TestRestoredStandbyServesNoUser(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		key, err := east.createUser("ann")
		w.must(err)
		w.pair(0)
		west.changeMap(func(m *topology.Map) { m.Generation++ })
		if west.any().accepts(key) {
			t.Error("a key works before the site has caught up")
		}
		w.await("it works again", func() bool { return west.any().accepts(key) })
	})
}

func TestRevocationReachesFullStandby(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, g := t.Context(), east.any()
		key, err := east.createUser("ann")
		w.must(errors.Join(err, east.createBucket("bucket", "")))
		w.pair(0)
		west.rows.full.Store(true)
		w.must(errors.Join(g.users.DeleteKey(ctx, w.root, key.user, key.id), g.store.PutSetting(ctx, "bucket", "policy", []byte("strict"))))
		w.sync()
		w.agree()
	})
}

// The index entries of a batch of users can exceed one transaction.
func TestUsersWithManyGroupsAreTaken(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx, g := t.Context(), east.any()
		_, err := g.users.Create(ctx, w.root, directory.User, &directory.Principal{Name: "ann", Path: directory.MinIOPath})
		w.must(err)
		for i := range 150 {
			_, err := g.users.Create(ctx, w.root, directory.Group, &directory.Principal{Name: fmt.Sprint(i), Path: "/"})
			w.must(errors.Join(err, g.users.Join(ctx, w.root, "ann", fmt.Sprint(i))))
		}
		w.pair(0)
		items, _, err := g.identities.List(ctx, []byte("iu"), 1)
		w.must(err)
		state, err := g.identities.Export(ctx, items[0].Row)
		w.must(err)
		there := west.any()
		st, err := there.read(ctx)
		w.must(err)
		_, err = there.identities.Put(ctx, st.Step, slices.Repeat([]*directory.RowState{state}, pageRows))
		w.must(err)
	})
}

func TestFormerSitesRejectEachOthersSessions(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		ctx := t.Context()
		key, err := east.createUser("ann")
		w.must(err)
		w.pair(0)
		w.must(errors.Join(east.any().Remove(ctx, false), west.any().Remove(ctx, false)))
		for _, issuer := range w.sites {
			c, err := issuer.any().users.Mint(ctx, session.Claims{Sort: session.OfUser, Account: w.root.Canonical, Parent: key.id,
				Issued: time.Now().Unix(), Expires: time.Now().Add(time.Hour).Unix()})
			w.must(err)
			for _, s := range w.sites {
				if _, err := s.any().users.Lookup(ctx, c.AccessKey, c.Token); (err == nil) != (s == issuer) {
					t.Errorf("a session of %s at %s: %v", issuer.name, s.name, err)
				}
			}
		}
	})
}
