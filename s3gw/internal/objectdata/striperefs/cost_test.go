package striperefs_test

import (
	"context"
	"fmt"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// rowCounter counts the rows that scans return.
type rowCounter struct {
	meta.Store
	rows int
}

func (c *rowCounter) Scan(ctx context.Context, id ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := c.Store.Scan(ctx, id, req)
	c.rows += len(page.Rows)
	return page, err
}

// TestRefersDoesNotReadAllEndedUploads asks for a part that an ended upload left behind.
func TestRefersDoesNotReadAllEndedUploads(t *testing.T) {
	r := NewRig(t)
	bucket := r.Put(t, "b", "other", "content").Bucket
	r.Part(t, "k", r.Upload(t, "k", store.Upload{}), 7, "a part", nil)
	counter := &rowCounter{Store: r.Meta}
	refs := striperefs.New(counter)
	var part ashlar.Extent
	if err := refs.Each(r.Ctx, bucket, "k", nil, func(ref striperefs.Reference) { part = ref.Extents[0] }); err != nil {
		t.Fatal(err)
	}
	b, err := refs.Bucket(r.Ctx, bucket)
	if err != nil {
		t.Fatal(err)
	}
	sl := b.PartitionOf("k")
	commit := func(ch *keytxn.Change) {
		t.Helper()
		if err := r.Internals().DB.Commit(r.Ctx, sl.Shard, &ch.Txn); err != nil {
			t.Fatal(err)
		}
	}
	end := func(ch *keytxn.Change, id row.VersionID, key string) {
		t.Helper()
		if err := ch.Write(sl.Done(id), &row.Done{Format: row.Format, Key: []byte(key)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := refs.Scan(r.Ctx, sl.Shard, sl.Header(row.KindUpload), func(rw meta.Row) error {
		_, id, _ := row.UserKey(rw.Key)
		ch := &keytxn.Change{}
		ch.Deletes = append(ch.Deletes, rw.Key)
		end(ch, row.VersionID(id), "k")
		commit(ch)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	var costs []int
	for round := range 30 {
		ch := &keytxn.Change{}
		for n := range 100 {
			end(ch, row.VersionID{0, 0, byte(round), byte(n)}, fmt.Sprint("k", n))
		}
		commit(ch)
		counter.rows = 0
		says, err := refs.Refers(r.Ctx, bucket, "k", []ashlar.Extent{part, {Write: part.Write + 1, Part: 7}})
		if err != nil || !says[0] || says[1] {
			t.Fatalf("after %d uploads: %v, %v", 100*(round+1), says, err)
		}
		costs = append(costs, counter.rows)
	}
	if costs[0] != costs[29] {
		t.Errorf("rows read after each 100 uploads: %v", costs)
	}
}

func TestAWalkTakesNoScanForEachUpload(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
	const uploads = 200
	for n := range uploads {
		id, err := r.CreateUpload(r.Ctx, &store.Upload{Bucket: "b", Key: Numbered(n)})
		Want(t, err, nil)
		part, err := r.PutPart(r.Ctx, "b", Numbered(n), id, 1, Body([]byte("part")))
		if n%2 == 0 && err == nil {
			_, err = r.CompleteUpload(r.Ctx, "b", Numbered(n), id, []store.CompletePart{{Number: 1, ETag: part.ETag}}, nil, store.Conditions{})
		}
		Want(t, err, nil)
	}
	writes, scans := map[ashlar.WriteID]bool{}, 0
	for _, write := range r.Stripes.Writes() {
		writes[write] = true
	}
	r.Meta.OnScan(func(meta.ScanRequest) { scans++ })
	owners, err := store.NewReferences(r.Meta).Owners(r.Ctx, writes)
	if err != nil || len(owners) != uploads || scans > directoryScans+2 {
		t.Errorf("%d owners with %d scans: %v", len(owners), scans, err)
	}
	for write, owner := range owners {
		if key := r.Stripes.Live[write].Key; owner.Key != key {
			t.Errorf("the owner of a part of %q is %q", key, owner.Key)
		}
	}
}
