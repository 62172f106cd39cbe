package directory

import (
	"errors"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store/row"
)

func TestReviveOwnersAfterAnInterruptedDeletion(t *testing.T) {
	for _, damaged := range []string{"nothing", "bucket", "user"} {
		t.Run(damaged, func(t *testing.T) {
			w, ctx := newWorld(t), t.Context()
			lab := w.tenant(t)
			w.home = lab.Account()
			key, _ := w.user(t, "ann")
			must(t, w.buckets().CreateBucket(ctx, w.home.Canonical, "samples", ""))
			_, err := w.one.alterTenant(ctx, unaudited, "lab", Tenant_ACTIVE, func(_ *change, t *Tenant) error {
				t.State = Tenant_DELETING
				return nil
			})
			must(t, err)
			keys := map[string][]byte{"bucket": row.BucketKey("earlier"), "user": append(under(w.home, byte(User)), "bob"...)}
			if key := keys[damaged]; key != nil {
				must(t, w.meta.Commit(ctx, shard, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key, Value: []byte{0xff}}}}))
			}
			var said string
			must(t, ReviveOwners(ctx, w.meta, func(done string) { said += done }))
			_, err = w.one.SuspendTenant(ctx, "lab", false)
			if stays := damaged == "user"; (err != nil) != stays || strings.Contains(said, "stays deleted") != stays || said == "" {
				t.Errorf("after %q, the resume gives %v", said, err)
			}
			if _, err := w.two.Lookup(ctx, key, ""); err == nil || damaged != "user" && !errors.Is(err, sigv4.ErrUnknownKey) {
				t.Errorf("the user's key: %v", err)
			}
		})
	}
}
