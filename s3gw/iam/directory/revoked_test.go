package directory

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/seedtest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/store"
)

func (w *world) allRows(t *testing.T) (rows []meta.Row) {
	for r, err := range meta.Shard(w.meta, shard).Rows(t.Context(), meta.ScanRequest{}) {
		must(t, err)
		rows = append(rows, r)
	}
	return rows
}

// restore puts the rows of a backup in place of the present ones, and carries the revocations over twice.
func (w *world) restore(t *testing.T, backup []meta.Row, keys ...store.Keys) (report []string) {
	present, run := Revocations{}, ashlar.NewID()
	for _, r := range w.allRows(t) {
		present.See(r.Key, r.Value)
	}
	w.meta.Store = metatest.NewModel()
	for _, r := range backup {
		must(t, w.meta.Commit(t.Context(), shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: r.Key, Value: r.Value}}}))
	}
	for _, again := range []bool{false, true} {
		if begun, err := Carried(t.Context(), w.meta, run); err != nil || begun != again {
			t.Fatalf("Carried says %t: %v", begun, err)
		}
		must(t, present.CarryOver(t.Context(), w.meta, run, true, func(line string) { report = append(report, line) }, keys...))
	}
	w.one = New(w.meta, w.one.Static, Options{Clock: w.one.clock, Sleep: w.pass, Keys: w.one.keys})
	return report
}

// secretInUse is empty if the key does not work.
func (w *world) secretInUse(t *testing.T, id string) string {
	w.pass(CacheFor)
	cred, _ := w.one.Lookup(t.Context(), id, "")
	return cred.Secret
}

// The model is the set of secrets that somebody has revoked. Only a person takes one out of it.
func TestARevokedSecretReturnsOnlyByHand(t *testing.T) {
	random := seedtest.Rand(t)
	for n := range 200 {
		w, keys := newRestoreWorld(t, n%2 == 0)
		ctx := t.Context()
		w.user(t, "ann")
		revoked, backups, steps := map[string]bool{}, [][]meta.Row{w.allRows(t)}, ""
		// A restore without a keyring cannot remember a secret. It rejects the id instead, until a person creates the key.
		var unremembered []string
		held := func() string { // also by an inactive key
			k := &AccessKey{}
			if version, _ := w.one.get(ctx, accessKeyRow("app"), k); version == 0 {
				return ""
			}
			secret, err := w.one.secretOf(ctx, k, "app")
			must(t, err)
			return secret
		}
		for range 40 {
			before, secret := held(), fmt.Sprint("secret number ", random.IntN(6))
			step := []string{"file", "file", "edit", "create", "delete", "deactivate", "activate", "file disables", "file enables", "back up", "restore"}[random.IntN(11)]
			steps += fmt.Sprintf("\n%s (%s)", step, secret)
			switch step {
			case "file", "create":
				given := ImportedKey{ID: "app", Secret: secret, Replace: true}
				if step == "file" {
					given.Origin, given.Expires = "provision", w.one.clock().Add(time.Duration(1+random.IntN(2))*time.Hour)
				}
				_, dry := w.one.CheckImport(ctx, w.home, "ann", given)
				if _, err := w.one.ImportKey(ctx, w.home, "ann", given); codeOf(err) != codeOf(dry) || err != nil && (step == "create" || codeOf(err) != "AccessKeyRevoked") {
					t.Fatalf("%v, after a dry run with %v:%s", err, dry, steps)
				}
				if step == "create" && w.secretInUse(t, "app") == secret {
					delete(revoked, secret)
				}
				for ; step == "create" && len(unremembered) > 0; unremembered = unremembered[1:] {
					delete(revoked, unremembered[0])
				}
			case "edit":
				_ = w.one.EditKey(ctx, w.home, "ann", "app", func(k *ImportedKey) { k.Secret = secret }) // the outcome is checked below
			case "delete":
				_ = w.one.DeleteKey(ctx, w.home, "ann", "app")
			case "deactivate", "activate":
				_ = w.one.SetKey(ctx, w.home, "ann", "app", step == "activate")
				revoked[before] = step == "deactivate"
			case "file disables", "file enables":
				_ = w.one.SetKeyWithOrigin(ctx, w.home, "ann", "app", step == "file enables", "provision")
			case "back up":
				backups = append(backups, w.allRows(t))
			case "restore":
				backup, inUse := backups[random.IntN(len(backups))], w.secretInUse(t, "app")
				w.restore(t, backup, keys...)
				if keys == nil && revoked[before] && held() != before {
					unremembered = append(unremembered, before)
				}
				if keys != nil && inUse != "" && inUse == w.activeSecretIn(t, backup) && held() != inUse {
					t.Fatalf("%q is lost:%s", inUse, steps)
				}
			}
			if step != "restore" && held() != before {
				revoked[before] = true
			}
			if now := w.secretInUse(t, "app"); now != "" && revoked[now] {
				t.Fatalf("%q works again:%s", now, steps)
			}
		}
	}
}

