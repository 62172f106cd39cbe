// Package backup writes the metadata of a whole cluster into one stream, checks
// such a stream, and brings it back into an empty cluster.
//
// It knows shards, rows and the map; it knows nothing of S3, and holds no bytes
// of objects: these stay on the disks, and a backup is worth as much as the
// pieces that its rows name.
//
// # One moment
//
// All shards are saved as of one moment, so that what holds between them (a
// bucket's record on one shard, its markers on others) holds in the backup:
//
//  1. freeze: every shard's leader takes no transactions for a few seconds;
//     callers are told Busy and try again;
//  2. pin: when all are frozen, each leader proves that it still leads, in the
//     same term and within its freeze, and keeps the state of that moment;
//  3. thaw: transactions go on. Steps 1 to 3 take about two round trips;
//  4. export: the kept states are read out in parallel. Followers keep the same
//     state, so an export continues on one of them if its host fails.
//
// If a step fails for a shard all are thawed, and it starts again. Why the states
// belong together: let a transaction Y be in the backup, and X be answered before
// Y began. Y entered its shard before that was frozen, so X was answered before
// the last shard was frozen, hence before any state was kept: X is in the backup.
// So is everything that was answered before the backup began. What was on its way
// at that moment may be in or not, as with a power cut.
//
// # Until when it can be restored in full
//
// Pieces of what is deleted or overwritten after the backup are freed when the
// trash grace is over (trash-grace in daemon.toml). A backup is whole for that
// long. Later it can still be restored, and every row is right, but objects that
// were deleted or overwritten since may have lost their pieces.
//
// # The stream
//
// A frame is: type (1), length of the payload (4), payload, CRC-32C of all that
// (4). Numbers are little-endian, those in payloads uvarints where not said
// otherwise; bytes are a uvarint length and the bytes.
//
//	type  payload
//	'H'   magic "ashlar backup" 0x0a, format version (1; 1 to 5), backup id (16),
//	      nanoseconds since 1970 (8), number of shards (4)
//	'K'   a Lock as JSON
//	'M'   the map, as placement/wire.Map, without the sealed keys of the data disks
//	'S'   shard (4), applied index (8): its rows follow
//	'R'   rows: version, key, value (bytes), one after the other, in key order;
//	      at most about 4 MiB
//	'P'   shard (4), and the payload of an R as one S2 block
//	'E'   shard (4), number of its rows (8)
//	'Z'   number of all rows (8), SHA-256 of all bytes of the stream before this frame (32)
//
// Order: H M (S R* E)* Z, shards ascending, each once. A stream without its Z was
// cut off. A version, type or order that is not known is refused.
//
// Version 3 is H M (P | E)* Z: the shards are interleaved, and each ends with its E. Version 4 is
// the same, for rows that Ashlar 4 cannot read, and version 5 for data disks with hidden names.
//
// # Encryption
//
// The backup of a cluster with a names key has version 5, and a K after its H. The payload of M, and that of
// each P after the shard, is then encrypted with namekey.Key.Seal and followed by the tag (16). The label is the
// magic, the backup id, the type of the frame, and for P the shard (4). The sums are those of the encrypted
// bytes, so checking them needs no key. The work file of a recovery has no K.
//
// The names key never changes, and the data disks keep it under the present root secret and keyring. A restore
// needs those disks anyway, so no rotation can lock a backup. K has the key too, for a reader without them.
package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

