package directory

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
)

// The cases that the model in s3gw/internal/auth/signon cannot produce.

func (w *world) mintFor(t *testing.T, c session.Claims) session.Credentials {
	t.Helper()
	now := w.one.clock().Unix()
	c.Account, c.Issued, c.Expires = w.home.Canonical, now, now+900
	cred, err := w.one.Mint(t.Context(), c)
	must(t, err)
	return cred
}

func (w *world) wantReason(t *testing.T, c session.Credentials, reason string) {
	t.Helper()
	w.pass(CacheFor)
	_, err := w.two.Lookup(t.Context(), c.AccessKey, c.Token)
	if got := w.two.Examine(t.Context(), c.AccessKey, c.Token); got.Holder == nil || got.Reason != reason || (err == nil) != (reason == "") {
		t.Errorf("got %v and %+v, want the reason %q", err, got, reason)
	}
}

const earlierLife = "the access key was deactivated or replaced after the session began"

func TestSessionWithoutOriginEndsWithItsKey(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	key, _ := w.user(t, "ann")
	for range 2 {
		old := w.mintFor(t, session.Claims{Sort: session.OfUser, Parent: key})
		w.wantReason(t, old, "")
		must(t, w.one.SetKey(ctx, w.home, "ann", key, false))
		w.wantReason(t, old, "the access key is inactive")
		must(t, w.one.SetKey(ctx, w.home, "ann", key, true))
		w.wantReason(t, old, earlierLife)
	}
}

func TestRootSessionEndsWithTheSecret(t *testing.T) {
	w := newWorld(t)
	origin, err := w.one.OriginOf(t.Context(), iam.RootOf(w.home), "ROOT")
	must(t, err)
	cred := w.mintFor(t, session.Claims{Sort: session.OfRoot, Parent: "ROOT", Origin: origin})
	w.wantReason(t, cred, "")
	w.one.SetSecret(iam.KeyConfig{AccessKey: "ROOT", SecretKey: "another-secret"})
	w.wantReason(t, cred, earlierLife)
}

func TestChainIsBounded(t *testing.T) {
	w := newWorld(t)
	sender := &iam.Identity{Kind: iam.Session, Account: w.home, Issued: time.Unix(1, 0)}
	assume := func(role int) (err error) {
		sender.Role, sender.ID = iam.ARN(w.home, "role", "/", fmt.Sprint(role)), fmt.Sprint("AROA", role, ":s")
		sender.Origin, err = w.one.OriginOf(t.Context(), sender, "")
		return err
	}
	for n := range 3 * chainRolesMax {
		must(t, assume(n%chainRolesMax))
	}
	want(t, assume(chainRolesMax), "AccessDenied")
}

func TestOnlyTheLastDeletedKeysAreKept(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	var keys []string
	for range deletedKeysMax + 2 {
		id, _, _, err := w.one.CreateKey(ctx, w.home, "ann")
		must(t, err)
		must(t, w.one.DeleteKey(ctx, w.home, "ann", id))
		keys = append(keys, id)
	}
	for i, id := range keys {
		if got := w.two.Examine(ctx, id, ""); (got.Holder != nil) != (i >= 2) || got.Secret != "" {
			t.Errorf("key %d: %+v", i, got)
		}
	}
}

func TestReplacedKeyRevivesNoPresignedURL(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*ImportedKey)
		ends   bool
	}{
		"later expiration": {func(k *ImportedKey) { k.Expires = k.Expires.Add(time.Hour) }, false},
		"expired":          {func(k *ImportedKey) { k.Expires = k.Expires.Add(-time.Hour + time.Minute) }, true},
		"another secret":   {func(k *ImportedKey) { k.Secret += "2" }, true},
		"inactive":         {func(k *ImportedKey) { k.Inactive, k.Scope = true, allowAll }, true},
	} {
		w, ctx := newWorld(t), t.Context()
		w.user(t, "ann")
		signed := w.one.clock()
		first := ImportedKey{ID: "given", Secret: "12345678", Expires: signed.Add(time.Hour), Replace: true}
		second := first
		c.change(&second)
		for _, k := range []ImportedKey{first, second, first} {
			_, err := w.one.ImportKey(ctx, w.home, "ann", k)
			must(t, err)
			w.pass(2 * time.Minute)
		}
		cred, err := w.two.Lookup(ctx, first.ID, "")
		must(t, err)
		if ended := signed.Before(cred.ValidSince); ended != c.ends {
			t.Errorf("%s: the URL has ended: %v, want %v", name, ended, c.ends)
		}
	}
}

