package segment

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/internal/cells"
)

// lookup returns the current record of the key.
func (l *Log) lookup(op string, key Key) (row, error) {
	r, found, err := l.findPiece(op, key)
	if err == nil && !found {
		return row{}, l.fail(op, key, ashlar.NotFound, nil)
	}
	return r, err
}

// findPiece is lookup without an error for an absent key, whose text costs as much as the search.
func (l *Log) findPiece(op string, key Key) (r row, found bool, err error) {
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return row{}, false, l.fail(op, key, ashlar.Unavailable, errClosed)
	}
	r, found, err = get(l.index.db, key)
	if err != nil {
		return row{}, false, l.wrapIndex(op, key, err)
	}
	return r, found && r.Type == format.Piece, nil
}

// pin keeps the record's segment from being freed. It fails when the segment
// has become free since the record was looked up; the record is elsewhere then.
func (l *Log) pin(r *row) bool {
	s := &l.table[r.segment]
	s.pins.Add(1)
	if s.generation.Load() == r.generation && (s.is(segSealed) || s.is(segOpen)) {
		return true
	}
	s.pins.Add(-1)
	return false
}

func (l *Log) unpin(r *row) { l.table[r.segment].pins.Add(-1) }

// located calls fn with the record pinned where it lies.
func (l *Log) located(op string, key Key, fn func(r *row) error) error {
	for range lookupTries {
		r, err := l.lookup(op, key)
		if err != nil {
			return err
		}
		if l.servesOriginal(&r, fn) {
			return nil
		}
		if !l.pin(&r) {
			continue
		}
		defer l.unpin(&r)
		return fn(&r)
	}
	return l.fail(op, key, ashlar.Unavailable, errors.New("the record keeps moving"))
}

// ReadAt fills dst with the bytes of the piece from off on. Every byte is
// verified; on an error nothing in dst means anything. It costs one contiguous
// device read of the cells that hold the range; a failed read or checksum is
// tried once more, a bad block is not. Kinds: NotFound, Invalid (the range is beyond the piece),
// Corrupt (if a CorruptError or a bad block is the cause, the rest of the piece may be sound),
// Unavailable (deadline, or another I/O error, which is then the cause), Busy (see sparing.go).
// A piece of which a crash has left a part is not stored, but Corrupt, and its intact cells can be read singly.
// A read of no bytes says that an absent piece is needed and exists nowhere else: see hidden.go.
func (l *Log) ReadAt(ctx context.Context, key Key, dst []byte, off int64) error {
	_, err := l.ReadSummed(ctx, key, dst, off)
	return err
}

// ReadSummed is ReadAt, and also returns the CRC-32C of dst without another pass over it.
func (l *Log) ReadSummed(ctx context.Context, key Key, dst []byte, off int64) (sum uint32, err error) {
	l.noteCaller(ctx, key)
	err = l.located("read", key, func(r *row) (err error) {
		if off < 0 || off+int64(len(dst)) > int64(r.DataBytes) {
			return l.fail("read", key, ashlar.Invalid,
				fmt.Errorf("bytes %d to %d of %d", off, off+int64(len(dst)), r.DataBytes))
		}
		if len(dst) == 0 {
			return nil
		}
		l.stats.reads.Add(1)
		l.stats.bytesRead.Add(uint64(len(dst)))
		sum, err = l.readRange(ctx, r, dst, off)
		if _, wrong := errors.AsType[*CorruptError](err); wrong {
			l.damagedRecord(*r, false)
		}
		return err
	})
	if ashlar.Is(err, ashlar.NotFound) {
		if len(dst) == 0 {
			l.hidden.want(key)
		}
		if x, ok := l.hidden.piece(key); ok {
			if err = l.readHidden(ctx, x, dst, off); err == nil {
				return crc32.Checksum(dst, castagnoli), nil
			}
		}
	}
	if ashlar.Is(err, ashlar.NotFound) || ashlar.Is(err, ashlar.Corrupt) {
		sum, err = l.readRemnants(ctx, key, dst, off, err)
	}
	return sum, l.explainAbsence(key, err)
}

const codedCell = format.CellBytes + format.SumBytes

