package sitestore_test

import (
	"strings"
	"testing"

	"ashlar"
	"ashlar/s3gw/internal/standby/writegate"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The tests of package sitesync run this package against failures and changes of roles.
func TestVersionsArriveInAnyOrderAndRepeatedly(t *testing.T) {
	const session = 7
	ctx, primary := t.Context(), NewRig(t)
	source := store.NewMirror(primary.Store, nil)
	Want(t, primary.SetVersioning(ctx, "b", store.VersioningEnabled), nil)
	contents := []string{"first", "second", "third"}
	var versions []store.Object
	for _, content := range contents {
		versions = append(versions, primary.Put(t, "b", "k", content))
	}
	bucket, err := source.ExportBucket(ctx, "b")
	Want(t, err, nil)

	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		standby := BareRig(ctx)
		for shard := range ashlar.ShardID(Shards) {
			Want(t, standby.Internals().DB.Commit(ctx, shard, writegate.Gate{}.Replace(writegate.Closed, session)), nil)
		}
		target := store.NewMirror(standby.Store, nil)
		Want(t, target.PutBucket(ctx, session, bucket), nil)
		send := func(session uint64, i int) error {
			id, ok := row.ParseVersionID(versions[i].Version)
			if !ok {
				t.Fatalf("the version id is %q", versions[i].Version)
			}
			state, err := source.Export(ctx, writegate.Object{Bucket: "b", BucketID: versions[i].Bucket, Key: "k", Version: id})
			Want(t, err, nil)
			_, err = target.Put(ctx, session, state, strings.NewReader(contents[i]))
			return err
		}

		Want(t, send(session-1, order[0]), writegate.ErrSession)
		for _, i := range append(order, order...) {
			Want(t, send(session, i), nil)
		}

		page, err := standby.ListVersions(ctx, store.VersionsRequest{Bucket: "b", Max: 10})
		if err != nil || len(page.Objects) != len(versions) {
			t.Fatalf("order %v: the standby lists %d versions: %v", order, len(page.Objects), err)
		}
		for age, listed := range page.Objects {
			i := len(versions) - 1 - age
			o, err := standby.HeadObject(ctx, "b", "k", listed.Version)
			Want(t, err, nil)
			if got := standby.Content(t, &o, 0, o.Bytes); o.Version != versions[i].Version || got != contents[i] {
				t.Errorf("order %v: got %s with %q, want %s with %q", order, o.Version, got, versions[i].Version, contents[i])
			}
		}
		standby.Audit(t)
	}
}
