package directory

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar/s3gw/iam"
)

// expectKey fails unless the key "given" has a secret, and belongs to this one of ann and bob.
func (w *world) expectKey(t *testing.T, user, secret string) *iam.Identity {
	t.Helper()
	w.pass(CacheFor)
	cred, err := w.two.Lookup(t.Context(), "given", "")
	must(t, err)
	who := cred.Holder.(*iam.Identity)
	if cred.Secret != secret || who.Name != user {
		t.Errorf("%s has the key with %q, want %s with %q", who.Name, cred.Secret, user, secret)
	}
	for _, name := range []string{"ann", "bob"} {
		p, err := w.two.Get(t.Context(), w.home, User, name)
		must(t, err)
		if slices.Contains(p.Keys, "given") != (name == user) || len(p.Keys) == 0 {
			t.Errorf("%s lists the keys %q", name, p.Keys)
		}
	}
	return who
}

// replaced is a world in which ann and bob have one generated key each, and ann also the key "given".
type replaced struct {
	*world
	t *testing.T
}

func newReplaced(t *testing.T, first ImportedKey) replaced {
	r := replaced{newWorld(t), t}
	r.user(t, "ann")
	r.user(t, "bob")
	r.replace("ann", first)
	return r
}

func (r replaced) replace(user string, k ImportedKey) {
	r.t.Helper()
	k.ID, k.Replace = "given", true
	_, err := r.one.ImportKey(r.t.Context(), r.home, user, k)
	must(r.t, err)
}

func (r replaced) restore(user, from string, keptUntil time.Time) error {
	_, err := r.one.RestoreKey(r.t.Context(), r.home, user, ImportedKey{ID: "given", Replace: true, From: from, KeepUntil: keptUntil})
	return err
}

func (r replaced) formerKeys() []*FormerKey {
	k := &AccessKey{}
	_, err := r.one.get(r.t.Context(), accessKeyRow("given"), k)
	must(r.t, err)
	return k.Former
}

func TestRestoreKeyUndoesAReplacement(t *testing.T) {
	expires := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, first := range []ImportedKey{{Secret: "first secret"}, {Secret: "first secret", Scope: allowAll, Expires: expires}} {
		r := newReplaced(t, first)
		until := r.one.clock().Add(time.Hour)
		r.replace("bob", ImportedKey{Secret: "second secret", From: "ann", KeepUntil: until})
		r.replace("bob", ImportedKey{Secret: "third secret"}) // keeps nothing itself, and loses nothing
		r.expectKey(t, "bob", "third secret")

		want(t, r.restore("bob", "", until), "NoSuchEntity")
		want(t, r.restore("ann", "bob", until.Add(1)), "NoSuchEntity")
		must(t, r.restore("ann", "bob", until))
		if who := r.expectKey(t, "ann", first.Secret); !who.Expires.Equal(first.Expires) || (who.Scope != nil) != (first.Scope != "") {
			t.Errorf("%+v returns with the expiration %v and the scope %v", first, who.Expires, who.Scope)
		}
		if n := len(r.formerKeys()); n != 1 {
			t.Errorf("%d secrets are kept, want only the first", n)
		}
	}
}

func TestAFormerSecretIsKeptUntilItsTime(t *testing.T) {
	for left, kept := range map[time.Duration]bool{1: true, 0: false} {
		r := newReplaced(t, ImportedKey{Secret: "first secret"})
		until := r.one.clock().Add(time.Hour)
		r.replace("ann", ImportedKey{Secret: "second secret", KeepUntil: until})
		r.now.Store(until.Add(-left).UnixNano())
		if err := r.restore("ann", "", until); (err == nil) != kept {
			t.Errorf("with %v left: %v", left, err)
		}
		r.now.Store(until.Add(-left).UnixNano())
		r.replace("ann", ImportedKey{Secret: "third secret"})
		if (len(r.formerKeys()) == 1) != kept {
			t.Errorf("with %v left, a replacement keeps %d secrets", left, len(r.formerKeys()))
		}
	}
}

func TestOnlyTheLastSecretsAreKept(t *testing.T) {
	r := newReplaced(t, ImportedKey{Secret: "secret 0"})
	until := r.one.clock().Add(time.Hour)
	for n := range formerKeysMax + 1 {
		r.replace("ann", ImportedKey{Secret: fmt.Sprint("secret ", n+1), KeepUntil: until.Add(time.Duration(n))})
	}
	if former := r.formerKeys(); len(former) != formerKeysMax || bytes.Equal(former[0].Salt, former[1].Salt) { // they share one key
		t.Errorf("%d secrets are kept, or two have the same salt", len(former))
	}
	want(t, r.restore("ann", "", until), "NoSuchEntity")
	must(t, r.restore("ann", "", until.Add(1)))
	r.expectKey(t, "ann", "secret 1")
}

func TestAKeyIsTakenOnlyFromItsUser(t *testing.T) {
	r := newReplaced(t, ImportedKey{Secret: "first secret"})
	other := r.one.AccountByID("222")
	_, err := r.one.Create(t.Context(), other, User, &Principal{Name: "bob", Path: "/"})
	must(t, err)
	for a, from := range map[*iam.Account]string{r.home: "bob", other: "ann"} {
		_, err := r.one.ImportKey(t.Context(), a, "bob", ImportedKey{ID: "given", Secret: "second secret", Replace: true, From: from})
		want(t, err, "EntityAlreadyExists")
	}
	r.expectKey(t, "ann", "first secret")
}

func TestARepeatedReplacementKeepsOneSecret(t *testing.T) {
	r, rivals := newReplaced(t, ImportedKey{Secret: "first secret"}), 1
	r.addKeyring(t)
	d := r.intercepting(func(rowKey []byte) error {
		if rivals == 0 || !bytes.Equal(rowKey, accessKeyRow("given")) {
			return nil
		}
		rivals--
		return r.one.PutInline(t.Context(), r.home, User, "ann", "all", allowAll) // the user's row was read before
	})
	_, err := d.ImportKey(t.Context(), r.home, "ann", ImportedKey{ID: "given", Secret: "second secret", Replace: true, KeepUntil: r.one.clock().Add(time.Hour)})
	if n := len(r.formerKeys()); err != nil || n != 1 {
		t.Errorf("%d secrets are kept: %v", n, err)
	}
}