const (
	magic         = "ashlar backup\n"
	formatVersion = 1
	// formatInterleaved is the first version whose shards are interleaved. Version 2 differs from 1 only in its map.
	formatInterleaved = 3
	// formatShared is the newest one that the previous release reads.
	formatShared = 4
	// formatNewest has a map with the key of the names on the data disks, which version 6 would drop.
	formatNewest  = 5
	frameBytesMax = 64 * ashlar.MiB

	frameHead  = 'H'
	frameLock  = 'K'
	frameMap   = 'M'
	frameShard = 'S'
	frameRows  = 'R'
	framePage  = 'P'
	frameEnd   = 'E'
	frameLast  = 'Z'
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Info is what a backup says of itself.
type Info struct {
	ID      ashlar.ID
	Created time.Time
	Shards  int
	Rows    uint64
	// Map is the cluster as it was.
	Map *topology.Map
	// Lock is nil unless the backup is encrypted.
	Lock *Lock
}

// writer writes frames.
type writer struct {
	w       *bufio.Writer
	sum     hash.Hash
	size    int64
	crypter crypter
}

func newWriter(w io.Writer) *writer {
	return &writer{w: bufio.NewWriterSize(w, 1<<20), sum: sha256.New()}
}

func encodeFrame(kind byte, payload []byte) []byte {
	b := append(make([]byte, 0, 5+len(payload)+4), kind)
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(payload))), payload...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// numbered is the payload of S and E.
func numbered(shard ashlar.ShardID, n uint64) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(nil, uint32(shard)), n)
}

func (w *writer) frame(kind byte, payload []byte) error { return w.write(encodeFrame(kind, payload)) }

func (w *writer) write(frame []byte) error {
	w.sum.Write(frame)
	w.size += int64(len(frame))
	_, err := w.w.Write(frame)
	return err
}

// versionFor returns the lowest version that may hold a cluster's rows.
func versionFor(m *topology.Map) byte {
	if m.Stored.LevelMin() >= topology.Level7 || m.NamesKey() != nil {
		return formatNewest
	}
	return formatShared
}

func (w *writer) begin(info Info, version byte) error {
	b := append([]byte(magic), version)
	b = append(b, info.ID[:]...)
	b = binary.LittleEndian.AppendUint64(b, uint64(info.Created.UnixNano()))
	b = binary.LittleEndian.AppendUint32(b, uint32(info.Shards))
	if err := w.frame(frameHead, b); err != nil {
		return err
	}
	if w.crypter.key != nil {
		lock, err := json.Marshal(info.Lock)
		if err == nil {
			err = w.frame(frameLock, lock)
		}
		if err != nil {
			return err
		}
	}
	saved := *info.Map
	saved.Keys = topology.DiskKeys{Names: saved.Keys.Names} // a replaced root secret must not open a keyring in an old backup
	m, err := proto.MarshalOptions{Deterministic: true}.Marshal(wire.FromMap(&saved))
	if err != nil {
		return err
	}
	return w.frame(frameMap, w.crypter.seal(frameMap, m))
}

func appendRows(b []byte, rows []meta.Row) []byte {
	for _, r := range rows {
		b = binary.AppendUvarint(b, r.Version)
		b = append(binary.AppendUvarint(b, uint64(len(r.Key))), r.Key...)
		b = append(binary.AppendUvarint(b, uint64(len(r.Value))), r.Value...)
	}
	return b
}

func (w *writer) end(rows uint64) error {
	b := w.sum.Sum(binary.LittleEndian.AppendUint64(nil, rows))
	if err := w.frame(frameLast, b); err != nil {
		return err
	}
	return w.w.Flush()
}

// Visitor is told what a stream holds; a nil function is not told. The rows of a shard come in key
// order, and those of different shards may alternate.
type Visitor struct {
	Rows func(ashlar.ShardID, []meta.Row) error // it may keep the rows
	End  func(shard ashlar.ShardID, rows uint64) error
	// Unlock is needed for an encrypted backup.
	Unlock Unlock
}

// Read reads a whole stream, checks every sum, and tells the visitor what is in
// it: note that the last sum is known only at the end, so Read it once without a
// visitor before acting on it. Errors have kind Corrupt, or Invalid for what is no
// backup or of a version that is not known, or are those of the visitor.
func Read(r io.Reader, v Visitor) (Info, error) {
	d := newReader(r)
	if err := d.run(v); err != nil {
		return d.info, err
	}
	return d.info, nil
}

