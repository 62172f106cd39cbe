package striperefs

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// counted is metadata on shard 0 that counts its reads.
type counted struct {
	meta.Store
	t           *testing.T
	gets, scans int
	rows        int // of the scans
}

func newCounted(t *testing.T) *counted { return &counted{Store: metatest.NewModel(), t: t} }

func (c *counted) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	c.gets++
	return c.Store.Get(ctx, shard, key)
}

func (c *counted) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	c.scans++
	page, err := c.Store.Scan(ctx, shard, req)
	c.rows += len(page.Rows)
	return page, err
}

func (c *counted) put(key []byte, m row.Message) {
	c.t.Helper()
	value, err := row.Encode(m)
	if err == nil {
		err = c.Commit(c.t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key, Value: value}}})
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func TestWhatIsKnownOfBucketsIsBounded(t *testing.T) {
	unknown, named := ashlar.BucketID{1}, ashlar.BucketID{2}
	for known, want := range map[int]int{goneMax - 1: goneMax, goneMax: 1} {
		m, index := newCounted(t), &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		catalog.NewIndex(nil).Update(index, row.BucketKey("b"), nil, catalog.TermsOf(&row.Bucket{Id: named[:]}))
		if err := m.Commit(t.Context(), 0, index); err != nil {
			t.Fatal(err)
		}
		r := New(m)
		r.Gone, r.reread = map[ashlar.BucketID]time.Time{}, map[ashlar.BucketID]rereadBucket{}
		for n := range known {
			id := ashlar.BucketID{0, byte(n >> 8), byte(n)}
			r.Gone[id], r.reread[id] = time.Time{}, rereadBucket{}
		}
		if b, err := r.Bucket(t.Context(), named); b != nil || err != nil || len(r.reread) != want {
			t.Errorf("%d names are kept after %d, want %d: %v, %v", len(r.reread), known, want, b, err)
		}
		if b, err := r.Bucket(t.Context(), unknown); b != nil || err != nil || len(r.Gone) != want {
			t.Errorf("%d ids are kept after %d, want %d: %v, %v", len(r.Gone), known, want, b, err)
		}
	}
}

func TestABucketWithoutALayoutIsNoProofOfAbsence(t *testing.T) {
	m, id := newCounted(t), ashlar.BucketID{1}
	m.put(row.BucketKey("b"), &row.Bucket{Format: row.Format, Id: id[:]})
	if refers, err := New(m).Refers(t.Context(), id, "k", make([]ashlar.Extent, 1)); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("it refers: %v, %v", refers, err)
	}
}

func TestFewPartsAreLookedUpAndManyAreScanned(t *testing.T) {
	for parts, want := range map[uint32][2]int{parallelParts: {parallelParts, 0}, parallelParts + 1: {0, 1}} {
		m, wanted, seen := newCounted(t), map[uint32]bool{}, 0
		var pt metadb.Partition
		for n := range parts {
			wanted[n+1] = true
		}
		m.put(pt.Part(row.VersionID{1}, uint16(parts)), &row.Part{Format: row.Format})
		err := Reader{m}.partsOf(t.Context(), pt, row.VersionID{1}, wanted, func(meta.Row) error { seen++; return nil })
		if err != nil || seen != 1 || [2]int{m.gets, m.scans} != want {
			t.Errorf("of %d parts, %d are found with %d lookups and %d scans: %v", parts, seen, m.gets, m.scans, err)
		}
	}
}

// The pages of ended uploads double, and one part stands for all of its upload.
func TestTheSearchForLeftPartsTakesFewScans(t *testing.T) {
	const page = leftoverRows
	last := row.VersionID(bytes.Repeat([]byte{0xff}, len(row.VersionID{})))
	for name, c := range map[string]struct {
		left                      row.VersionID // an ended upload
		parts, ended, open, scans int
	}{
		"seven pages of ended uploads": {row.VersionID{3}, 1, 7*page - 1, 7 * page, 5},
		"a long upload":                {row.VersionID{3}, 7 * page, 7 * page, 0, 4},
		"a long upload at the end":     {last, 7 * page, 7 * page, 0, 2},
	} {
		m, part := newCounted(t), &row.Part{Format: row.Format, Key: []byte("k")}
		var pt metadb.Partition
		m.put(pt.Done(c.left), &row.Done{Format: row.Format, Key: part.Key})
		for n := range uint16(c.parts) {
			m.put(pt.Part(c.left, n+1), part)
		}
		for n := range c.ended {
			m.put(pt.Done(row.VersionID{1, byte(n)}), &row.Done{Format: row.Format})
		}
		for n := range c.open {
			m.put(pt.Part(row.VersionID{2, byte(n)}, 1), &row.Part{Format: row.Format})
		}
		if found := m.leftoversOf(pt, "k"); !slices.Contains(found, c.left) || m.scans != c.scans {
			t.Errorf("%s: it finds %v with %d scans, want %d", name, found, m.scans, c.scans)
		}
	}
}

func TestARowWithoutAnIDIsNoUpload(t *testing.T) {
	m := newCounted(t)
	var pt metadb.Partition
	m.put(append(pt.Header(row.KindDone), 1), &row.Done{Format: row.Format, Key: []byte("k")})
	if found := m.leftoversOf(pt, "k"); len(found) > 0 {
		t.Errorf("it finds %v", found)
	}
}

func (c *counted) leftoversOf(pt metadb.Partition, key string) (found []row.VersionID) {
	c.t.Helper()
	err := Reader{c}.leftovers(c.t.Context(), pt, func(id row.VersionID, of string) {
		if of == key {
			found = append(found, id)
		}
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return found
}

func TestTheFilterOfSlotsIsBoundedAndMissesNone(t *testing.T) {
	slot := func(n int) row.Slot {
		return row.Slot{Bucket: ashlar.BucketID{byte(n >> 18), byte(n >> 10), byte(n >> 2)}, Slot: byte(n % 4)}
	}
	for _, slots := range []int{1000, 300_000} {
		f, others := slotFilter{}, 0
		for n := range slots {
			f.add(0, slot(n))
		}
		for n := range slots {
			if !f.mayHave(0, slot(n)) {
				t.Fatalf("slot %d is missing", n)
			}
			if f.mayHave(1, slot(n)) {
				others++
			}
		}
		if len(f) > filterWordsMax || others > slots/20 {
			t.Errorf("%d slots take %d words, and %d others pass for them", slots, len(f), others)
		}
	}
}
