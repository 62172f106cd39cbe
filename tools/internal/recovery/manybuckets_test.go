package recovery

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	secure "ashlar/placement/wire"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/recovery/journalread"
	"ashlar/tools/internal/rigs/manybuckets"
)

// journalFile has the stripes of a journal, all on the first disk.
type journalFile struct {
	*os.File
	t       *testing.T
	disk    Disk
	offsets []int64
	size    int64
}

// write appends a stripe. It returns the offset of the next one in its stream.
func (j *journalFile) write(s journal.Stream, h journal.Header, offset uint64, data []byte) uint64 {
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: s.Key(), Part: uint32(h.From), Offset: offset}
	b := append(make([]byte, journal.HeaderBytes), data...)
	h.First, h.Cluster, h.Time = offset == 0, j.disk.Cluster, time.Unix(1, 0)
	h.Seal(owner, b)
	extent := ashlar.Extent{Write: ashlar.JournalWrite, Bytes: ashlar.GiB, StripeBytes: 1024, Large: manybuckets.Code, Small: manybuckets.Code}
	id := wire.PieceID{Stripe: extent.Stripe(owner.Bucket, owner.Key, uint32(len(j.offsets))).ID}
	j.disk.Pieces = append(j.disk.Pieces, Piece{id, manybuckets.Code, uint32(len(b)), owner})
	_, err := j.Write(b)
	must(j.t, err)
	j.offsets, j.size = append(j.offsets, j.size), j.size+int64(len(b))
	return offset + uint64(len(b))
}

// disksWith returns disks with a checkpoint of all rows. The changes of shard 1 have a gap.
func disksWith(t *testing.T, rows *manybuckets.Rows, stripeBytes int) (disks []Disk) {
	m := manybuckets.Map()
	file, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	must(t, err)
	t.Cleanup(func() { file.Close() })
	j := &journalFile{File: file, t: t, disk: Disk{ID: m.Disks[0].ID, Cluster: m.Cluster}}
	j.disk.read = func(_ context.Context, piece int) ([]byte, error) {
		const rowBytes = 64
		b := make([]byte, j.disk.Pieces[piece].StripeBytes)
		rows.Advance(len(b) / rowBytes)
		_, err := j.ReadAt(b, j.offsets[piece])
		return b, err
	}
	encoded, err := proto.Marshal(secure.FromMap(m))
	must(t, err)
	j.write(journal.Stream{Kind: journal.Map, Session: 1, Number: 1}, journal.Header{Last: true}, 0, encoded)
	for shard := range ashlar.ShardID(manybuckets.Shards) {
		checkpoint, offset, data := journal.Stream{Kind: journal.Checkpoint, Shard: shard, Session: 1}, uint64(0), []byte(nil)
		scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
			return rows.Scan(ctx, shard, req)
		})
		for r, err := range scan.Rows(t.Context(), meta.ScanRequest{}) {
			must(t, err)
			if len(data) >= stripeBytes {
				offset, data = j.write(checkpoint, journal.Header{}, offset, data), data[:0]
			}
			data = journal.AppendRow(data, r.Key, r.Value)
		}
		j.write(checkpoint, journal.Header{Last: true}, offset, data)
	}
	for _, index := range []uint64{0, 2} {
		j.write(journal.Stream{Shard: 1, Session: 1}, journal.Header{Last: true, From: index, To: index + 1}, 0, journal.AppendRow(nil, []byte("T"), []byte{1}))
	}
	disks = append(disks, j.disk)
	for _, d := range m.Disks[1:] {
		disks = append(disks, Disk{ID: d.ID, Cluster: m.Cluster})
	}
	return disks
}

func splitOne(t *testing.T, rows *manybuckets.Rows) {
	gateway := manybuckets.Gateway(t, rows)
	id := manybuckets.AddBucket(t, gateway, "split", "a", "b", "c", "d")
	must(t, gateway.SplitPartition(t.Context(), "split", 0))
	must(t, gateway.Relocate(t.Context(), id))
}

// Everything is lost, a journal is damaged, and one bucket has had a split. These are the steps of Run.Recover
// without the daemons. Package manybuckets measures the data check that ends it.
func TestARecoveryWithManyBuckets(t *testing.T) {
	integrationtest.Slow(t, "measures the heap for seconds")
	t.Run("from the disks to the import", func(t *testing.T) {
		const shardBytes = 40 * ashlar.MiB // see shardsAtOnceMax
		manybuckets.Compare(t, manybuckets.Shards*shardBytes, func(t *testing.T, rows *manybuckets.Rows) func() {
			splitOne(t, rows)
			disks := disksWith(t, rows, 128*ashlar.KiB)
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			must(t, err)
			var serving sync.WaitGroup
			t.Cleanup(serving.Wait)
			serving.Go(func() { Serve(t.Context(), ln, nil, disks) })
			r := &Run{Servers: []string{ln.Addr().String()}, WorkDir: t.TempDir(), Out: io.Discard, AcceptDataLoss: true}
			return func() {
				must(t, r.Prepare(t.Context()))
				file, err := os.Open(r.file(backupFile))
				must(t, err)
				defer file.Close()
				imported := 0
				_, err = backup.Read(file, backup.Visitor{Rows: func(_ ashlar.ShardID, page []meta.Row) error {
					imported += len(page)
					rows.Advance(len(page))
					return nil
				}})
				if repairs := r.repairFiles(r.prepared.Map, ".rows"); err != nil || imported < 4*rows.Buckets || len(repairs) != 1 {
					t.Errorf("%d rows and the repairs %v: %v", imported, repairs, err)
				}
			}
		})
	})
	// This is a part of the first, whose buffers would hide a growth at a small size.
	t.Run("the searches for splits", func(t *testing.T) {
		const stripeBytes, stripesAhead = 2 * ashlar.KiB, 64
		scale := max(manybuckets.Most()/16_000, 1) // or else the list of stripes would grow
		manybuckets.Compare(t, int64(manybuckets.Shards*stripesAhead*stripeBytes*scale), func(t *testing.T, rows *manybuckets.Rows) func() {
			splitOne(t, rows)
			set, opt := &journalread.Set{}, Options{TempDir: t.TempDir()}
			add(set, disksWith(t, rows, stripeBytes*scale))
			return func() {
				f, err := Examine(t.Context(), set, opt)
				must(t, err)
				p := &repair{Damaged: f.damagedShards()}
				must(t, f.findMoved(t.Context(), p, func(rowSource) error { return nil }))
				if !slices.Equal(p.Damaged, []ashlar.ShardID{1}) || len(p.Slots) != 3 {
					t.Errorf("%+v, want a source and two targets", p)
				}
			}
		})
	})
	t.Run("the repair of the buckets", func(t *testing.T) {
		manybuckets.Compare(t, manybuckets.PageBytes, func(t *testing.T, rows *manybuckets.Rows) func() {
			splitOne(t, rows)
			return func() {
				damage := store.Damage{Shards: []ashlar.ShardID{1}}
				_, err := store.NewAdopter(rows).RepairSplits(t.Context(), manybuckets.Shards, damage, func(store.Adoption) error { return nil })
				must(t, err)
				if repaired, err := store.MendBuckets(t.Context(), rows); err != nil || len(repaired) > 0 || int(rows.Records.Load()) < 2*rows.Buckets {
					t.Errorf("%d records are checked, and %d buckets repaired: %v", rows.Records.Load(), len(repaired), err)
				}
			}
		})
	})
}