func TestKeyReturnsAfterTheSecondOfItsEnd(t *testing.T) {
	key := ImportedKey{ID: "given", Secret: "12345678", Replace: true}
	store := func(w *world, k ImportedKey) {
		_, err := w.one.ImportKey(t.Context(), w.home, "ann", k)
		must(t, err)
	}
	for name, interrupt := range map[string]func(*world){
		"deactivated": func(w *world) {
			must(t, w.one.SetKey(t.Context(), w.home, "ann", key.ID, false))
			must(t, w.one.SetKey(t.Context(), w.home, "ann", key.ID, true))
		},
		"deleted": func(w *world) {
			must(t, w.one.DeleteKey(t.Context(), w.home, "ann", key.ID))
			for range deletedKeysMax {
				id, _, _, err := w.one.CreateKey(t.Context(), w.home, "ann")
				must(t, err)
				must(t, w.one.DeleteKey(t.Context(), w.home, "ann", id))
			}
			store(w, key)
		},
		"replaced": func(w *world) {
			store(w, ImportedKey{ID: key.ID, Secret: "another secret", Replace: true})
			store(w, key)
		},
	} {
		for _, fraction := range []time.Duration{0, time.Second - 1} {
			w := newWorld(t)
			first, _ := w.user(t, "ann")
			must(t, w.one.DeleteKey(t.Context(), w.home, "ann", first))
			store(w, key)
			w.pass(fraction)
			before := w.one.clock().Truncate(time.Second)
			interrupt(w)
			cred, err := w.two.Lookup(t.Context(), key.ID, "")
			if after := w.one.clock().Truncate(time.Second); err != nil || !before.Before(cred.ValidSince) || after.Before(cred.ValidSince) {
				t.Errorf("%s between %v and %v: valid since %v, %v", name, before, after, cred.ValidSince, err)
			}
		}
	}
}

// validSince imports a key for ann, and returns from when its presigned URLs work.
func (w *world) validSince(t *testing.T, k ImportedKey) time.Time {
	t.Helper()
	_, err := w.one.ImportKey(t.Context(), w.home, "ann", k)
	must(t, err)
	cred, err := w.one.Lookup(t.Context(), k.ID, "")
	must(t, err)
	return cred.ValidSince
}

func TestForgottenKeyRevivesNoPresignedURL(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	var keys []ImportedKey
	for range 2 * deletedKeysMax {
		id, secret, _, err := w.one.CreateKey(ctx, w.home, "ann")
		must(t, err)
		must(t, w.one.DeleteKey(ctx, w.home, "ann", id))
		keys = append(keys, ImportedKey{ID: id, Secret: secret})
	}
	for i, k := range keys {
		if w.validSince(t, k).IsZero() {
			t.Errorf("the URLs of key %d have returned", i)
		}
	}
	if !w.validSince(t, ImportedKey{ID: "never-deleted", Secret: "12345678"}).IsZero() {
		t.Error("a new key counts as one that has returned")
	}
}

func TestKeysOfADeletedAccountReviveNoPresignedURL(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	tenant := w.tenant(t)
	var last []ImportedKey
	for u := range purgeKeys/100 + 1 {
		user, k := fmt.Sprint("user", u), ImportedKey{Secret: "12345678"}
		_, err := w.one.Create(ctx, tenant.Account(), User, &Principal{Name: user, Path: "/"})
		must(t, err)
		for n := range 100 {
			k.ID = fmt.Sprint(user, "-", n)
			_, err := w.one.ImportKey(ctx, tenant.Account(), user, k)
			must(t, err)
		}
		last = append(last, k)
	}
	_, err := w.one.DeleteTenant(ctx, tenant.Name, func(context.Context, string) error { return nil })
	must(t, err)
	for _, k := range last {
		if w.validSince(t, k).IsZero() {
			t.Errorf("the URLs of %s have returned", k.ID)
		}
	}
}

// A key with a time of activation rejects URLs of Signature Version 2.
func TestOnlyAFormerSecretCountsAsAReturn(t *testing.T) {
	const steps, secrets, sequences = 4, 3, 3 * 3 * 3 * 3
	for sequence := range sequences {
		w := newWorld(t)
		w.user(t, "ann")
		had, present, returned := map[int]bool{}, -1, false
		for step, rest := 0, sequence; step < steps; step, rest = step+1, rest/secrets {
			next := rest % secrets
			returned = returned || next != present && had[next]
			had[next], present = true, next
			// Another expiration replaces the key also if the secret stays.
			k := ImportedKey{ID: "given", Secret: fmt.Sprint("secret-", next), Expires: w.one.clock().Add(time.Duration(step+1) * time.Hour), Replace: true}
			if since := w.validSince(t, k); since.IsZero() == returned {
				t.Errorf("sequence %d, step %d: valid since %v, although returned is %v", sequence, step, since, returned)
			}
		}
	}
}
