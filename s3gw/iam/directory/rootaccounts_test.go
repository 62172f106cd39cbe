package directory

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
)

var noLog = slog.New(slog.DiscardHandler)

// unboundKey gives a user an access key that records no root key, as earlier releases do.
func (w *world) unboundKey(t *testing.T, a *iam.Account, user string) string {
	t.Helper()
	id := newAccessKey()
	_, err := w.one.ImportKey(t.Context(), a, user, ImportedKey{ID: id, Secret: "12345678"})
	must(t, err)
	must(t, w.one.alterKey(t.Context(), a, user, id, func(ch *change, _ *Principal, k *AccessKey) error {
		k.Root = nil
		return ch.put(accessKeyRow(id), k)
	}))
	return id
}

func TestOnlyKeysOfAPresentRootKeyAreBound(t *testing.T) {
	long := strings.Repeat("r", 70)
	for _, c := range []struct {
		what, account, user, path, policy, rootKey string
		stops                                      bool
	}{
		{"the root's user", iam.RootID, "ROOT", MinIOPath, RootPolicy, "ROOT", true},
		{"a root key that IAM rejects as a name", iam.RootID, "a_b" + MinIOSuffix("a:b"), MinIOPathOf("a:b"), RootPolicy, "a:b", true},
		{"a name that another import has", iam.RootID, "ROOT-12345678" + MinIOSuffix("ROOT"), MinIOPathOf("ROOT"), RootPolicy, "ROOT", true},
		{"a shortened name", iam.RootID, long[:46] + "-12345678" + MinIOSuffix(long), MinIOPathOf(long), RootPolicy, long, true},
		{"a name that only starts with the id", iam.RootID, "ROOT2", MinIOPath, RootPolicy, "ROOT", false},
		{"a key in [[accounts]]", "222", "OTHER", MinIOPath, RootPolicy, "ROOT", true},
		{"the root of MinIO or of the other site", iam.RootID, "minioadmin", MinIOPath, RootPolicy, "ROOT", false},
		{"the root key of another account", "222", "ROOT", MinIOPath, RootPolicy, "ROOT", false},
		{"a user with only the name", iam.RootID, "ROOT", MinIOPath, "own", "ROOT", false},
		{"a user outside MinIO's path", iam.RootID, "ROOT", "/", RootPolicy, "ROOT", false},
		{"a gateway without a root key", "222", "ann", "/", RootPolicy, "", false},
	} {
		t.Run(c.what, func(t *testing.T) {
			w, ctx := newWorld(t), t.Context()
			gateway := func(rootKey, otherKey string) *Directory {
				accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: rootKey, SecretKey: "root-secret"},
					[]iam.AccountConfig{{ID: "222", Keys: []iam.KeyConfig{{AccessKey: otherKey, SecretKey: "x"}}}})
				must(t, err)
				return New(w.meta, accounts, Options{Clock: w.one.clock})
			}
			w.home = w.one.AccountByID(c.account)
			_, err := w.one.Create(ctx, w.home, User, &Principal{Name: c.user, Path: c.path})
			must(t, err)
			must(t, w.one.PutInline(ctx, w.home, User, c.user, c.policy, allowAll))
			key := w.unboundKey(t, w.home, c.user)
			temporary := w.mintFor(t, session.Claims{Sort: session.OfUser, Parent: key, ParentImported: w.now.Load()})

			must(t, gateway(c.rootKey, "OTHER").BindRootAccounts(ctx, noLog))
			added, _, _, err := gateway(c.rootKey, "OTHER").CreateKey(ctx, w.home, c.user)
			must(t, err)
			changed := gateway("ANOTHER", "YET-ANOTHER")
			must(t, changed.BindRootAccounts(ctx, noLog))
			for _, cred := range []session.Credentials{{AccessKey: key}, temporary, {AccessKey: added}} {
				if _, err := gateway(c.rootKey, "OTHER").Lookup(ctx, cred.AccessKey, cred.Token); err != nil {
					t.Errorf("%s with the same ids: %v", cred.AccessKey, err)
				}
				if _, err := changed.Lookup(ctx, cred.AccessKey, cred.Token); c.stops && !errors.Is(err, errRootReplaced) || !c.stops && err != nil {
					t.Errorf("%s with other ids: %v", cred.AccessKey, err)
				}
			}
		})
	}
}

