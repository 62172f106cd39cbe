package recovery

import (
	"bytes"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/ec"
	"ashlar/segment"
	"ashlar/segment/format"
	"ashlar/tools/internal/recovery/journalread"
)

// checkpointPieces encodes a checkpoint of one row in one stripe.
func checkpointPieces(t *testing.T, code ashlar.Code, value []byte) (all []*segment.Record) {
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.Stream{Kind: journal.Checkpoint, Session: 1}.Key()}
	data := journal.AppendRow(make([]byte, journal.HeaderBytes), []byte("k"), value)
	journal.Header{First: true, Last: true, Cluster: ashlar.ClusterID{9}, Time: time.Unix(1, 0)}.Seal(owner, data)
	id := ashlar.NewStripeID(owner.Bucket, owner.Key, 0, 0, ashlar.JournalWrite)
	layout, pieces := ec.NewLayout(code, len(data)), make([][]byte, code.Pieces())
	for i := range pieces {
		pieces[i] = make([]byte, layout.PieceBytes())
		all = append(all, &segment.Record{Key: segment.Key{Stripe: id, Piece: uint8(i)}, Code: code, StripeBytes: uint32(len(data)), Owner: owner, Data: pieces[i]})
	}
	for span := range layout.Spans(0, len(data)) {
		copy(pieces[span.Piece][span.Off:span.Off+span.Bytes], data[span.At:])
	}
	coder, err := ec.For(code)
	must(t, err)
	must(t, coder.Encode(pieces, 0, layout.PieceBytes()))
	return all
}

// segmentEnd is what has become of the segment of a damaged piece.
type segmentEnd int

const (
	closedCleanly segmentEnd = iota
	leftOpen                 // by a crash
	sealedLater              // by a start without the index, whose footer omits the piece
)

// diskWithDamage stores a piece on a new disk, and zeroes the block at that distance from its header.
func diskWithDamage(t *testing.T, piece *segment.Record, distance int64, end segmentEnd) (path string) {
	path = filepath.Join(t.TempDir(), "disk")
	must(t, blockdev.Create(path, 36*ashlar.MiB, true))
	disk, err := diskmgr.Claim(t.Context(), path, diskmgr.ClaimOptions{
		OpenOptions: diskmgr.OpenOptions{Cluster: ashlar.ClusterID{9}}, ClusterName: "prod", Name: "h/d01",
	})
	must(t, err)
	defer disk.Close()
	const segmentBytes = 512 * ashlar.KiB
	open := func() *segment.Log {
		log, err := segment.Open(t.Context(), disk.Device(), segment.Options{
			Disk: disk.Label().Disk, IndexDir: t.TempDir(), Unused: true, SegmentBytes: segmentBytes, Writers: 1,
		})
		must(t, err)
		return log
	}
	log := open()
	must(t, log.Append(t.Context(), piece))
	block := disk.Device().BlockBytes()
	at := (log.Position(piece.Key) + distance) &^ int64(block-1)
	must(t, log.Close())
	_, err = disk.Device().WriteAt(blockdev.Aligned(block), at)
	must(t, err)
	if end != closedCleanly {
		_, err = disk.Device().WriteAt(blockdev.Aligned(block), format.SegmentOffset(1, segmentBytes)-int64(block))
		must(t, err)
	}
	if end == sealedLater {
		must(t, open().Close())
	}
	return path
}

func TestAStripeWhosePiecesAreDamagedInDifferentPlacesIsRead(t *testing.T) {
	value := make([]byte, 250_000)
	rand.NewChaCha8([32]byte{}).Read(value)
	for _, c := range []struct {
		code      ashlar.Code
		distances []int64
		ends      [3]segmentEnd
		failure   ashlar.Kind
	}{
		{ashlar.Code{K: 1, M: 1}, []int64{0, 50_000}, [3]segmentEnd{}, 0},
		{ashlar.Code{K: 2, M: 1}, []int64{80_000, 0, 50_000}, [3]segmentEnd{}, 0},
		{ashlar.Code{K: 2, M: 1}, []int64{50_000, 0, 50_000}, [3]segmentEnd{}, ashlar.Corrupt},
		{ashlar.Code{K: 2, M: 1}, []int64{80_000, 20_000, 50_000}, [3]segmentEnd{closedCleanly, leftOpen, sealedLater}, 0},
		{ashlar.Code{K: 1, M: 1}, []int64{80_000, 50_000}, [3]segmentEnd{leftOpen, sealedLater}, 0},
		{ashlar.Code{K: 1, M: 1}, []int64{50_000, 50_000}, [3]segmentEnd{leftOpen, sealedLater}, ashlar.NotFound}, // a torn write
	} {
		var paths []string
		for i, piece := range checkpointPieces(t, c.code, value) {
			paths = append(paths, diskWithDamage(t, piece, c.distances[i], c.ends[i]))
		}
		local, err := Local(t.Context(), paths, func(int, int) {})
		must(t, err)
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		var serving sync.WaitGroup
		t.Cleanup(serving.Wait)
		serving.Go(func() { Serve(t.Context(), ln, nil, local) })
		r := &Run{}
		offered, err := r.remote(t.Context(), ln.Addr().String())
		must(t, err)
		for name, disks := range map[string][]Disk{"local": local, "offered": offered, "as if running": r.tolerateBadBlocks(t.Context(), local)} {
			read := false
			set := &journalread.Set{See: func(_, got []byte) { read = bytes.Equal(got, value) }}
			add(set, disks)
			set.AddSalvaged(t.Context())
			readable := c.failure == 0
			if _, err := set.Shard(t.Context(), 0); read != readable || (err == nil) != readable || !readable && !ashlar.Is(err, c.failure) {
				t.Errorf("%+v, %s: the row was read: %t; %v", c, name, read, err)
			}
		}
	}
}
