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
	"bufio"
	"bytes"
	"container/heap"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sort"

	"ashlar"
)

// RecordBytes is the length of an encoded Stripe.
const RecordBytes = 32

const (
	runRecords     = 1 << 19
	readBytes      = 32 * ashlar.KiB // of each run in a merge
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
	runRecords int
	buffer     []record
	ends       []int64 // of the sorted runs in runs
	runs       spool
	sorted     spool
	owners     spool
}

// New returns an empty table whose temporary files go to dir. Space is asked before they
// grow, and stops that with an error; it may be nil.
func New(dir string, space func() error) *Table {
	s := spool{dir: dir, space: space, memoryMax: spoolBytes}
	return &Table{runRecords: runRecords, runs: s, sorted: s, owners: s}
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
		t.buffer = append(t.buffer, Stripe{ID: s.ID, Trash: trash, Code: s.Code, Bytes: s.Bytes, Ref: uint64(ref), Ordinal: ordinal}.record())
		ordinal++
		if len(t.buffer) == t.runRecords {
			if err := t.endRun(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *Table) endRun() error {
	slices.SortFunc(t.buffer, func(a, b record) int { return bytes.Compare(a[:], b[:]) })
	for i := range t.buffer {
		if err := t.runs.append(t.buffer[i][:]); err != nil {
			return err
		}
	}
	t.buffer, t.ends = t.buffer[:0], append(t.ends, t.runs.size())
	return nil
}

// cursor is the next record of a run.
type cursor struct {
	next record
	rest *bufio.Reader
}

type cursors []*cursor

func (c cursors) Len() int           { return len(c) }
func (c cursors) Less(i, j int) bool { return bytes.Compare(c[i].next[:], c[j].next[:]) < 0 }
func (c cursors) Swap(i, j int)      { c[i], c[j] = c[j], c[i] }
func (c *cursors) Push(x any)        { *c = append(*c, x.(*cursor)) }
func (c *cursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}

// Seal merges what was added into one list that has each stripe once.
func (t *Table) Seal(ctx context.Context) error {
	if err := t.endRun(); err != nil {
		return err
	}
	t.buffer = nil
	defer t.runs.close()
	var open cursors
	from := int64(0)
	for _, end := range t.ends {
		if end > from {
			c := &cursor{rest: bufio.NewReaderSize(io.NewSectionReader(&t.runs, from, end-from), int(min(readBytes, end-from)))}
			if _, err := io.ReadFull(c.rest, c.next[:]); err != nil {
				return err
			}
			heap.Push(&open, c)
		}
		from = end
	}
	var last ashlar.StripeID
	for n := 0; len(open) > 0; n++ {
		if n%4096 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		c := open[0]
		if id := ashlar.StripeID(c.next[:16]); n == 0 || id != last {
			last = id
			if err := t.sorted.append(c.next[:]); err != nil {
				return err
			}
		}
		switch _, err := io.ReadFull(c.rest, c.next[:]); err {
		case nil:
			heap.Fix(&open, 0)
		case io.EOF:
			heap.Pop(&open)
		default:
			return err
		}
	}
	return nil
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
	t.buffer = nil
	t.runs.close()
	t.sorted.close()
	t.owners.close()
}
