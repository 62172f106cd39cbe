package faketest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// tester is what *testing.T and *rapid.T have in common.
type tester interface {
	Helper()
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

const testShards = 3

// AuditRows scans every row of every shard and checks what must always hold: each
// stored extent is referred to exactly once, by a row or by the trash, none is
// referred to that is not stored, the counters are a full scan's, and refers,
// which is asked before anything is freed, says the same as the scan.
func AuditRows(t tester, db meta.Store, stripes *Stripes, refers refersFunc) {
	t.Helper()
	refs, thrown := map[ashlar.WriteID]int{}, map[ashlar.WriteID]bool{}
	got, wantCount := map[string]int64{}, map[string]int64{}
	queued, queuedSays := map[string]int64{}, map[string]int64{}
	manifests, manifestRefs := 0, 0
	add := func(k []byte, what byte, n int64) {
		wantCount[string(k[1:row.HeaderBytes])+string(what)] += n
	}
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range Rows(t, db, shard) {
			var list []ashlar.Extent
			var err error
			switch rw.Key[0] {
			case row.KindObject:
				var m row.Object
				err = errors.Join(err, row.Decode(rw.Key, rw.Value, &m))
				list, _ = m.Extents.List()
				objects, size := byte(row.CountOthers), byte(row.CountOtherBytes)
				if _, suffix, _ := row.UserKey(rw.Key); suffix[0] == 0 && !m.DeleteMarker {
					objects, size = row.CountObjects, row.CountBytes
				}
				add(rw.Key, objects, 1)
				add(rw.Key, size, int64(m.Bytes))
				if m.SavedBytes != nil {
					add(rw.Key, row.CountSaved, *m.SavedBytes)
				}
				if len(m.Manifest) > 0 {
					manifestRefs++
				}
			case row.KindManifest:
				var m row.Manifest
				err = row.Decode(rw.Key, rw.Value, &m)
				list, _ = m.Extents.List()
				manifests++
			case row.KindPart:
				var m row.Part
				err = row.Decode(rw.Key, rw.Value, &m)
				list, _ = m.Extents.List()
				add(rw.Key, row.CountPartBytes, int64(m.Bytes))
			case row.KindUpload:
				add(rw.Key, row.CountUploads, 1)
			case row.KindCounter:
				if rw.Key[row.HeaderBytes] == row.CountLimit {
					continue
				}
				n := int64(rw.Value[0]) | int64(rw.Value[1])<<8 | int64(rw.Value[2])<<16 | int64(rw.Value[3])<<24 |
					int64(rw.Value[4])<<32 | int64(rw.Value[5])<<40 | int64(rw.Value[6])<<48 | int64(rw.Value[7])<<56
				got[string(rw.Key[1:row.HeaderBytes])+string(rw.Key[row.HeaderBytes])] += n
			case row.KindEvent:
				at, ok := row.ParseEvent(rw.Key)
				if !ok {
					t.Fatalf("key of an event %x", rw.Key)
				}
				_, err = notifyqueue.Decode(&rw)
				queued[string(row.Queued(at.Target, row.CountEvents))+numbered(int(shard))]++
			case row.KindQueued:
				n, bad := metadb.Counter(&rw)
				err = bad
				if rw.Key[len(rw.Key)-1] == row.CountEvents && n != 0 {
					queuedSays[string(rw.Key)+numbered(int(shard))] = n
				}
			case trash.Kind:
				var e trash.Entry
				e, err = trash.Decode(rw)
				list = e.Extents
				for _, x := range list {
					thrown[x.Write] = true
				}
			}
			if err != nil {
				t.Fatalf("row %q: %v", rw.Key, err)
			}
			for _, x := range list {
				if x.Bytes > 0 {
					refs[x.Write]++
				}
			}
		}
	}
	if !maps.Equal(queued, queuedSays) {
		t.Fatalf("queues hold %v, their counters say %v", queued, queuedSays)
	}
	if manifests != manifestRefs {
		t.Fatalf("%d manifests, %d objects that refer to one", manifests, manifestRefs)
	}
	live := stripes.Writes()
	for _, w := range live {
		x := stripes.Live[w]
		if refs[w] != 1 {
			t.Fatalf("extent of %q part %d is referred to %d times", x.Key, x.Extent.Part, refs[w])
		}
		// As the search for orphans asks: of a record it knows write and part.
		says, err := refers(context.Background(), x.Bucket, x.Key, []ashlar.Extent{{Write: w, Part: x.Extent.Part}})
		if err != nil || says[0] == thrown[w] {
			t.Fatalf("extent of %q part %d: on the trash list %v, referred to %v, %v", x.Key, x.Extent.Part, thrown[w], says, err)
		}
	}
	if len(refs) != len(live) {
		t.Fatalf("%d extents are referred to, %d are stored", len(refs), len(live))
	}
	for k, n := range wantCount {
		if got[k] != n {
			t.Fatalf("counter %q is %d, a scan says %d", k[len(k)-1:], got[k], n)
		}
	}
	for k, n := range got {
		if wantCount[k] != n {
			t.Fatalf("counter %q is %d, a scan says %d", k[len(k)-1:], n, wantCount[k])
		}
	}
}

// Rows returns all rows of a shard.
func Rows(t tester, db meta.Store, shard ashlar.ShardID) (all []meta.Row) {
	t.Helper()
	var start []byte
	for {
		page, err := db.Scan(context.Background(), shard, meta.ScanRequest{Start: start})
		if err != nil {
			t.Fatalf("scan: %v", err)
		}
		all = append(all, page.Rows...)
		if page.Next == nil {
			return all
		}
		start = page.Next
	}
}

// Census counts the rows of all shards by kind.
func Census(t tester, db meta.Store) map[byte]int {
	t.Helper()
	out := map[byte]int{}
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range Rows(t, db, shard) {
			// The counters belong to no bucket. TestBucketIndex checks that the ids expire.
			if !bytes.HasPrefix(rw.Key, row.LeaseKey("changes ")) && !bytes.HasPrefix(rw.Key, row.LeaseKey("index bucket\x00"+catalog.ByID)) {
				out[rw.Key[0]]++
			}
		}
	}
	return out
}

func numbered(n int) string { return fmt.Sprintf("%04d", n) }

// refersFunc is store.References.Refers.
type refersFunc func(context.Context, ashlar.BucketID, string, []ashlar.Extent) ([]bool, error)
