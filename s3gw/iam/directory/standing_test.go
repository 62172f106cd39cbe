package directory

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/policy"
)

const signOnLease = 10 * time.Second

// signOn confirms one person under a name.
func (w *world) signOn(t *testing.T, name string, policies ...string) (session.Credentials, error) {
	now := w.one.clock()
	c := Confirmation{Provider: "ldap", Subject: "1", Name: name, Policies: policies, Asked: now, ValidFor: signOnLease, KeyLifetime: time.Hour}
	return w.one.SignOn(t.Context(), w.home, c, session.Claims{Issued: now.Unix(), Expires: now.Unix() + 900})
}

func (w *world) signedOn(t *testing.T, name string) session.Credentials {
	cred, err := w.signOn(t, name, "AmazonS3FullAccess")
	must(t, err)
	return cred
}

func (w *world) holder(t *testing.T, c session.Credentials) *iam.Identity {
	t.Helper()
	cred, err := w.one.Lookup(t.Context(), c.AccessKey, c.Token)
	must(t, err)
	return cred.Holder.(*iam.Identity)
}

// sessionOf mints a session as STS does for the holder of a credential.
func (w *world) sessionOf(t *testing.T, from session.Credentials, claims session.Claims) session.Credentials {
	var err error
	claims.Origin, err = w.one.OriginOf(t.Context(), w.holder(t, from), from.AccessKey)
	must(t, err)
	return w.mintFor(t, claims)
}

// commitUncounted changes rows behind the gateways' backs.
func (w *world) commitUncounted(t *testing.T, txn meta.Txn) {
	txn.ID = ashlar.RequestID(ashlar.NewID())
	must(t, w.meta.Commit(t.Context(), shard, &txn))
}

// The audit log says why a credential was rejected, and whose it is.
func TestARejectedCredentialIsNamed(t *testing.T) {
	const home, sts = "arn:aws:iam::" + iam.RootID + ":", "arn:aws:sts::" + iam.RootID + ":"
	ctx := t.Context()
	give := func(c *chain, user string) session.Credentials {
		_, err := c.one.ImportKey(ctx, c.home, user, ImportedKey{ID: "given", Secret: "12345678", Expires: c.one.clock().Add(time.Minute), Replace: true, From: "ann"})
		must(t, err)
		return session.Credentials{AccessKey: "given"}
	}
	passToBob := func(c *chain) {
		c.user(t, "bob")
		c.pass(time.Second)
		give(c, "bob")
	}
	for _, want := range []struct {
		reason, arn, sessionOf string
		credential             func(*chain) session.Credentials
	}{
		{"the access key has expired", home + "user/staff/anne", "", func(c *chain) session.Credentials {
			defer c.pass(time.Minute)
			cred := give(c, "ann")
			must(t, c.one.Rename(ctx, c.home, User, "ann", "anne", "/staff/"))
			return cred
		}},
		{"the user was deleted", home + "user/ann", "", func(c *chain) session.Credentials {
			c.commitUncounted(t, meta.Txn{Deletes: [][]byte{keyOf(c.home, byte(User), "ann")}})
			return session.Credentials{AccessKey: c.key}
		}},
		{"the role was deleted", sts + "assumed-role/last/s", home + "user/anne", func(c *chain) session.Credentials {
			must(t, errors.Join(c.one.Rename(ctx, c.home, User, "ann", "anne", ""), c.one.Delete(ctx, c.home, Role, "last")))
			return c.fromKey
		}},
		{"the identity provider was deleted", sts + "assumed-role/last/s", "", func(c *chain) session.Credentials {
			must(t, c.one.DeleteProvider(ctx, c.home, chainProvider))
			return c.fromProvider
		}},
		{"the identity provider has not confirmed the user", home + "user/sign-on/eve", "", func(c *chain) session.Credentials {
			defer c.pass(signOnLease)
			return c.signedOn(t, "eve")
		}},
		{"the user was removed or changed after the session began", home + "user/sign-on/eve", "", func(c *chain) session.Credentials {
			cred := c.signedOn(t, "eve")
			if _, err := c.signOn(t, "eve"); err != errNoGroup {
				t.Fatal(err)
			}
			c.signedOn(t, "eve")
			return cred
		}},
		// Bob, who has the key's id now, is not blamed for the sessions of Ann.
		{earlierLife, home + "user/ann", home + "user/ann", func(c *chain) session.Credentials {
			defer passToBob(c)
			return c.sessionOf(t, give(c, "ann"), session.Claims{Sort: session.OfUser, Parent: "given"})
		}},
		{earlierLife, home + "access-key/given", "", func(c *chain) session.Credentials { // a token of an earlier release
			defer passToBob(c)
			return c.mintFor(t, session.Claims{Sort: session.OfUser, Parent: "given", ParentImported: c.holder(t, give(c, "ann")).KeyImported})
		}},
	} {
		c := newChain(t)
		cred := want.credential(c)
		got := c.two.Examine(ctx, cred.AccessKey, cred.Token)
		if got.Reason != want.reason || got.Holder == nil || got.Holder.ARN != want.arn || got.Holder.OriginDetails()["SessionOf"] != want.sessionOf {
			t.Errorf("got %q for %+v, want %q for %s, a session of %q", got.Reason, got.Holder, want.reason, want.arn, want.sessionOf)
		}
	}
}