func TestKeysOfASuspendedTenantsRootAreBound(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	lab := w.tenant(t)
	w.rootAccount(t, lab.Account(), lab.RootKeys[0], "service")
	key := w.unboundKey(t, lab.Account(), lab.RootKeys[0])
	_, err := w.one.SuspendTenant(ctx, "lab", true)
	must(t, err)
	must(t, w.two.BindRootAccounts(ctx, noLog))
	_, err = w.one.SuspendTenant(ctx, "lab", false)
	must(t, err)
	_, err = w.one.Lookup(ctx, key, "")
	must(t, err)
	_, _, err = w.one.RotateRootKey(ctx, "lab", 0)
	must(t, err)
	if _, err := w.one.Lookup(ctx, key, ""); !errors.Is(err, errRootReplaced) {
		t.Errorf("after the rotation: %v", err)
	}
}

func TestBindingSkipsDamagedRowsAndKeepsRecordedRoots(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.rootAccount(t, w.home, "ROOT", "damaged")
	_, err := w.one.ImportKey(ctx, w.home, "ROOT", ImportedKey{ID: "recorded", Secret: "12345678"})
	must(t, err)
	key := w.unboundKey(t, w.home, "ROOT")
	must(t, w.one.commit(ctx, unaudited, &meta.Txn{Puts: []meta.Put{
		{Key: accessKeyRow("damaged"), Value: []byte{0xff}}, {Key: keyOf(w.home, byte(User), "damaged"), Value: []byte{0xff}}}}))
	w.one.SetSecret(iam.KeyConfig{AccessKey: "ROOT", SecretKey: "another-secret"})
	must(t, w.one.BindRootAccounts(ctx, noLog))
	for id, want := range map[string]bool{"recorded": true, key: false} {
		k := &AccessKey{}
		_, err := w.one.get(ctx, accessKeyRow(id), k)
		must(t, err)
		if predates, err := w.one.PredatesRootSecret(ctx, k); k.Root == nil || predates != want || err != nil {
			t.Errorf("%s records %v, and predates the secret: %t, %v", id, k.Root, predates, err)
		}
	}
}

func TestKeysOfARootKeyThatExpiresAreNotBound(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	lab := w.tenant(t)
	w.rootAccount(t, lab.Account(), lab.RootKeys[0], "service")
	key := w.unboundKey(t, lab.Account(), lab.RootKeys[0])
	_, _, err := w.one.RotateRootKey(ctx, "lab", 24*time.Hour)
	must(t, err)
	must(t, w.one.BindRootAccounts(ctx, noLog))
	later := New(w.meta, w.one.Static, Options{Clock: func() time.Time { return w.one.clock().Add(48 * time.Hour) }})
	if _, err := later.Lookup(ctx, "service", ""); !errors.Is(err, errRootReplaced) {
		t.Errorf("the bound key after the overlap: %v", err)
	}
	if _, err := later.Lookup(ctx, key, ""); err != nil {
		t.Errorf("the unbound key after the overlap: %v", err)
	}
}

// killedAfter fails all commits but the first ones.
type killedAfter struct {
	meta.Store
	commits int
}

func (k *killedAfter) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	k.commits--
	if k.commits < 0 {
		return ashlar.E("test", "", ashlar.Invalid, errors.New("killed"))
	}
	return k.Store.Commit(ctx, shard, txn)
}

func TestStep8BindsAllServiceAccountsAfterAKill(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.rootAccount(t, w.home, "ROOT", "service")
	keys := []string{w.unboundKey(t, w.home, "ROOT"), w.unboundKey(t, w.home, "ROOT"), w.unboundKey(t, w.home, "ROOT")}
	bound := func() (n int) {
		for _, id := range keys {
			k := &AccessKey{}
			_, err := w.one.get(ctx, accessKeyRow(id), k)
			must(t, err)
			if k.Root != nil {
				n++
			}
		}
		return n
	}
	bind := func(commits int) error {
		return New(&killedAfter{w.meta, commits}, w.one.Static, Options{Clock: w.one.clock}).BindRootAccounts(ctx, noLog)
	}
	if err := bind(1); err == nil || bound() != 1 {
		t.Fatalf("the killed gateway has bound %d keys: %v", bound(), err)
	}
	if err := bind(2); err != nil || bound() != len(keys) {
		t.Errorf("the next one leaves %d keys bound: %v", bound(), err)
	}
	must(t, bind(0)) // a later start writes nothing
}
