package directory

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
)

// newRestoreWorld has a keyring. It returns that too if restores are to have it.
func newRestoreWorld(t *testing.T, opens bool) (*world, []store.Keys) {
	w := newWorld(t, "sse-s3 first "+base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{7}, 32))+"\n")
	if !opens {
		return w, nil
	}
	return w, []store.Keys{w.one.keys}
}

// activeSecretIn returns that of the key "app" in a backup, or "".
func (w *world) activeSecretIn(t *testing.T, backup []meta.Row) string {
	k := &AccessKey{}
	i := slices.IndexFunc(backup, func(r meta.Row) bool { return bytes.Equal(r.Key, accessKeyRow("app")) })
	if i < 0 || decode(&backup[i], k) != nil || !k.Active {
		return ""
	}
	secret, err := w.one.secretOf(t.Context(), k, "app")
	must(t, err)
	return secret
}

func (w *world) edit(t *testing.T, fn func(*change) error) {
	w.pass(time.Hour)
	must(t, w.one.change(t.Context(), fn))
}

// forgetLikeVersion6 forgets some id that shares the row of the given one.
func (w *world) forgetLikeVersion6(t *testing.T, id string) {
	w.edit(t, func(ch *change) error { return ch.put(forgottenKeyRow(id), &DeletedKey{Format: format}) })
}

func collidingID(id string) string {
	for n := 0; ; n++ {
		if other := fmt.Sprint("other", n); bytes.Equal(forgottenKeyRow(other), forgottenKeyRow(id)) {
			return other
		}
	}
}

// editRow changes the row of an access key, as a gateway of version 6 can.
func (w *world) editRow(t *testing.T, id string, edit func(*AccessKey)) {
	must(t, w.one.change(t.Context(), func(ch *change) error {
		k := &AccessKey{}
		if _, err := ch.read(accessKeyRow(id), k); err != nil {
			return err
		}
		edit(k)
		return ch.put(accessKeyRow(id), k)
	}))
}

// provide imports the key "app" for ann, as a provision file does.
func (w *world) provide(t *testing.T, secret string, expires time.Time) error {
	_, err := w.one.ImportKey(t.Context(), w.home, "ann", ImportedKey{ID: "app", Secret: secret, Origin: "provision", Replace: true, Expires: expires})
	return err
}

func TestAForgottenKeyDoesNotEndOthersWithItsHash(t *testing.T) {
	for _, steps := range [][]string{{"7", "drop"}, {"drop", "7"}, {"6", "drop"}, {"6", "7", "drop", "7", "drop"}} {
		w := newWorld(t)
		empty := w.allRows(t)
		id, secret := w.user(t, "ann")
		backup := w.allRows(t)
		for _, step := range steps {
			switch step {
			case "6":
				w.forgetLikeVersion6(t, id)
			case "7":
				w.edit(t, func(ch *change) error { return ch.forget(collidingID(id)) })
			case "drop":
				w.restore(t, empty)
			}
		}
		if report := w.restore(t, backup); len(report) > 0 || w.secretInUse(t, id) != secret {
			t.Errorf("%q: undoing a restore ends the key: %q", steps, report)
		}
	}
}

func TestAForgottenKeyDoesNotReturn(t *testing.T) {
	for _, how := range []string{"listed", "pushed out", "by version 6"} {
		w, ctx := newWorld(t), t.Context()
		empty := w.allRows(t)
		id, secret := w.user(t, "ann")
		backup := w.allRows(t)
		w.forgetLikeVersion6(t, id)
		w.restore(t, empty) // which spares it
		w.restore(t, backup)
		w.edit(t, func(ch *change) error {
			ch.drop(accessKeyRow(id))
			return ch.forget(id)
		})
		switch how {
		case "pushed out":
			f := &DeletedKey{}
			w.edit(t, func(ch *change) error {
				_, err := ch.read(forgottenKeyRow(id), f)
				must(t, err)
				for n := range uint64(forgottenMax) {
					f.addHashes(1, n+1)
				}
				return ch.put(forgottenKeyRow(id), f)
			})
			if len(f.Forgotten) != forgottenMax {
				t.Errorf("the row has %d hashes", len(f.Forgotten))
			}
		case "by version 6":
			w.forgetLikeVersion6(t, id)
		}
		partial := Revocations{}
		for _, r := range w.allRows(t) {
			partial.See(r.Key, r.Value)
		}
		w.restore(t, empty)
		w.restore(t, backup)
		if w.secretInUse(t, id) != "" {
			t.Errorf("%s: the key works", how)
		}
		if how == "listed" {
			continue
		}
		must(t, w.one.SetKey(ctx, w.home, "ann", id, true))
		if w.secretInUse(t, id) != secret {
			t.Errorf("%s: the secret is lost, although its fate is in doubt", how)
		}
		w = newWorld(t)
		w.restore(t, backup)
		must(t, partial.CarryOver(ctx, w.meta, ashlar.NewID(), false, func(line string) { t.Errorf("with an incomplete journal: %s", line) }))
	}
}

