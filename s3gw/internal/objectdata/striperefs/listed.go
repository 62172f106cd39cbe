package striperefs

// One host reads the directory for a data check, and lists each partition for the host that reads its shard.
// An entry goes between hosts of different releases, so it can only gain fields of row.Partition:
//
//	bucket id (16), number of the layout (8), length of the name (uvarint), name, row.Partition

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/store/row"
)

// ListPartitions calls fn with an entry for every partition, and with its shard, until fn fails. Fn must not keep it.
// Like Extents, it fails at the end if a shard has lost its markers, which the entries cannot show.
func (r *Finder) ListPartitions(ctx context.Context, fn func(shard ashlar.ShardID, entry []byte) error) error {
	var head []byte
	markers := newMarkerBalance()
	err := r.EachBucket(ctx, func(b *catalog.Bucket) error {
		head = binary.LittleEndian.AppendUint64(append(head[:0], b.ID[:]...), b.Row.Layout)
		head = append(binary.AppendUvarint(head, uint64(len(b.Name))), b.Name...)
		for number, p := range b.Layout.Partitions {
			markers.addPartition(b.Partition(number))
			entry, err := proto.MarshalOptions{}.MarshalAppend(head, p)
			if err == nil {
				err = fn(ashlar.ShardID(p.Shard), entry)
			}
			if err != nil {
				return err
			}
			head = entry[:len(head)] // the next one needs no allocation
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.checkMarkers(ctx, markers)
}

// ListedExtents is Extents for some entries of ListPartitions. It reads the record of a bucket only if a partition
// has split or moved since, and then follows its keys. So calls for all entries miss nothing, unless a recovery has
// set a shard back meanwhile: that may not reject an old layout.
func (r *Finder) ListedExtents(ctx context.Context, entries iter.Seq2[[]byte, error], fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	return r.extents(ctx, fn, func(_ context.Context, visit visitor) error {
		for entry, err := range entries {
			var b *catalog.Bucket
			if err == nil {
				b, err = decodeEntry(entry)
			}
			if err == nil {
				err = visit(b, 0)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// decodeEntry returns a bucket whose layout has only the partition of the entry.
func decodeEntry(entry []byte) (*catalog.Bucket, error) {
	const idBytes, fixedBytes = len(ashlar.BucketID{}), len(ashlar.BucketID{}) + 8
	rest, p := entry[min(fixedBytes, len(entry)):], &row.Partition{}
	nameBytes, n := binary.Uvarint(rest)
	if n <= 0 || nameBytes > uint64(len(rest)-n) || proto.Unmarshal(rest[n:][nameBytes:], p) != nil {
		return nil, ashlar.E("store: references", "", ashlar.Corrupt, errors.New("an entry of the list of partitions is damaged"))
	}
	return &catalog.Bucket{
		ID: ashlar.BucketID(entry), Name: string(rest[n:][:nameBytes]),
		Row: &row.Bucket{Layout: binary.LittleEndian.Uint64(entry[idBytes:])}, Layout: &row.Partitioning{Partitions: []*row.Partition{p}},
	}, nil
}