func TestANewSecretFollowsARevokedOne(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	generated, secret := w.user(t, "ann")
	file := func(a *iam.Account, id, secret string) error {
		_, err := w.one.ImportKey(ctx, a, "ann", ImportedKey{ID: id, Secret: secret, Origin: "provision", Replace: true})
		return err
	}
	must(t, w.one.DeleteKey(ctx, w.home, "ann", generated))
	want(t, file(w.home, generated, secret), "AccessKeyRevoked")
	must(t, file(w.home, generated, "a new secret"))

	must(t, file(w.home, "app", "leaked secret"))
	must(t, w.one.DeleteKey(ctx, w.home, "ann", "app"))
	for _, r := range w.allRows(t) {
		if bytes.Contains(r.Value, []byte("leaked secret")) {
			t.Errorf("row %q has the secret", r.Key)
		}
	}
	other := w.one.AccountByID("222") // it neither learns of the secret, nor makes it forgotten
	_, err := w.one.Create(ctx, other, User, &Principal{Name: "ann", Path: "/"})
	must(t, err)
	must(t, file(other, "app", "leaked secret"))
	must(t, w.one.DeleteKey(ctx, other, "ann", "app"))
	want(t, file(w.home, "app", "leaked secret"), "AccessKeyRevoked")

	// As version 6 deletes it.
	must(t, file(w.home, "old", "any secret"))
	must(t, w.one.change(ctx, func(ch *change) error { return ch.deleteKey(w.home, "arn", "old") }))
	want(t, file(w.home, "old", "any secret"), "AccessKeyRevoked")
}

func TestRevokedSecretsAreBounded(t *testing.T) {
	r := &RevokedSecrets{}
	for i := range uint32(revokedSecretsMax + 5) {
		r.add(i, i)
	}
	if len(r.Digests) != revokedSecretsMax || r.Digests[0] != 5 {
		t.Errorf("%d digests, from %d", len(r.Digests), r.Digests[0])
	}
}

func TestARestoreKeepsRevocations(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	keys := map[string]string{}
	for _, name := range []string{"kept", "deleted", "forgotten", "inactive", "disabled"} {
		keys[name], _ = w.user(t, name)
	}
	for _, name := range []string{"rotated", "suspended", "closed"} {
		tenant := &Tenant{Name: name}
		_, err := w.one.CreateTenant(ctx, tenant)
		must(t, err)
		keys[name] = tenant.RootKeys[0]
	}
	backup := w.allRows(t)

	must(t, w.one.DeleteKey(ctx, w.home, "deleted", keys["deleted"]))
	must(t, w.one.Delete(ctx, w.home, User, "deleted"))
	for id, n := keys["forgotten"], 0; n <= deletedKeysMax; n++ {
		must(t, w.one.DeleteKey(ctx, w.home, "forgotten", id))
		id, _, _, _ = w.one.CreateKey(ctx, w.home, "forgotten") // DeleteKey fails without it
	}
	must(t, w.one.SetKey(ctx, w.home, "inactive", keys["inactive"], false))
	must(t, w.one.SetDenial(ctx, w.home, User, "disabled", DisabledPolicy, "", true))
	_, _, err := w.one.RotateRootKey(ctx, "rotated", 0)
	must(t, err)
	_, err = w.one.SuspendTenant(ctx, "suspended", true)
	must(t, err)
	_, err = w.one.DeleteTenant(ctx, "closed", func(context.Context, string) error { return nil })
	must(t, err)

	if report := w.restore(t, backup); len(report) != 8 {
		t.Errorf("the report is %q", report)
	}
	for name, id := range keys {
		if works := w.secretInUse(t, id) != ""; works != (name == "kept" || name == "disabled") {
			t.Errorf("the key of %s works: %t", name, works)
		}
	}
	for name, listed := range map[string]bool{"deleted": false, "inactive": true, "disabled": true} {
		p, err := w.one.Get(ctx, w.home, User, name)
		must(t, err)
		if slices.Contains(p.Keys, keys[name]) != listed || isDisabled(p) != (name == "disabled") {
			t.Errorf("the user is %v", p)
		}
	}
}
