package directory

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/sigv4"
)

func TestImportKey(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	w.user(t, "bob")
	if err := w.one.PutInline(ctx, w.home, User, "ann", "all", allowAll); err != nil {
		t.Fatal(err)
	}
	plain := ImportedKey{ID: "ann@example.org", Secret: "pässword <1>"}
	limited := ImportedKey{ID: "backup", Secret: strings.Repeat("s", 256), Expires: w.one.clock().Add(time.Hour),
		Scope: `{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}`}
	for _, c := range []struct {
		user string
		key  ImportedKey
		want string
	}{
		{"ann", plain, ""}, {"ann", plain, ""}, {"ann", limited, ""},
		{"ann", ImportedKey{ID: "off", Secret: "12345678", Inactive: true}, ""},
		{"ann", ImportedKey{ID: "off", Secret: "12345678"}, ""},
		{"ann", ImportedKey{ID: plain.ID, Secret: "another secret"}, "EntityAlreadyExists"},
		{"ann", ImportedKey{ID: limited.ID, Secret: limited.Secret}, "EntityAlreadyExists"},
		{"bob", plain, "EntityAlreadyExists"},
		{"bob", ImportedKey{ID: "OTHER", Secret: "12345678"}, "EntityAlreadyExists"},
		{"bob", ImportedKey{ID: "ASIAN", Secret: "12345678"}, "ValidationError"},
		{"bob", ImportedKey{ID: "a,b", Secret: "12345678"}, "ValidationError"},
		{"bob", ImportedKey{ID: "short", Secret: "1234567"}, "ValidationError"},
		{"bob", ImportedKey{ID: "newline", Secret: "12345678\n"}, "ValidationError"},
		{"bob", ImportedKey{ID: "scope", Secret: "12345678", Scope: "{}"}, "MalformedPolicyDocument"},
		{"nobody", ImportedKey{ID: "orphan", Secret: "12345678"}, "NoSuchEntity"},
	} {
		if _, err := w.one.ImportKey(ctx, w.home, c.user, c.key); (err == nil) != (c.want == "") || err != nil && codeOf(err) != c.want {
			t.Errorf("%s for %s: %v, want %q", c.key.ID, c.user, err, c.want)
		}
	}
	for key, put := range map[ImportedKey]policy.Decision{plain: policy.Allow, limited: policy.None} {
		cred, err := w.two.Lookup(ctx, key.ID, "")
		if err != nil || cred.Secret != key.Secret {
			t.Fatalf("%s: secret %q, %v", key.ID, cred.Secret, err)
		}
		who := cred.Holder.(*iam.Identity)
		if who.Judge(&policy.Request{Action: "s3:GetObject"}) != policy.Allow || who.Judge(&policy.Request{Action: "s3:PutObject"}) != put {
			t.Errorf("%s has the wrong permissions", key.ID)
		}
		if row, err := w.meta.Get(ctx, shard, accessKeyRow(key.ID)); err != nil || bytes.Contains(row.Value, []byte(key.Secret)) {
			t.Errorf("%s: the row contains the secret, or %v", key.ID, err)
		}
	}
	w.pass(time.Hour)
	for _, id := range []string{"off", limited.ID} {
		if _, err := w.two.Lookup(ctx, id, ""); !errors.Is(err, sigv4.ErrUnknownKey) {
			t.Errorf("%s: %v, want an unknown key", id, err)
		}
	}
}

func TestSessionEndsWithItsImportedKey(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	w.user(t, "bob")
	key := ImportedKey{ID: "backup", Secret: "12345678"}
	if _, err := w.one.ImportKey(ctx, w.home, "ann", key); err != nil {
		t.Fatal(err)
	}
	parent, err := w.one.Lookup(ctx, key.ID, "")
	if err != nil {
		t.Fatal(err)
	}
	cred, err := w.one.Mint(ctx, session.Claims{
		Sort: session.OfUser, Account: w.home.Canonical, Parent: key.ID, ParentImported: parent.Holder.(*iam.Identity).KeyImported,
		Expires: w.one.clock().Add(24 * time.Hour).Unix(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.two.Lookup(ctx, cred.AccessKey, cred.Token); err != nil {
		t.Fatal(err)
	}
	w.pass(time.Hour)
	if err := w.one.DeleteKey(ctx, w.home, "ann", key.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := w.one.ImportKey(ctx, w.home, "bob", key); err != nil {
		t.Fatal(err)
	}
	if _, err := w.two.Lookup(ctx, cred.AccessKey, cred.Token); !errors.Is(err, sigv4.ErrInvalidToken) {
		t.Errorf("the session of the previous key: %v, want an invalid token", err)
	}
}