type reader struct {
	r       *bufio.Reader
	sum     hash.Hash
	info    Info
	version byte
	crypter crypter
	size    int64 // of the frames in sum
	torn    bool  // the frame after them is incomplete or damaged
}

func newReader(r io.Reader) *reader { return &reader{r: bufio.NewReader(r), sum: sha256.New()} }

func corrupt(format string, args ...any) error {
	return ashlar.E("backup: read", "", ashlar.Corrupt, fmt.Errorf(format, args...))
}

// next reads a frame. The sum is that of everything before it.
func (d *reader) next() (kind byte, payload, sum []byte, err error) {
	sum = d.sum.Sum(nil)
	frame, err := readFrame(d.r)
	if d.torn = err != nil; d.torn {
		return 0, nil, nil, err
	}
	d.sum.Write(frame)
	d.size += int64(len(frame))
	return frame[0], payloadOf(frame), sum, nil
}

func payloadOf(frame []byte) []byte { return frame[5 : len(frame)-4] }

// readFrame returns a verified frame.
func readFrame(r io.Reader) ([]byte, error) {
	frame := make([]byte, 5)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil, corrupt("the stream was cut off: %w", err)
	}
	n := binary.LittleEndian.Uint32(frame[1:])
	if n > frameBytesMax {
		return nil, corrupt("a frame of %d bytes", n)
	}
	for size := 5 + int(n) + 4; len(frame) < size; { // grows with what is there, whatever the length claims
		have := len(frame)
		frame = append(frame, make([]byte, min(size-have, max(4*have, ashlar.MiB)))...)
		if _, err := io.ReadFull(r, frame[have:]); err != nil {
			return nil, corrupt("the stream was cut off: %w", err)
		}
	}
	if crc32.Checksum(frame[:5+n], castagnoli) != binary.LittleEndian.Uint32(frame[5+n:]) {
		return nil, corrupt("a frame of type %q does not match its sum", frame[0])
	}
	return frame, nil
}

func (d *reader) want(kind byte, size int) ([]byte, error) {
	got, b, _, err := d.next()
	if err != nil {
		return nil, err
	}
	if got != kind || size >= 0 && len(b) != size {
		return nil, corrupt("a frame of type %q and %d bytes where %q should be", got, len(b), kind)
	}
	return b, nil
}

func (d *reader) run(v Visitor) error {
	if err := d.head(v.Unlock); err != nil {
		return err
	}
	if err := d.shards(v); err != nil {
		return err
	}
	return d.end()
}

func (d *reader) end() error {
	kind, b, sum, err := d.next()
	switch {
	case err != nil:
		return err
	case kind != frameLast || len(b) != 8+sha256.Size || binary.LittleEndian.Uint64(b) != d.info.Rows || !bytes.Equal(b[8:], sum):
		return corrupt("the end does not match what came before")
	}
	if _, err := d.r.ReadByte(); !errors.Is(err, io.EOF) {
		return corrupt("something follows the end")
	}
	return nil
}

func (d *reader) shards(v Visitor) error {
	if d.version >= formatInterleaved {
		return d.interleaved(newShardReaders(d.info.Shards), v)
	}
	for shard := range d.info.Shards {
		if err := d.shard(ashlar.ShardID(shard), v); err != nil {
			return err
		}
	}
	return nil
}

