package directory

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
)

// fullDisks applies removals without saving them, and rejects all other transactions.
type fullDisks struct {
	meta.Store
	rejected int
}

func (f *fullDisks) Commit(ctx context.Context, s ashlar.ShardID, txn *meta.Txn) error {
	if !meta.OptionsOf(ctx).Removal {
		f.rejected++
		return ashlar.E("test", "", ashlar.Full, nil)
	}
	return cmp.Or(f.Store.Commit(ctx, s, txn), meta.Unsaved(""))
}

func TestFullDisksEndAChangeWithoutRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		tenant := &Tenant{Name: "lab"}
		_, err := w.one.CreateTenant(ctx, tenant)
		must(t, err)
		_, err = w.one.Create(ctx, tenant.Account(), User, &Principal{Name: "ann", Path: "/"})
		must(t, err)
		full := &fullDisks{Store: w.meta}
		d := New(full, w.one.Static, Options{Clock: w.one.clock, Sleep: w.pass})
		if _, err := d.Create(ctx, w.home, User, &Principal{Name: "bob", Path: "/"}); !ashlar.Is(err, ashlar.Full) || full.rejected != 1 {
			t.Errorf("an addition returns %v after %d attempts", err, full.rejected)
		}
		if _, err := d.DeleteTenant(ctx, "lab", func(context.Context, string) error { return nil }); !meta.IsUnsaved(err) {
			t.Errorf("a deletion in several steps returns %v", err)
		}
		if got, err := d.FindTenant(ctx, tenant.Id); err != nil || got.State != Tenant_DELETED {
			t.Errorf("the account is %v: %v", got, err)
		}
	})
}