func (l *Log) readRange(ctx context.Context, r *row, dst []byte, off int64) (uint32, error) {
	first, last := off/format.CellBytes, (off+int64(len(dst))-1)/format.CellBytes
	base := l.offset(int(r.segment)) + int64(r.Offset) + int64(r.HeadBytes)
	start := base + first*codedCell
	end := min(base+(last+1)*codedCell, base+format.CodedBytes(r.DataBytes))
	var err error
	for try := range readTries {
		if try > 0 {
			l.stats.readRetries.Add(1)
		}
		var buf *buffer
		var coded []byte
		var head int64
		if try == 0 && off == 0 && isRepair(ctx) {
			head = int64(r.HeadBytes)
			l.headers.place(r).Store(nil) // what this read finds counts
		}
		if buf, coded, err = l.fetchRecord(ctx, r, start-head, end-start+head); err != nil {
			block := int64(l.block)
			onlyCells := (start-head)/block == start/block // otherwise the bad block may be the header's
			if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || isDeclined(err) || isBadBlock(err) && onlyCells {
				break
			}
			continue
		}
		if head > 0 {
			l.keepHeader(r, coded[:head])
		}
		sum, corrupt := l.decode(r, coded[head:], uint32(first), start, dst, off-first*format.CellBytes)
		putBuffer(buf)
		if corrupt == nil {
			return sum, nil
		}
		err = corrupt
	}
	var corrupt *CorruptError
	if errors.As(err, &corrupt) {
		l.stats.corruptReads.Add(1)
		return 0, l.fail("read", r.key(), ashlar.Corrupt, err)
	}
	return 0, l.fail("read", r.key(), kindOfRead(err), err)
}

// kindOfRead is the kind of a failed device read. A bad block calls for a repair, as a wrong checksum does.
func kindOfRead(err error) ashlar.Kind {
	switch {
	case isBadBlock(err):
		return ashlar.Corrupt
	case isDeclined(err):
		return ashlar.Busy
	}
	return ashlar.Unavailable
}

// decode verifies the cells in coded, the first of which has that number and
// device offset, and copies their data to dst, leaving out skip bytes in front.
// It returns the CRC-32C of dst.
func (l *Log) decode(r *row, coded []byte, number uint32, at int64, dst []byte, skip int64) (sum uint32, err error) {
	life := format.Life{Disk: l.opt.Disk, Generation: r.generation, Salt: l.table[r.segment].salt.Load()}
	seed := format.Cells(life, r.Stripe, r.Piece, r.Sequence, r.Offset)
	corrupt := func(want, got uint32) error {
		return &CorruptError{Disk: l.opt.Disk, Key: r.key(), Segment: int(r.segment), Offset: at, Want: want, Got: got}
	}
	for len(coded) > 0 {
		if skip == 0 && len(dst) >= cells.DataBytes {
			for _, cell := range cells.Copy((*[cells.DataBytes]byte)(dst), (*[cells.CodedBytes]byte)(coded)) {
				want, got := binary.LittleEndian.Uint32(coded[format.CellBytes:]), cell.Extend(seed.Sum(number, nil))
				if want != got {
					return 0, corrupt(want, got)
				}
				sum = cell.Extend(sum)
				dst, coded, number, at = dst[format.CellBytes:], coded[codedCell:], number+1, at+codedCell
			}
			continue
		}
		n := min(codedCell, len(coded))
		data, want, got := seed.CheckCell(number, coded[:n])
		if want != got {
			return 0, corrupt(want, got)
		}
		copied := copy(dst, data[skip:])
		sum = crc32.Update(sum, castagnoli, data[skip:][:copied])
		dst, coded, number, at, skip = dst[copied:], coded[n:], number+1, at+int64(n), 0
	}
	return sum, nil
}

// Has reports whether the key is stored, and no failed delete can still remove it. It does not
// read the device.
func (l *Log) Has(key Key) bool {
	if l.mayVanish(key) { // first: the index changes before a delete is settled
		return false
	}
	_, found, _ := l.findPiece("has", key) // a key that cannot be looked up is not found
	return found
}

// HasEach is Has for many keys. It opens the index's tables once for all of them.
func (l *Log) HasEach(keys []Key) []bool {
	has := make([]bool, len(keys))
	asked := make([]int, 0, len(keys))
	for i, key := range keys {
		if !l.mayVanish(key) { // before the iterator fixes its view of the index
			asked = append(asked, i)
		}
	}
	slices.SortFunc(asked, func(a, b int) int { // a seek forward starts where the last one ended
		return cmp.Or(bytes.Compare(keys[a].Stripe[:], keys[b].Stripe[:]), cmp.Compare(keys[a].Piece, keys[b].Piece))
	})
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return has
	}
	it, err := l.index.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return has
	}
	defer it.Close()
	var buf [keyRowBytes]byte
	for _, i := range asked {
		if key := keys[i].row(buf[:]); it.SeekPrefixGE(key) { // the prefix is the whole key
			r, err := decodeRow(key, it.Value())
			has[i] = err == nil && r.Type == format.Piece
		}
	}
	return has
}