func (d *reader) head(unlock Unlock) error {
	invalid := func(format string, args ...any) error {
		return ashlar.E("backup: read", "", ashlar.Invalid, fmt.Errorf(format, args...))
	}
	if b, err := d.r.Peek(5 + len(magic)); err != nil || string(b[5:]) != magic {
		return invalid("this is no backup of ashlar")
	}
	b, err := d.want(frameHead, len(magic)+1+16+8+4)
	if err != nil {
		return err
	}
	b = b[len(magic):]
	if d.version = b[0]; d.version < formatVersion || d.version > formatNewest {
		return invalid("a backup of format version %d; this ashlar knows up to %d", b[0], formatNewest)
	}
	copy(d.info.ID[:], b[1:])
	d.info.Created = time.Unix(0, int64(binary.LittleEndian.Uint64(b[17:]))).UTC()
	d.info.Shards = int(binary.LittleEndian.Uint32(b[25:]))
	if err := d.unlock(unlock); err != nil {
		return err
	}
	if b, err = d.want(frameMap, -1); err != nil {
		return err
	}
	if b, err = d.crypter.open(frameMap, b); err != nil {
		return err
	}
	w := &wire.Map{}
	if err := proto.Unmarshal(b, w); err != nil {
		return corrupt("the map: %w", err)
	}
	if d.info.Map, err = wire.ToMap(w); err != nil {
		return err
	}
	if !d.info.Map.Laid() || len(d.info.Map.Shards) != d.info.Shards {
		return corrupt("a map with %d shards for %d", len(d.info.Map.Shards), d.info.Shards)
	}
	return nil
}

func (d *reader) shard(shard ashlar.ShardID, v Visitor) error {
	b, err := d.want(frameShard, 12)
	if err != nil {
		return err
	}
	if binary.LittleEndian.Uint32(b) != uint32(shard) {
		return corrupt("shard %d where %d should be", binary.LittleEndian.Uint32(b), shard)
	}
	s := shardReader{shard: shard}
	for !s.ended {
		kind, b, _, err := d.next()
		if err == nil {
			err = s.frame(kind, frameRows, b, v)
		}
		if err != nil {
			return err
		}
	}
	d.info.Rows += s.rows
	return nil
}

// shardReader checks the frames of one shard.
type shardReader struct {
	shard    ashlar.ShardID
	rows     uint64
	last     []byte
	ended    bool
	pageRows int // of the last frame
}

// frame accepts the shard's end, or rows in a frame of type rowsKind.
func (s *shardReader) frame(kind, rowsKind byte, b []byte, v Visitor) (err error) {
	switch {
	case !s.ended && kind == frameEnd && bytes.Equal(b, numbered(s.shard, s.rows)):
		if s.ended = true; v.End != nil {
			return v.End(s.shard, s.rows)
		}
		return nil
	case s.ended || kind != rowsKind:
		return corrupt("a frame of type %q and %d bytes among the rows of shard %d", kind, len(b), s.shard)
	case kind == framePage:
		if b, err = decompress(s.shard, b); err != nil {
			return err
		}
	}
	rows, err := decodeRows(make([]meta.Row, 0, s.pageRows+s.pageRows/8), b, s.last)
	if err != nil {
		return err
	}
	if s.pageRows = len(rows); len(rows) > 0 {
		s.last = append(s.last[:0], rows[len(rows)-1].Key...)
	}
	if s.rows += uint64(len(rows)); v.Rows != nil {
		return v.Rows(s.shard, rows)
	}
	return nil
}

// decodeRows appends rows whose keys must follow last and one another.
func decodeRows(rows []meta.Row, b, last []byte) (_ []meta.Row, err error) {
	take := func() []byte {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			err = corrupt("rows that do not decode")
			return nil
		}
		v := b[k : k+int(n) : k+int(n)]
		b = b[k+int(n):]
		return v
	}
	for len(b) > 0 && err == nil {
		version, k := binary.Uvarint(b)
		if k <= 0 {
			return nil, corrupt("rows that do not decode")
		}
		b = b[k:]
		row := meta.Row{Version: version, Key: take()}
		if err == nil {
			row.Value = take()
		}
		if err == nil && bytes.Compare(row.Key, last) <= 0 {
			err = corrupt("rows that are not in order")
		}
		last = row.Key
		rows = append(rows, row)
	}
	return rows, err
}