func TestARestoreEndsOnlyARevokedSecret(t *testing.T) {
	const first, second = "first secret", "second secret"
	type steps struct {
		*world
		t     *testing.T
		empty []meta.Row
	}
	by7 := func(s steps, secret string) {
		s.pass(time.Hour)
		must(s.t, s.provide(s.t, secret, s.one.clock().Add(24*time.Hour)))
	}
	by6 := func(s steps, secret string) {
		by7(s, secret)
		s.editRow(s.t, "app", func(k *AccessKey) { k.SecretNs, k.SecretMayBeOlder = 0, false })
		s.edit(s.t, func(ch *change) error {
			ch.drop(revokedRow(s.home, "app"))
			return nil
		})
	}
	createFor := func(s steps, user string) {
		_, err := s.one.ImportKey(s.t.Context(), s.home, user, ImportedKey{ID: "app", Secret: first})
		must(s.t, err)
	}
	for name, c := range map[string]struct {
		since      func(steps)
		works      bool
		needsKeys  bool
		rotated    bool // before the backup
		thenSecret string
	}{
		"a policy by version 6":        {since: func(s steps) { by6(s, first) }, works: true},
		"a policy by version 6 and 7":  {since: func(s steps) { by6(s, first); by7(s, first) }, works: true},
		"the same, after a rotation":   {since: func(s steps) { by6(s, first); by7(s, first) }, works: true, rotated: true},
		"a secret by version 6":        {since: func(s steps) { by6(s, second) }, thenSecret: second},
		"a secret by 6, a policy by 7": {since: func(s steps) { by6(s, second); by7(s, second) }, thenSecret: second},
		"a policy by 6, a secret by 7": {since: func(s steps) { by6(s, first); by7(s, second) }, thenSecret: second},
		"renewed by version 6 after it expired": {since: func(s steps) {
			by6(s, first)
			s.pass(48 * time.Hour)
			by6(s, first)
		}, works: true, needsKeys: true},
		"deleted, and created by hand": {since: func(s steps) {
			must(s.t, s.one.DeleteKey(s.t.Context(), s.home, "ann", "app"))
			createFor(s, "ann")
		}, works: true, needsKeys: true},
		"moved": {since: func(s steps) {
			must(s.t, s.one.DeleteKeyToMove(s.t.Context(), s.home, "ann", "app"))
			createFor(s, "bob")
		}, works: true, needsKeys: true},
		"deleted, and created for another user": {since: func(s steps) {
			must(s.t, s.one.DeleteKey(s.t.Context(), s.home, "ann", "app"))
			createFor(s, "bob")
		}},
		"dropped, and provided again": {since: func(s steps) { s.restore(s.t, s.empty); by7(s, first) }, works: true},
		"a secret by 7, and dropped":  {since: func(s steps) { by7(s, second); s.restore(s.t, s.empty) }, thenSecret: second},
		"a secret by 6, and dropped":  {since: func(s steps) { by6(s, second); s.restore(s.t, s.empty) }, thenSecret: second},
	} {
		for _, opens := range []bool{true, false} {
			if c.needsKeys && !opens {
				continue
			}
			t.Run(fmt.Sprintf("%s, keyring %t", name, opens), func(t *testing.T) {
				w, keys := newRestoreWorld(t, opens)
				w.user(t, "ann")
				w.user(t, "bob")
				empty := w.allRows(t)
				if c.rotated {
					must(t, w.provide(t, "earlier secret", time.Time{}))
				}
				must(t, w.provide(t, first, time.Time{}))
				backup := w.allRows(t)
				c.since(steps{w, t, empty})
				for range 2 {
					report := w.restore(t, backup, keys...)
					if (w.secretInUse(t, "app") == first) != c.works {
						t.Fatalf("the key works: %t, after %q", !c.works, report)
					}
				}
				if c.thenSecret == "" {
					return
				}
				must(t, w.provide(t, c.thenSecret, time.Time{}))
				if w.secretInUse(t, "app") != c.thenSecret {
					t.Errorf("%s is not accepted", c.thenSecret)
				}
			})
		}
	}
}

func TestAProgramUndoesNoDeactivationByVersion6(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	w.user(t, "ann")
	file := func(active bool) error { return w.one.SetKeyWithOrigin(ctx, w.home, "ann", "app", active, "provision") }
	must(t, w.provide(t, "leaked secret", time.Time{}))
	for _, paused := range []bool{false, true} {
		if paused { // and then activated by version 6, which leaves the mark
			must(t, file(false))
		}
		w.editRow(t, "app", func(k *AccessKey) { k.Active, k.Deactivations = false, k.Deactivations+1 })
		want(t, file(true), "AccessKeyRevoked")
		must(t, file(false))
		want(t, file(true), "AccessKeyRevoked")
		must(t, w.one.SetKey(ctx, w.home, "ann", "app", true))
		must(t, file(false))
		must(t, file(true))
	}
}

func TestAKeyRevokedAtAFormerPrimaryStaysSo(t *testing.T) {
	for _, active := range []bool{true, false} {
		w, ctx := newWorld(t), t.Context()
		w.user(t, "ann")
		must(t, w.provide(t, "leaked secret", time.Time{}))
		must(t, w.one.SetKey(ctx, w.home, "ann", "app", false))
		theirs, err := w.one.row(ctx, accessKeyRow("app"))
		must(t, err)
		must(t, w.one.SetKey(ctx, w.home, "ann", "app", true))
		must(t, w.one.SetKeyWithOrigin(ctx, w.home, "ann", "app", active, "provision"))
		must(t, w.one.change(ctx, func(ch *change) (err error) {
			g := &merging{change: ch, m: &Mirror{d: w.one}}
			if g.theirs, err = g.m.stateOf(ctx, theirs); err != nil {
				return err
			}
			if g.ours, err = ch.readRow(theirs.Key); err != nil {
				return err
			}
			_, err = g.mergeKey()
			return err
		}))
		want(t, w.one.SetKeyWithOrigin(ctx, w.home, "ann", "app", true, "provision"), "AccessKeyRevoked")
	}
}