// Stat returns what the index knows of the key. Kinds: NotFound, Unavailable (closed).
func (l *Log) Stat(key Key) (Info, error) {
	r, err := l.lookup("stat", key)
	if err != nil {
		return Info{}, err
	}
	return r.info(), nil
}

func (r *row) info() Info {
	return Info{
		Key: r.key(), Group: r.Group, Code: r.Code, StripeBytes: r.StripeBytes,
		Bytes: r.DataBytes, Written: time.Unix(0, r.Written).UTC(),
	}
}

// Describe returns the record without its data, read from the device: it is
// how the owner of a piece is found. Kinds as of ReadAt.
func (l *Log) Describe(ctx context.Context, key Key) (Record, error) {
	var rec Record
	err := l.located("describe", key, func(r *row) (err error) {
		if isRepair(ctx) {
			var kept bool
			if rec, kept = l.headers.take(r); kept {
				return nil
			}
		}
		rec, err = l.readHeader(ctx, r)
		return err
	})
	if x, ok := l.hidden.piece(key); ok && ashlar.Is(err, ashlar.NotFound) {
		return recordOf(&x.Record), nil
	}
	return rec, err
}

// readHeader reads the header of a pinned record.
func (l *Log) readHeader(ctx context.Context, r *row) (Record, error) {
	for try := 1; ; try++ {
		buf, p, err := l.fetchRecord(ctx, r, l.offset(int(r.segment))+int64(r.Offset), int64(r.HeadBytes))
		if err != nil {
			return Record{}, l.fail("describe", r.key(), kindOfRead(err), err)
		}
		rec, err := l.decodeHeader(r, p)
		putBuffer(buf)
		if err == nil {
			return rec, nil
		}
		if try == readTries {
			l.damagedRecord(*r, false)
			return Record{}, l.fail("describe", r.key(), ashlar.Corrupt, err)
		}
	}
}

// decodeHeader returns the record of a row, without its data.
func (l *Log) decodeHeader(r *row, p []byte) (Record, error) {
	h, err := format.DecodeRecord(p, l.opt.Disk)
	if err != nil {
		return Record{}, err
	}
	if !l.isAt(&h, r) {
		return Record{}, format.ErrAbsent
	}
	return recordOf(&h), nil
}

func recordOf(h *format.Record) Record {
	return Record{Key: Key{h.Stripe, h.Piece}, Group: h.Group, Code: h.Code, StripeBytes: h.StripeBytes, Owner: h.Owner, NamesKey: h.NamesKey,
		Written: time.Unix(0, h.Written).UTC()}
}

// isAt reports whether the header is that of the record which the row names.
func (l *Log) isAt(h *format.Record, r *row) bool {
	return h.Generation == r.generation && h.Salt == l.table[r.segment].salt.Load() && h.Offset == r.Offset &&
		h.Sequence == r.Sequence && h.Stripe == r.Stripe && h.Piece == r.Piece && h.DataBytes == r.DataBytes
}

// Each calls fn for every stored piece in the order of stripe ids until fn
// returns false. It sees the log as of one moment, near its start.
func (l *Log) Each(ctx context.Context, fn func(Info) bool) error {
	return l.EachFrom(ctx, ashlar.StripeID{}, fn)
}

// EachFrom is Each from the pieces of a stripe on, so that a long walk can be
// made in steps that hold nothing in between.
func (l *Log) EachFrom(ctx context.Context, from ashlar.StripeID, fn func(Info) bool) error {
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return l.fail("each", "", ashlar.Unavailable, errClosed)
	}
	err := l.index.rowsFrom(from, func(r *row, old bool) (bool, error) {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		return old || r.Type != format.Piece || fn(r.info()), nil
	})
	if err != nil && ctx.Err() != nil {
		return l.fail("each", "", ashlar.Unavailable, err)
	}
	return l.wrapIndex("each", "", err)
}
