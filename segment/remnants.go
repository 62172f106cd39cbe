package segment

// A piece with a wrong cell in the last batch of a segment is either torn, or was acknowledged and is
// damaged. If the index lacks it, nothing tells which. Such a piece is kept as a remnant: it is not stored,
// replaces nothing and is not reported as damage, but its intact cells can be read one at a time.
//
// A remnant ends when its key is appended or deleted. Until then compaction leaves its segment alone for
// remnantHold, unless the log is full. No tombstone is kept for a remnant, so a rebuild
// of the index may find one again that had ended.

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/segment/format"
)

// remnantHold is bounded because nobody deletes the torn piece of an upload that has failed.
const remnantHold = 30 * 24 * time.Hour

type remnant struct {
	row
	found time.Time
}

var errRemnant = errors.New("only a part of the piece has survived a crash")

// omitsRemnant reports whether a footer leaves enough bytes unlisted for one. Padding is shorter.
func omitsRemnant(entries []format.Entry, start, end int64) bool {
	const least = format.RecordBytes + format.CellBytes
	for _, e := range entries {
		if int64(e.Offset)-start > least {
			return true
		}
		start = int64(e.Offset) + e.TotalBytes()
	}
	return end-start > least
}

// omittedPieces returns the partial pieces of a sealed segment, if its footer may omit one.
func (l *Log) omittedPieces(ctx context.Context, i int, t *format.Trailer, entries []format.Entry) []format.Entry {
	if !omitsRemnant(entries, 2*int64(l.block), int64(t.End)) {
		return nil
	}
	return scan(newWindow(l.segmentReader(ctx, i), l.block, int64(t.End)), t.Life).partial
}

// collectRemnants keeps the remnants that the index has, and those that the scans have found. It must
// run before the sweep drops tombstones.
func (r *recovery) collectRemnants() error {
	l := r.log
	l.remnants.Clear()
	var all []remnant
	err := l.eachNote(noteRemnant, func(_ int, content []byte) error {
		if len(content) != 8+keyRowBytes+rowBytes {
			return errInconsistent
		}
		x, err := decodeRow(content[8:8+keyRowBytes], content[8+keyRowBytes:])
		all = append(all, remnant{x, time.Unix(int64(le.Uint64(content)), 0)})
		return err
	})
	for _, x := range r.partial {
		if r.mayHaveIntactCell(&x) {
			all = append(all, remnant{x, r.began})
		}
	}
	for n := 0; n < len(all) && err == nil; n++ {
		err = l.keepRemnant(all[n])
	}
	return err
}

func (r *recovery) mayHaveIntactCell(x *row) bool {
	for off := int64(0); off < int64(x.DataBytes); off += format.CellBytes {
		_, err := r.log.readCell(r.ctx, x, nil, off)
		if _, wrong := errors.AsType[*CorruptError](err); !wrong {
			return true
		}
	}
	return false
}

// keepRemnant keeps x unless a later record supersedes it, or another version of the piece is stored.
// A key has several remnants if a crash has also interrupted its repair.
func (l *Log) keepRemnant(x remnant) error {
	current, ok, err := get(l.index.db, x.key())
	if err != nil {
		return err
	}
	superseded := ok && current.Sequence >= x.Sequence
	otherVersion := ok && current.Type == format.Piece && current.info() != x.info()
	if superseded || otherVersion {
		return l.deleteNote(noteRemnant, int(x.segment), x.Offset)
	}
	others := l.remnantsOf(x.key())
	if slices.ContainsFunc(others, func(other remnant) bool { return other.same(&x.row) }) {
		return nil
	}
	l.remnants.Store(x.key(), append(others, x))
	found := le.AppendUint64(nil, uint64(x.found.Unix()))
	return l.setNote(noteRemnant, int(x.segment), x.Offset, slices.Concat(found, x.key().row(nil), x.encode(nil)))
}

// remnantsOf includes those whose segments have been freed.
func (l *Log) remnantsOf(key Key) []remnant {
	value, _ := l.remnants.Load(key)
	all, _ := value.([]remnant)
	return all
}

// segmentsWithRemnants returns the segments that compaction should leave alone.
func (l *Log) segmentsWithRemnants() map[int]bool {
	held := map[int]bool{}
	for _, all := range l.remnants.Range {
		for _, x := range all.([]remnant) {
			if i := int(x.segment); l.table[i].is(segSealed) && l.life(i).Generation == x.generation && time.Since(x.found) < remnantHold {
				held[i] = true
			}
		}
	}
	return held
}

// dropRemnants is called once a key has been appended or deleted.
func (l *Log) dropRemnants(key Key) error {
	l.hidden.forget(key)
	all := l.remnantsOf(key)
	if len(all) == 0 {
		return nil
	}
	l.remnants.Delete(key)
	l.use.RLock()
	defer l.use.RUnlock()
	for n := 0; n < len(all) && !l.closed; n++ {
		if err := l.deleteNote(noteRemnant, int(all[n].segment), all[n].Offset); err != nil {
			return l.fence("index", err)
		}
	}
	return nil
}

// readRemnants continues a read that has failed with err because the piece is absent or damaged. It
// serves only a range within one cell, so that no reader takes the piece for intact.
func (l *Log) readRemnants(ctx context.Context, key Key, dst []byte, off int64, err error) (uint32, error) {
	end := off + int64(len(dst))
	inOneCell := off >= 0 && end > off && off/format.CellBytes == (end-1)/format.CellBytes
	for _, x := range l.remnantsOf(key) {
		if !l.pin(&x.row) {
			continue
		}
		defer l.unpin(&x.row)
		if ashlar.Is(err, ashlar.NotFound) {
			err = l.fail("read", key, ashlar.Corrupt, errRemnant)
		}
		if !inOneCell || end > int64(x.DataBytes) {
			continue
		}
		sum, failure := l.readCell(ctx, &x.row, dst, off)
		if failure == nil {
			return sum, nil
		}
		if _, wrong := errors.AsType[*CorruptError](failure); !wrong && !isBadBlock(failure) {
			err = l.fail("read", key, kindOfRead(failure), failure)
		}
	}
	return 0, err
}

// readCell verifies the cell that holds off, and fills dst from there. It reports and counts no damage.
func (l *Log) readCell(ctx context.Context, x *row, dst []byte, off int64) (uint32, error) {
	cell := off / format.CellBytes
	at := l.offset(int(x.segment)) + int64(x.Offset) + int64(x.HeadBytes) + cell*codedCell
	buf, coded, err := l.fetch(ctx, at, min(codedCell, format.CodedBytes(x.DataBytes)-cell*codedCell))
	if err != nil {
		return 0, err
	}
	defer putBuffer(buf)
	return l.decode(x, coded, uint32(cell), at, dst, off%format.CellBytes)
}
