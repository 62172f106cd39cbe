package store

import (
	"context"
	"fmt"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/keytxn"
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
	r := newRig(t)
	bucket := r.put(t, "b", "other", "content").Bucket
	r.part(t, "k", r.upload(t, "k", Upload{}), 7, "a part", nil)
	counter := &rowCounter{Store: r.meta}
	refs := NewReferences(counter)
	var part ashlar.Extent
	if err := refs.Each(r.ctx, bucket, "k", nil, func(ref Reference) { part = ref.Extents[0] }); err != nil {
		t.Fatal(err)
	}
	b, err := refs.finder.Bucket(r.ctx, bucket)
	if err != nil {
		t.Fatal(err)
	}
	sl := b.PartitionOf("k")
	commit := func(ch *keytxn.Change) {
		t.Helper()
		if err := r.db.Commit(r.ctx, sl.Shard, &ch.Txn); err != nil {
			t.Fatal(err)
		}
	}
	end := func(ch *keytxn.Change, id row.VersionID, key string) {
		t.Helper()
		if err := ch.Write(sl.Done(id), &row.Done{Format: row.Format, Key: []byte(key)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := refs.finder.Scan(r.ctx, sl.Shard, sl.Header(row.KindUpload), func(rw meta.Row) error {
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
		says, err := refs.Refers(r.ctx, bucket, "k", []ashlar.Extent{part, {Write: part.Write + 1, Part: 7}})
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
	r := bareRig(t.Context())
	defer r.Close()
	want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
	const uploads = 200
	for n := range uploads {
		id, err := r.CreateUpload(r.ctx, &Upload{Bucket: "b", Key: numbered(n)})
		want(t, err, nil)
		part, err := r.PutPart(r.ctx, "b", numbered(n), id, 1, body([]byte("part")))
		if n%2 == 0 && err == nil {
			_, err = r.CompleteUpload(r.ctx, "b", numbered(n), id, []CompletePart{{Number: 1, ETag: part.ETag}}, nil, Conditions{})
		}
		want(t, err, nil)
	}
	writes, scans := map[ashlar.WriteID]bool{}, 0
	for _, write := range r.stripes.writes() {
		writes[write] = true
	}
	r.meta.onScan(func(meta.ScanRequest) { scans++ })
	owners, err := NewReferences(r.meta).Owners(r.ctx, writes)
	if err != nil || len(owners) != uploads || scans > directoryScans+2 {
		t.Errorf("%d owners with %d scans: %v", len(owners), scans, err)
	}
	for write, owner := range owners {
		if key := r.stripes.live[write].key; owner.Key != key {
			t.Errorf("the owner of a part of %q is %q", key, owner.Key)
		}
	}
}