func TestWhatSessionsStandFor(t *testing.T) {
	c := newChain(t)
	must(t, c.one.PutInline(t.Context(), c.home, Role, "last", "all", allowAll))
	key, now := session.Credentials{AccessKey: c.key}, c.one.clock().Truncate(time.Second)
	plain := c.holder(t, c.sessionOf(t, key, session.Claims{Sort: session.OfUser, Parent: c.key}))
	if !plain.Plain || !plain.Issued.Equal(now) || !plain.Expires.Equal(now.Add(900*time.Second)) {
		t.Errorf("a user's session: %+v", plain)
	}

	role := session.Role{Account: c.home.ID, Name: "next", ID: c.create(c.home, Role, "next")}
	last, err := c.one.Get(t.Context(), c.home, Role, "last")
	must(t, err)
	first := c.sessionOf(t, key, session.Claims{Sort: session.OfRole, Name: role.Name, ID: role.ID, Session: "s"})
	second := c.sessionOf(t, first, session.Claims{Sort: session.OfRole, Name: "last", ID: last.Id, Session: "s"})
	want := &session.Origin{Holder: iam.ARN(c.home, "user", "/", "ann"), Key: &session.Key{ID: c.key}, Roles: []session.Role{role}}
	if got := c.holder(t, second); got.Plain || !reflect.DeepEqual(got.Origin, want) || got.Judge(&policy.Request{Action: "s3:GetObject"}) != policy.Allow {
		t.Errorf("the second role's session: %+v, from %+v", got, got.Origin)
	}

	c.signedOn(t, "eve")
	renamed := c.holder(t, c.signedOn(t, "evelyn"))
	ownKey := &policy.Request{Action: "iam:CreateAccessKey", Resource: renamed.ARN, Values: renamed.Value}
	if renamed.Judge(ownKey) != policy.Allow || !slices.Equal(renamed.FormerARNs, []string{iam.ARN(c.home, "user", ExternalPath, "eve")}) {
		t.Errorf("a renamed person's session: %+v", renamed)
	}
}

// No row changes when a confirmation runs out.
func TestACachedKeyEndsWithTheConfirmation(t *testing.T) {
	w, _ := cachingWorld(t, 1)
	w.signedOn(t, "eve")
	key, _, _, err := w.one.CreateKey(t.Context(), w.home, "eve")
	must(t, err)
	for range 2 { // the second time, the change is known
		w.pass(keepFor)
		if !permitted(t, w.two, key) {
			t.Fatal("the key does not work")
		}
	}
	w.pass(signOnLease)
	for range 2 { // a rejection is not cached as a credential either
		if _, err := w.two.Lookup(t.Context(), key, ""); err == nil {
			t.Error("the key still works")
		}
	}
}

// The cache does not notice new rows.
func TestAnIdentityThatLacksARowIsReadAgain(t *testing.T) {
	w, keys := cachingWorld(t, 1)
	key := keyOf(w.home, byte(Group), "g")
	group, err := w.meta.Get(t.Context(), shard, key)
	must(t, err)
	w.commitUncounted(t, meta.Txn{Deletes: [][]byte{key}})
	w.two.unchanged.Delete(keys[0])
	w.pass(keepFor)
	if permitted(t, w.two, keys[0]) {
		t.Error("the user has the policy of a missing group")
	}
	w.commitUncounted(t, meta.Txn{Puts: []meta.Put{{Key: key, Value: group.Value}}})
	w.pass(keepFor)
	if !permitted(t, w.two, keys[0]) {
		t.Error("the user lacks the policy of a group that is back")
	}
}
