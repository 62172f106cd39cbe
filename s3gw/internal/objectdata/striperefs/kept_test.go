package striperefs

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
)

// A host may have learned a bucket under either of its names, and the directory may then take any of its states:
// a standby renames a bucket in both directions, and a restore undoes that.
func TestARememberedNameHidesNoBucket(t *testing.T) {
	id := idOf(1)
	first, kept := "first", "first"+catalog.KeptSuffix(id)
	type state struct{ name, renamedTo string }
	states := []state{{first, ""}, {kept, kept}, {first, first}, {"", ""}, {"", kept}, {"", first}}
	enter := func(m *counted, s state) {
		m.deleteBucket(first)
		m.deleteBucket(kept)
		m.change(meta.Txn{Deletes: [][]byte{catalog.RenamedKey(id)}})
		if s.name != "" {
			m.putBucket(s.name, id)
		}
		if s.renamedTo != "" {
			m.change(meta.Txn{Puts: []meta.Put{{Key: catalog.RenamedKey(id), Value: []byte(s.renamedTo)}}})
		}
	}
	for _, before := range states[:3] {
		for _, after := range states {
			synctest.Test(t, func(t *testing.T) {
				m := newCounted(t)
				r := New(m)
				enter(m, before)
				known, err := r.Bucket(t.Context(), id)
				if known == nil {
					t.Fatalf("%v: no bucket: %v", before, err)
				}
				enter(m, after)
				time.Sleep(GoneFor)
				wantName(t, r, id, after.name)
				m.rows = 0
				wantName(t, r, id, after.name)
				if m.rows > 0 {
					t.Errorf("from %v to %v: a repeated lookup reads %d records", before, after, m.rows)
				}
				known.Row.Layout++ // as if a split had ended since
				if next, err := r.NextLayout(t.Context(), known); err != nil || (next != nil) != (after.name != "") {
					t.Errorf("from %v to %v: the next layout is %v: %v", before, after, next, err)
				}
			})
		}
	}
}
