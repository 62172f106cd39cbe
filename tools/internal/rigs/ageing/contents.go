package ageing

import (
	"bytes"
	"cmp"
	"io"
	"maps"
	"slices"

	"ashlar"
	pieces "ashlar/daemon/piece"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/format"
)

// Where things are on a drive.
const (
	segmentBytes = diskmgr.SegmentBytesMin
	firstSegment = label.AreaBytes + format.EndBytes
)

// size is that of a new drive, with the segments that a claim gives it.
type size struct{ newBytes, segmentBytes int64 }

var (
	smallDrive = size{DriveBytes, segmentBytes}
	largeDrive = size{4*ashlar.GiB + 2*label.AreaBytes, 64 * ashlar.MiB}
	wholeDrive = span{0, largeDrive.grownBytes()}
)

func (d *Drive) dataEnd() int64 { return d.Bytes() - label.AreaBytes }

func (d *Drive) labels() []span {
	return []span{blockAt(0), blockAt(label.AreaBytes / 2), blockAt(d.dataEnd()), blockAt(d.dataEnd() + label.AreaBytes/2)}
}

func (d *Drive) anchors() []span {
	return []span{
		blockAt(label.AreaBytes), blockAt(label.AreaBytes + format.SlotBytes),
		blockAt(d.dataEnd() - format.EndBytes), blockAt(d.dataEnd() - format.SlotBytes),
	}
}

// isUnused reports whether a block lies between the labels. No daemon reads it, but any command of the machine
// that searches its devices for file systems does.
func (d *Drive) isUnused(block span) bool {
	return !(span{label.AreaBytes, d.dataEnd()}).contains(block) && !slices.ContainsFunc(d.labels(), block.overlaps)
}

func (s size) segmentAround(off int64) span {
	from := off - (off-firstSegment)%s.segmentBytes
	return span{from, from + s.segmentBytes}
}

type pieceID struct {
	stripe ashlar.StripeID
	index  uint8
}

// record is a piece or a tombstone on a drive. It never changes.
type record struct {
	format.Record
	flush int // the one that made it durable
	head  span
	cells []span // with their checksums
	// void has the cells that were written with a wrong checksum, as a copy of a damaged piece is.
	void []int
}

func (r *record) id() pieceID { return pieceID{r.Stripe, r.Piece} }

// contents follows the log on a drive by decoding what is flushed to it.
type contents struct {
	size
	disk        ashlar.DiskID
	newest      map[pieceID]*record
	intact      func(span) bool
	unflushed   []span
	lastFlush   map[uint64]int   // of a record, by the generation of its segment
	lastWritten map[*record]bool // see interrupt
	flushes     int
	lastBatch   int    // the last flush that had a record
	buffer      []byte // of flushed
	// cluster has the key of encrypted owners.
	cluster *topology.Map
	owners  pieces.Owners
}

// Follow gives the drive of an encrypted store the cluster map, with which it reads the owners of its pieces.
func (d *Drive) Follow(m *topology.Map) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.contents.cluster = m
}

func (c *contents) has(r *record) bool { return c.newest[r.id()] == r }

// interrupt notes the last batch of each open segment when the log may have to recover. Nothing tells wrong bytes
// in such a record from a write that never ended, so the status need not blame the drive for them.
func (c *contents) interrupt() {
	for _, r := range c.newest {
		if c.lastFlush[r.Generation] == r.flush {
			c.lastWritten[r] = true
		}
	}
}

// pieces returns the live ones, by offset.
func (c *contents) pieces() (all []*record) {
	for _, r := range c.newest {
		if r.Type == format.Piece {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b *record) int { return cmp.Compare(a.head.from, b.head.from) })
	return all
}

func (c *contents) written(s span) { c.unflushed = append(c.unflushed, s) }

// flushed decodes what was written since the last call. A record may span adjacent writes.
func (c *contents) flushed(medium io.ReaderAt) error {
	writes := c.unflushed
	c.unflushed = nil
	c.flushes++
	slices.SortFunc(writes, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for len(writes) > 0 {
		s := writes[0]
		for len(writes) > 0 && writes[0].from <= s.to {
			s.to = max(s.to, writes[0].to)
			writes = writes[1:]
		}
		if n := int(s.to - s.from); n > len(c.buffer) {
			c.buffer = blockdev.Aligned(2 * n)
		}
		p := c.buffer[:s.to-s.from]
		if _, err := medium.ReadAt(p, s.from); err != nil {
			return err
		}
		c.decode(p, s.from)
	}
	return nil
}

func (c *contents) decode(p []byte, off int64) {
	for at := 0; ; at++ {
		next := bytes.Index(p[at:], []byte("ASH")) // how every structure begins
		if next < 0 {
			return
		}
		at += next
		if h, err := format.DecodeHeader(p[at:]); err == nil {
			c.beginSegment(h, c.segmentAround(off+int64(at)))
		} else if r, err := format.DecodeRecord(p[at:], c.disk); err == nil {
			c.add(r, p[at:], off+int64(at))
		} else if footer, err := format.DecodeTrailer(p[at:]); err == nil {
			delete(c.lastFlush, footer.Generation)
		}
	}
}

// beginSegment forgets the pieces of the segment's earlier generations.
func (c *contents) beginSegment(h format.Header, segment span) {
	c.disk = h.Disk
	maps.DeleteFunc(c.newest, func(_ pieceID, r *record) bool {
		return r.Type == format.Piece && segment.contains(r.head) && r.Generation < h.Generation
	})
}

// add enters the record that begins p, which is at off on the drive.
func (c *contents) add(head format.Record, p []byte, off int64) {
	if head.NamesKey != 0 {
		head.Owner, _ = c.owners.Of(c.cluster, &segment.Record{Key: segment.Key{Stripe: head.Stripe}, Owner: head.Owner, NamesKey: head.NamesKey})
	}
	r := &record{Record: head, flush: c.flushes, head: span{off, off + int64(head.HeadBytes())}}
	c.lastFlush[r.Generation], c.lastBatch = r.flush, r.flush
	life := format.Life{Disk: c.disk, Generation: r.Generation, Salt: r.Salt}
	sums := format.Cells(life, r.Stripe, r.Piece, r.Sequence, r.Offset)
	from := r.head.to
	for left := int64(r.DataBytes); left > 0; left -= format.CellBytes {
		to := from + min(left, format.CellBytes) + format.SumBytes
		if to-off <= int64(len(p)) {
			if _, want, got := sums.CheckCell(uint32(len(r.cells)), p[from-off:to-off]); want != got {
				r.void = append(r.void, len(r.cells))
			}
		}
		r.cells = append(r.cells, span{from, to})
		from = to
	}
	// A copy by compaction has the same number. It must not replace its original unless it can be read.
	// The copy of an earlier record shows that a recovery has taken the last write for an incomplete one.
	old := c.newest[r.id()]
	if old == nil || old.Sequence < r.Sequence || (old.Sequence == r.Sequence || c.looksIncomplete(old)) && c.intact(span{off, from}) {
		c.newest[r.id()] = r
	}
}

// looksIncomplete reports whether a record has damage that a recovery cannot tell from an interrupted write.
func (c *contents) looksIncomplete(r *record) bool {
	return c.lastWritten[r] && (!c.intact(r.head) || slices.ContainsFunc(r.cells, func(cell span) bool { return !c.intact(cell) }))
}
