package striperefs

import (
	"fmt"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/store/row"
)

func idOf(n int) ashlar.BucketID { return ashlar.BucketID{1, byte(n), byte(n >> 8), byte(n >> 16)} }

func nameOf(n int) string { return fmt.Sprintf("b%04d", n) }

func (c *counted) putBucket(name string, id ashlar.BucketID) {
	c.put(row.BucketKey(name), &row.Bucket{Format: row.Format, Id: id[:], Slots: []uint32{0}})
}

func (c *counted) change(txn meta.Txn) {
	txn.ID = ashlar.RequestID(ashlar.NewID())
	if err := c.Commit(c.t.Context(), 0, &txn); err != nil {
		c.t.Fatal(err)
	}
}

func (c *counted) deleteBucket(name string) {
	c.change(meta.Txn{Deletes: [][]byte{row.BucketKey(name)}})
}

// withoutIndex returns a directory, and a Finder that has read it once.
func withoutIndex(t *testing.T, buckets int) (*counted, *Finder) {
	m := newCounted(t)
	for n := range buckets {
		m.putBucket(nameOf(n), idOf(n))
	}
	r := New(m)
	wantName(t, r, idOf(0), nameOf(0))
	return m, r
}

func wantName(t *testing.T, r *Finder, id ashlar.BucketID, want string) {
	t.Helper()
	if name, err := r.Name(t.Context(), id); err != nil || name != want {
		t.Errorf("bucket %v has the name %q, want %q: %v", id, name, want, err)
	}
}

func TestLookupsWithoutAnIndexKeepAndReadFewRecords(t *testing.T) {
	for _, buckets := range []int{2 * sectionRecords, 5*sectionRecords + 1} {
		m, r := withoutIndex(t, buckets)
		if len(r.reread) != 1 || len(r.locator.starts) > buckets/sectionRecords+1 {
			t.Errorf("%d records and %d names of %d buckets are kept", len(r.reread), len(r.locator.starts), buckets)
		}
		for n := range buckets {
			m.rows = 0
			wantName(t, r, idOf(n), nameOf(n))
			if m.rows > sectionRecords {
				t.Fatalf("a lookup among %d buckets reads %d records", buckets, m.rows)
			}
		}
	}
}

// sameHash returns two ids that a locator cannot tell apart.
func sameHash() (a, b ashlar.BucketID) {
	seen := map[uint32]int{}
	for n := 1000; ; n++ {
		if other, ok := seen[hashOf(idOf(n))]; ok {
			return idOf(other), idOf(n)
		}
		seen[hashOf(idOf(n))] = n
	}
}

func TestAnOutdatedLocatorHidesNoBucket(t *testing.T) {
	const n = sectionRecords + 5
	old, fresh := idOf(n), idOf(999)
	twin, otherTwin := sameHash()
	for name, c := range map[string]struct {
		change func(*counted, *Finder)
		want   map[ashlar.BucketID]string
	}{
		"created": {func(m *counted, _ *Finder) { m.putBucket("a", fresh) }, map[ashlar.BucketID]string{fresh: "a"}},
		"deleted": {func(m *counted, _ *Finder) { m.deleteBucket(nameOf(n)) }, map[ashlar.BucketID]string{old: ""}},
		"created again": {
			func(m *counted, _ *Finder) { m.putBucket(nameOf(n), fresh) }, map[ashlar.BucketID]string{old: "", fresh: nameOf(n)},
		},
		"renamed": {func(m *counted, _ *Finder) {
			m.deleteBucket(nameOf(n))
			m.putBucket("a", old)
			m.change(meta.Txn{Puts: []meta.Put{{Key: catalog.RenamedKey(old), Value: []byte("a")}}})
		}, map[ashlar.BucketID]string{old: "a"}},
		"pushed out of its page": {func(m *counted, _ *Finder) {
			for i := range sectionRecords {
				m.putBucket(fmt.Sprint(nameOf(n-1), "-", i), idOf(500+i))
			}
		}, map[ashlar.BucketID]string{old: nameOf(n)}},
		"created with the hash of a deleted one": {func(m *counted, r *Finder) {
			m.putBucket("a", twin)
			wantName(t, r, twin, "a")
			m.deleteBucket("a")
			m.putBucket("z", otherTwin)
		}, map[ashlar.BucketID]string{otherTwin: "z"}},
	} {
		t.Run(name, func(t *testing.T) {
			m, r := withoutIndex(t, 2*sectionRecords)
			c.change(m, r)
			for id, name := range c.want {
				wantName(t, r, id, name)
			}
		})
	}
}
