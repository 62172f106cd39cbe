// Package expected sorts the stripes that metadata rows refer to by stripe id.
//
// Rows are ordered by bucket and key, disks by stripe id, and a stripe id is a hash. To
// compare the two by a merge, a Table takes the extents of rows in any order and returns their
// stripes in the order of the disks' indexes.
//
// Memory is bounded: what does not fit is written to temporary files as sorted runs, which
// Seal merges. The files are unlinked when they are created, so a crash leaves nothing behind.
// A stripe takes RecordBytes of them, twice while it is merged, and an extent its key and 30
// bytes.
package expected

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sort"

	"ashlar"
	"ashlar/internal/extsort"
)

// RecordBytes is the length of an encoded Stripe.
const RecordBytes = 32

const (
	sortBytes      = 16 * ashlar.MiB
	ownerHeadBytes = 16 + 4 + 4 + 2
	refMax         = 1 << 40
)

// Stripe is a stripe that a row refers to.
type Stripe struct {
	ID ashlar.StripeID
	// Trash: only a trash row refers to it, so its pieces may be gone.
	Trash bool
	Code  ashlar.Code
	Bytes uint32
	// Ref and Ordinal let the table that listed the stripe find its owner.
	Ref     uint64
	Ordinal uint32
}

// record sorts by id, and a live reference before one from the trash.
type record [RecordBytes]byte

func (s Stripe) record() (r record) {
	copy(r[:], s.ID[:])
	if s.Trash {
		r[16] = 1
	}
	r[17], r[18] = s.Code.K, s.Code.M
	binary.LittleEndian.PutUint32(r[19:], s.Bytes)
	binary.LittleEndian.PutUint32(r[23:], s.Ordinal)
	binary.LittleEndian.PutUint32(r[27:], uint32(s.Ref))
	r[31] = byte(s.Ref >> 32)
	return r
}

// Decode returns the stripes of a page.
func Decode(page []byte) ([]Stripe, error) {
	if len(page)%RecordBytes != 0 {
		return nil, errors.New("a list of expected stripes is truncated")
	}
	all := make([]Stripe, 0, len(page)/RecordBytes)
	for r := range slices.Chunk(page, RecordBytes) {
		s := Stripe{
			ID: ashlar.StripeID(r[:16]), Trash: r[16] != 0, Code: ashlar.Code{K: r[17], M: r[18]},
			Bytes: binary.LittleEndian.Uint32(r[19:]), Ordinal: binary.LittleEndian.Uint32(r[23:]),
			Ref: uint64(binary.LittleEndian.Uint32(r[27:])) | uint64(r[31])<<32,
		}
		if s.Code.K == 0 || s.Code.Pieces() > ashlar.PiecesMax {
			return nil, errors.New("a row has the invalid erasure code " + s.Code.String())
		}
		all = append(all, s)
	}
	return all, nil
}

// Table is filled by one goroutine. After Seal, any number may read it.
type Table struct {
	runs   *extsort.Sorter
	sorted spool
	owners spool
}

// New returns an empty table whose temporary files go to dir. Space is asked before they
// grow, and stops that with an error; it may be nil.
func New(dir string, space func() error) *Table {
	temp := extsort.Temp{Dir: dir, Space: space}
	s := newSpool(temp, spoolBytes)
	return &Table{runs: extsort.NewSorter(temp, sortBytes), sorted: s, owners: s}
}

// Add adds the stripes of an extent.
func (t *Table) Add(bucket ashlar.BucketID, key string, x ashlar.Extent, trash bool) error {
	ref := t.owners.size()
	if ref >= refMax || len(key) > 1<<16-1 {
		return errors.New("too many or too long keys to sort on one host")
	}
	head := append(make([]byte, 0, ownerHeadBytes+len(key)), bucket[:]...)
	head = binary.LittleEndian.AppendUint32(head, x.Part)
	head = binary.LittleEndian.AppendUint32(head, x.StripeBytes)
	head = binary.LittleEndian.AppendUint16(head, uint16(len(key)))
	if err := t.owners.append(append(head, key...)); err != nil {
		return err
	}
	ordinal := uint32(0)
	for s := range x.Stripes(bucket, key, 0, x.Bytes) {
		r := Stripe{ID: s.ID, Trash: trash, Code: s.Code, Bytes: s.Bytes, Ref: uint64(ref), Ordinal: ordinal}.record()
		if err := t.runs.Add(r[:], nil); err != nil {
			return err
		}
		ordinal++
	}
	return nil
}

// Seal merges what was added into one list that has each stripe once.
func (t *Table) Seal(ctx context.Context) error {
	defer t.runs.Close()
	var last ashlar.StripeID
	sorted := t.runs.Sorted()
	for n := 0; ; n++ {
		r, _, err := sorted.Next()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case n%4096 == 0 && ctx.Err() != nil:
			return context.Cause(ctx)
		}
		if id := ashlar.StripeID(r[:16]); n == 0 || id != last {
			last = id
			if err := t.sorted.append(r); err != nil {
				return err
			}
		}
	}
}

// Len is the number of stripes of a sealed table.
func (t *Table) Len() int { return int(t.sorted.size() / RecordBytes) }

// Page returns up to limit encoded stripes from one id on and before another; to zero has no
// end. More says that the limit cut the page short.
func (t *Table) Page(from, to ashlar.StripeID, limit int) (page []byte, more bool, err error) {
	first := sort.Search(t.Len(), func(i int) bool {
		var id ashlar.StripeID
		_, failure := t.sorted.ReadAt(id[:], int64(i)*RecordBytes)
		err = errors.Join(err, failure)
		return bytes.Compare(id[:], from[:]) >= 0
	})
	if err != nil {
		return nil, false, err
	}
	n := min(t.Len()-first, limit+1)
	page = make([]byte, n*RecordBytes)
	if _, err := t.sorted.ReadAt(page, int64(first)*RecordBytes); err != nil {
		return nil, false, err
	}
	if to != (ashlar.StripeID{}) {
		n = sort.Search(n, func(i int) bool { return bytes.Compare(page[i*RecordBytes:][:16], to[:]) >= 0 })
	}
	return page[:min(n, limit)*RecordBytes], n > limit, nil
}

// Owner returns the owner of a stripe that this table listed.
func (t *Table) Owner(ref uint64, ordinal uint32) (ashlar.Owner, error) {
	var head [ownerHeadBytes]byte
	if _, err := t.owners.ReadAt(head[:], int64(ref%refMax)); err != nil {
		return ashlar.Owner{}, err
	}
	key := make([]byte, binary.LittleEndian.Uint16(head[24:]))
	if _, err := t.owners.ReadAt(key, int64(ref%refMax)+ownerHeadBytes); err != nil {
		return ashlar.Owner{}, err
	}
	return ashlar.Owner{
		Bucket: ashlar.BucketID(head[:16]), Key: string(key), Part: binary.LittleEndian.Uint32(head[16:]),
		Offset: uint64(ordinal) * uint64(binary.LittleEndian.Uint32(head[20:])),
	}, nil
}

// Close frees the memory and the files. Nobody may use the table meanwhile.
func (t *Table) Close() {
	t.runs.Close()
	t.sorted.close()
	t.owners.close()
}
