package directory

import (
	"testing"
	"time"

	"ashlar"
)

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
	w, ctx := newWorld(t), t.Context()
	empty := w.allRows(t)
	id, _ := w.user(t, "ann")
	collide := func() {
		w.pass(time.Hour)
		must(t, w.one.change(ctx, func(ch *change) error { return ch.forget(id) }))
	}
	collide()
	undo := w.allRows(t)
	w.restore(t, empty)
	if report := w.restore(t, undo); len(report) > 0 || w.secretInUse(t, id) == "" {
		t.Fatalf("undoing a restore ends the key: %q", report)
	}

	w.restore(t, empty)
	collide()
	partial := Revocations{}
	for _, r := range w.allRows(t) {
		partial.See(r.Key, r.Value)
	}
	w.restore(t, undo)
	if w.secretInUse(t, id) != "" {
		t.Error("a key that may have been deleted works")
	}
	must(t, w.one.SetKey(ctx, w.home, "ann", id, true))
	if w.secretInUse(t, id) == "" {
		t.Error("the key's secret is lost")
	}

	w = newWorld(t)
	w.restore(t, undo)
	must(t, partial.CarryOver(ctx, w.meta, ashlar.NewID(), false, func(line string) { t.Errorf("with an incomplete journal: %s", line) }))
}

func TestARestoreAfterAReplacementByVersion6(t *testing.T) {
	for secret, works := range map[string]string{"first secret": "first secret", "second secret": ""} {
		w := newWorld(t)
		w.user(t, "ann")
		must(t, w.provide(t, "first secret", time.Time{}))
		backup := w.allRows(t)
		w.pass(time.Hour)
		must(t, w.provide(t, secret, w.one.clock().Add(time.Hour)))
		w.editRow(t, "app", func(k *AccessKey) { k.SecretNs = 0 })
		must(t, w.one.change(t.Context(), func(ch *change) error {
			ch.drop(revokedRow(w.home, "app"))
			return nil
		}))
		report := w.restore(t, backup)
		if w.secretInUse(t, "app") != works {
			t.Errorf("%s: want the secret %q after %q", secret, works, report)
		}
		must(t, w.provide(t, secret, time.Time{}))
		if w.secretInUse(t, "app") != secret {
			t.Errorf("%s is not accepted", secret)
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
