package directory

import (
	"context"
	"encoding/base64"
	"errors"
	"reflect"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

var errInjected = errors.New("injected")

// intercepted calls before ahead of each read of a row or of a sealed secret, which fails with its result.
type intercepted struct {
	meta.Store
	store.Keys
	before func(rowKey []byte) error
}

func (i intercepted) Get(ctx context.Context, s ashlar.ShardID, key []byte) (meta.Row, error) {
	if err := i.before(key); err != nil {
		return meta.Row{}, err
	}
	return i.Store.Get(ctx, s, key)
}

func (i intercepted) Open(ctx context.Context, mode store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	if err := i.before(nil); err != nil {
		return sse.Key{}, err
	}
	return i.Keys.Open(ctx, mode, name, sealed, aad)
}

// addKeyring seals the secrets that are stored from now on.
func (w *world) addKeyring(t *testing.T) {
	ring, err := keyring.Parse([]byte("sse-s3 one " + base64.StdEncoding.EncodeToString(make([]byte, 32))))
	must(t, err)
	w.one.keys, w.two.keys = ring, ring
}

// intercepting returns a new gateway.
func (w *world) intercepting(before func(rowKey []byte) error) *Directory {
	i := intercepted{w.meta, w.one.keys, before}
	return New(i, w.one.Static, Options{Clock: w.one.clock, Sleep: w.pass, Keys: i})
}

// sweep calls op at a new gateway whose first read fails, then at one whose second does, and so on.
// Each time op must return that failure, and in the end it must succeed.
func (w *world) sweep(t *testing.T, name string, op func(*Directory) error) {
	t.Helper()
	for failAt := 1; ; failAt++ {
		calls := 0
		err := op(w.intercepting(func([]byte) error {
			calls++
			if calls == failAt {
				return errInjected
			}
			return nil
		}))
		if calls < failAt {
			if err != nil || failAt == 1 {
				t.Errorf("%s, with %d reads: %v", name, calls, err)
			}
			return
		}
		if !errors.Is(err, errInjected) {
			t.Fatalf("%s, read %d fails: %v", name, failAt, err)
		}
	}
}

// rootAccount gives an account's root key a service account.
func (w *world) rootAccount(t *testing.T, a *iam.Account, rootKey, id string) {
	_, err := w.one.Create(t.Context(), a, User, &Principal{Name: rootKey, Path: MinIOPath})
	must(t, err)
	must(t, w.one.PutInline(t.Context(), a, User, rootKey, RootPolicy, allowAll))
	_, err = w.one.ImportKey(t.Context(), a, rootKey, ImportedKey{ID: id, Secret: "12345678"})
	must(t, err)
}

// A row that cannot be read may have a denial, and is no proof that the credential has ended. So the
// lookup fails with that error, and the gateway remembers nothing of it.
func TestLookupWithEachReadFailing(t *testing.T) {
	c, ctx := newChain(t), t.Context()
	c.addKeyring(t)
	_, err := c.one.CreatePolicy(ctx, c.home, "managed", "/", "", allowAll)
	must(t, err)
	arn := iam.ARN(c.home, "policy", "/", "managed")
	must(t, errors.Join(
		c.one.Attach(ctx, c.home, User, "ann", arn), c.one.Attach(ctx, c.home, Group, "staff", arn), c.one.Attach(ctx, c.home, Role, "last", arn),
		c.one.SetBoundary(ctx, c.home, User, "ann", arn), c.one.SetBoundary(ctx, c.home, Role, "last", arn)))
	c.rootAccount(t, c.lab.Account(), c.lab.RootKeys[0], "service")
	must(t, c.one.PutProvider(ctx, c.lab.Account(), chainProvider, false, func(*Provider) error { return nil }))
	provider, err := c.one.Provider(ctx, c.lab.Account(), chainProvider)
	must(t, err)
	role, err := c.one.Get(ctx, c.home, Role, "last")
	must(t, err)
	now := c.one.clock()
	signedOn, err := c.signOn(t, "eve", "managed")
	must(t, err)
	ofTenant, err := c.one.Mint(ctx, session.Claims{Sort: session.OfRoot, Account: c.lab.Account().Canonical, Parent: c.lab.RootKeys[0], Issued: now.Unix(), Expires: now.Unix() + 900})
	must(t, err)

	for name, cred := range map[string]session.Credentials{
		"a user's key":             {AccessKey: c.key},
		"a tenant's root key":      {AccessKey: c.lab.RootKeys[0]},
		"a root's service account": {AccessKey: "service"},
		"a scoped session":         c.mintFor(t, session.Claims{Sort: session.OfUser, Parent: c.key, Scoped: true, Attached: []string{"managed"}}),
		"a tenant's session":       ofTenant,
		"a sign-on":                signedOn,
		"a chain from a key":       c.fromKey,
		"a chain from a provider":  c.fromProvider,
		"a tenant's provider, scoped": c.mintFor(t, session.Claims{Sort: session.OfRole, Name: "last", ID: role.Id, Scoped: true,
			Origin: &session.Origin{Provider: &session.Provider{Account: c.lab.Id, URL: chainProvider, CreatedNs: provider.CreatedNs}}}),
	} {
		want, err := c.two.Lookup(ctx, cred.AccessKey, cred.Token)
		must(t, err)
		c.sweep(t, name, func(d *Directory) error {
			got, err := d.Lookup(ctx, cred.AccessKey, cred.Token)
			if err != nil {
				got, _ = d.Lookup(ctx, cred.AccessKey, cred.Token)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", name, got, want)
			}
			return err
		})
	}
}

func TestSessionsAreMadeWithEachReadFailing(t *testing.T) {
	c, ctx := newChain(t), t.Context()
	c.addKeyring(t)
	_, err := c.one.CreatePolicy(ctx, c.home, "managed", "/", "", allowAll)
	must(t, err)
	first := iam.ARN(c.lab.Account(), "role", "/", "first")
	c.sweep(t, "Mint", func(d *Directory) error { _, err := d.Mint(ctx, session.Claims{}); return err })
	c.sweep(t, "RoleOf", func(d *Directory) error { _, _, err := d.RoleOf(ctx, first); return err })
	c.sweep(t, "NamesAccount", func(d *Directory) error { _, err := d.NamesAccount(ctx, first); return err })
	c.sweep(t, "Scope", func(d *Directory) error {
		return d.Scope(ctx, c.home, &session.Claims{}, "", []string{iam.ARN(c.home, "policy", "/", "managed")})
	})
}

func TestKeysChangeWithEachReadFailing(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.addKeyring(t)
	generated, _ := w.user(t, "ann")
	w.user(t, "bob")
	until := w.one.clock().Add(time.Hour)
	for _, step := range []struct {
		user string
		key  ImportedKey
	}{
		{"ann", ImportedKey{Secret: "first secret"}},
		{"ann", ImportedKey{Secret: "second secret", KeepUntil: until}},
		{"bob", ImportedKey{Secret: "third secret", KeepUntil: until.Add(1), From: "ann"}},
	} {
		step.key.ID, step.key.Replace = "given", true
		w.sweep(t, step.key.Secret, func(d *Directory) error { _, err := d.ImportKey(ctx, w.home, step.user, step.key); return err })
	}
	w.sweep(t, "RestoreKey", func(d *Directory) error {
		_, err := d.RestoreKey(ctx, w.home, "ann", ImportedKey{ID: "given", Replace: true, From: "bob", KeepUntil: until})
		return err
	})
	w.expectKey(t, "ann", "first secret")
	w.sweep(t, "DeleteKey", func(d *Directory) error {
		d.keys = nil // a deletion does not need the keyring
		return d.DeleteKey(ctx, w.home, "ann", generated)
	})
	_, err := w.one.ImportKey(ctx, w.home, "ann", ImportedKey{ID: generated, Secret: "12345678", Origin: "provision"})
	want(t, err, "AccessKeyRevoked") // but then any secret may be the revoked one
	w.sweep(t, "an id like a generated one", func(d *Directory) error {
		_, err := d.ImportKey(ctx, w.home, "ann", ImportedKey{ID: newAccessKey(), Secret: "12345678"})
		return err
	})
}

// The key and its user are two reads, and either may change in between.
func TestAUserChangesDuringALookup(t *testing.T) {
	ctx := t.Context()
	for reason, change := range map[string]func(w *world, key string) error{
		"": func(w *world, _ string) error { return w.one.Rename(ctx, w.home, User, "ann", "anne", "") },
		"the access key was deleted": func(w *world, key string) error {
			return errors.Join(w.one.DeleteKey(ctx, w.home, "ann", key), w.one.Delete(ctx, w.home, User, "ann"))
		},
	} {
		w := newWorld(t)
		key, _ := w.user(t, "ann")
		d := w.intercepting(func(rowKey []byte) error {
			if string(rowKey) == string(keyOf(w.home, byte(User), "ann")) {
				return change(w, key)
			}
			return nil
		})
		if got := d.Examine(ctx, key, ""); got.Holder == nil || got.Reason != reason {
			t.Errorf("got %+v, want the reason %q", got, reason)
		}
	}
}

// The audit log compares a signature with the secret, so it must get the right one or none.
func TestARejectedKeyWhoseSecretCannotBeRead(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.addKeyring(t)
	key, secret := w.user(t, "ann")
	must(t, w.one.SetKey(ctx, w.home, "ann", key, false))
	locked := New(w.meta, w.one.Static, Options{})
	for d, want := range map[*Directory]string{w.two: secret, locked: ""} {
		_, err := d.Lookup(ctx, key, "")
		if got := d.Examine(ctx, key, "stray token"); err != sigv4.ErrUnknownKey || got.Holder == nil || got.Secret != want {
			t.Errorf("got %v and %+v, want the secret %q", err, got, want)
		}
	}
}
