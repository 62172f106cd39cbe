package directory

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func (w *world) tenant(t *testing.T) *Tenant {
	lab := &Tenant{Name: "lab"}
	if _, err := w.one.CreateTenant(t.Context(), lab); err != nil {
		t.Fatal(err)
	}
	return lab
}

func (w *world) buckets() *store.Store {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}
	return store.New(w.meta, nil, func() *topology.Map { return m }, store.Options{})
}

func TestTenantChangesReachOtherGateways(t *testing.T) {
	w, _ := cachingWorld(t, 1)
	ctx, lab := t.Context(), w.tenant(t)
	expect := func(when string, err error, works bool, state Tenant_State) {
		t.Helper()
		w.pass(keepFor)
		_, rejected := w.two.Lookup(ctx, lab.RootKeys[0], "")
		seen, failed := w.two.Tenant(ctx, lab.Account().Canonical)
		if err != nil || failed != nil || works != (rejected == nil) || seen.State != state {
			t.Fatalf("%s: %v, key: %v; %v, %v", when, seen, rejected, err, failed)
		}
	}
	expect("new", nil, true, Tenant_ACTIVE)
	_, err := w.one.SuspendTenant(ctx, "lab", true)
	expect("suspended", err, false, Tenant_SUSPENDED)
	_, err = w.one.SuspendTenant(ctx, lab.Id, false)
	expect("resumed", err, true, Tenant_ACTIVE)
	for _, overlap := range []time.Duration{10 * time.Second, time.Hour} {
		_, _, err = w.one.RotateRootKey(ctx, "lab", overlap)
		expect("during the overlap", err, true, Tenant_ACTIVE)
	}
	w.pass(10 * time.Second)
	expect("after the first overlap", nil, false, Tenant_ACTIVE)
}

func TestDeleteTenant(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	kept, _ := w.user(t, "u0")
	rows := func() int {
		page, _ := w.meta.Scan(ctx, shard, meta.ScanRequest{Start: []byte{row.KindIdentity}, End: []byte{row.KindIdentity + 1}})
		return len(page.Rows)
	}
	before, s := rows(), w.buckets()
	w.home = w.tenant(t).Account()
	for i := range purgeRows + 1 {
		w.user(t, fmt.Sprint("u", i))
	}
	_, err := w.one.DeleteTenant(ctx, "lab", func(ctx context.Context, owner string) error {
		return s.CreateBucket(ctx, owner, "late", "") // just after the first check has found none
	})
	if !errors.Is(err, store.ErrBucketOwned) {
		t.Fatal("the deletion has missed a new bucket:", err)
	}
	_, err = w.one.DeleteTenant(ctx, "lab", func(context.Context, string) error { return nil })
	if _, rejected := w.one.Lookup(ctx, kept, ""); err != nil || rejected != nil || rows() != before+1 {
		t.Errorf("%d rows are left, want only the tenant's own: %v, %v", rows()-before, err, rejected)
	}
	if err := s.CreateBucket(ctx, w.home.Canonical, "later", ""); !ashlar.Is(err, ashlar.Denied) {
		t.Error("a bucket of a deleted account:", err)
	}
}

// Older gateways deny everything in a bucket whose policy they cannot parse.
func TestTenantBucketsAreClosedToOlderGateways(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	s := w.buckets()
	created := s.CreateBucket(ctx, w.tenant(t).Account().Canonical, "b", "")
	for _, doc := range [][]byte{[]byte(`{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::b"}}`), nil} {
		put := s.PutSetting(ctx, "b", "policy", doc)
		got, err := s.Setting(ctx, "b", "policy")
		var stored row.Bucket
		r, _ := w.meta.Get(ctx, shard, row.BucketKey("b"))
		if err = errors.Join(created, put, err, row.Decode(r.Key, r.Value, &stored)); err != nil || string(got) != string(doc) {
			t.Fatalf("%s: %v", got, err)
		}
		if _, err := policy.Parse(stored.Settings[0].Value, policy.Bucket, "b"); err == nil || stored.Settings[0].Name != "policy" {
			t.Error("an older gateway reads", stored.Settings)
		}
	}
}

func TestRootKeyIsNotReplaced(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	lab := w.tenant(t)
	w.home = lab.Account()
	w.user(t, "ann")
	given := ImportedKey{ID: lab.RootKeys[0], Secret: "chosen-secret", Replace: true}
	_, dry := w.one.CheckImport(ctx, w.home, "ann", given)
	_, real := w.one.ImportKey(ctx, w.home, "ann", given)
	if want := errKeyTaken(given.ID).Error(); fmt.Sprint(dry) != want || fmt.Sprint(real) != want {
		t.Errorf("the check says %v, and the import %v", dry, real)
	}
}
