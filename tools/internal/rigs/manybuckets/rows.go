// Package manybuckets measures how the memory of a task grows with the number of buckets. It computes their
// rows whenever they are read, so only the task has any in the heap.
//
// Compare runs a task at two sizes, and samples the live heap while the task reads. The flag -buckets sets the larger
// size. The tests here measure a data check and a split, and package recovery measures a recovery.
package manybuckets

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	// Shards is also the number of hosts, disks and placement groups.
	Shards = 4
	// Stripes is how many buckets have an object with content. The object of each other one is empty, so
	// that only the buckets vary.
	Stripes = 250
	// PageBytes bounds the memory of a page of 1,000 of these rows.
	PageBytes = 400 * ashlar.KiB
	// Key is that of the object in each bucket.
	Key = "k"
)

// Code is the erasure code of all stripes.
var Code = ashlar.Code{K: 1}

// Map returns the cluster map.
func Map() *topology.Map {
	m := &topology.Map{Cluster: ashlar.ClusterID{9}, Epoch: 1, NextHost: 99, NextReplica: 99, Level: topology.CurrentLevel(), PartitionsMove: true, PartitionsMoved: true,
		Settings: topology.Settings{Large: Code, Small: Code, StripeBytes: ashlar.MiB, GroupBits: 2}}
	for i := range Shards {
		host := ashlar.HostID(i + 1)
		m.Hosts = append(m.Hosts, topology.Host{ID: host, Name: fmt.Sprint("h", host), Zone: "a", Addr: "127.0.0.1:1", Level: m.Level})
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(host)}, Host: host, Name: fmt.Sprint("d", host), Bytes: ashlar.GiB})
		m.Groups = append(m.Groups, topology.Group{Disks: []topology.DiskNum{topology.DiskNum(i)}})
		m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: ashlar.ReplicaID(host), Host: host}}})
	}
	return m
}

// Rows is metadata with many buckets, each with one partition and one object. Those cannot change. Other rows can.
type Rows struct {
	meta.Store
	Buckets int
	// Records counts the records of those buckets that were read.
	Records atomic.Int64

	families [Shards][]family // in the order of their keys
	peak     *peak
}

// family is rows of one kind, whose keys ascend.
type family struct {
	kind       byte
	rows       int
	key, value func(i int) []byte
}

func id(n int) (id ashlar.BucketID) {
	binary.BigEndian.PutUint32(id[:], uint32(n))
	id[len(id)-1] = 1
	return id
}

func name(n int) string { return fmt.Sprintf("bucket-%08d", n) }

// Extent returns the content of the nth object that has any.
func (r *Rows) Extent(nth int) (ashlar.BucketID, ashlar.Extent) {
	return id(nth*(r.Buckets/Stripes) + nth%Shards), ashlar.Extent{Write: ashlar.WriteID(nth + 1), Bytes: 100, StripeBytes: ashlar.MiB, Large: Code, Small: Code}
}

// newRows takes the rows that a gateway writes for a bucket as the pattern of all.
func newRows(t *testing.T, buckets int) *Rows {
	r, pattern := &Rows{Store: metatest.NewModel(), Buckets: buckets, peak: &peak{every: buckets / 2}}, metatest.NewModel()
	bucket := AddBucket(t, Gateway(t, pattern), name(0), Key)
	byKind := map[byte][]meta.Row{}
	for shard := range ashlar.ShardID(Shards) {
		page, err := pattern.Scan(t.Context(), shard, meta.ScanRequest{})
		must(t, err)
		for _, rw := range page.Rows {
			if slot, _, ok := row.CutHeader(rw.Key); ok && slot.Bucket == bucket {
				byKind[rw.Key[0]] = append(byKind[rw.Key[0]], rw)
			} else if bytes.HasSuffix(rw.Key, row.BucketKey(name(0))) {
				r.addDirectory(t, rw, bucket)
			}
		}
	}
	for _, rows := range byKind {
		r.addPartitions(t, rows)
	}
	for _, all := range r.families {
		slices.SortFunc(all, func(a, b family) int { return bytes.Compare(a.key(0), b.key(0)) })
	}
	return r
}

// addDirectory adds the records, or their entries in an index.
func (r *Rows) addDirectory(t *testing.T, pattern meta.Row, of ashlar.BucketID) {
	prefix := bytes.TrimSuffix(pattern.Key, []byte(name(0)))
	idAt := bytes.Index(prefix, hex.AppendEncode(nil, of[:]))
	f := family{pattern.Key[0], r.Buckets, func(n int) []byte {
		key := append(slices.Clip(prefix), name(n)...)
		if idAt >= 0 {
			hex.Encode(key[idAt:], new(id(n))[:])
		}
		return key
	}, func(int) []byte { return bytes.Clone(pattern.Value) }}
	if f.kind == row.KindBucket {
		var record row.Bucket
		must(t, row.Decode(pattern.Key, pattern.Value, &record))
		f.value = func(n int) []byte {
			b := proto.CloneOf(&record)
			b.Id, b.Slots = new(id(n))[:], []uint32{uint32(n % Shards)}
			value, _ := row.Encode(b) // it has the format of the pattern
			return value
		}
	}
	r.families[0] = append(r.families[0], f)
}

// addPartitions adds the rows of one kind. Bucket n is on shard n%Shards.
func (r *Rows) addPartitions(t *testing.T, patterns []meta.Row) {
	kind := patterns[0].Key[0]
	var object row.Object
	if kind == row.KindObject {
		must(t, row.Decode(patterns[0].Key, patterns[0].Value, &object))
	}
	for shard := range Shards {
		bucket := func(i int) int { return i/len(patterns)*Shards + shard }
		r.families[shard] = append(r.families[shard], family{kind, r.Buckets / Shards * len(patterns), func(i int) []byte {
			key := bytes.Clone(patterns[i%len(patterns)].Key)
			copy(key[1:], new(id(bucket(i)))[:])
			return key
		}, func(i int) []byte {
			if owner, x := r.Extent(bucket(i) / (r.Buckets / Stripes)); kind == row.KindObject && owner == id(bucket(i)) {
				m := proto.CloneOf(&object)
				m.Bytes, m.Extents = x.Bytes, row.FromExtents([]ashlar.Extent{x})
				value, _ := row.Encode(m) // it has the format of the pattern
				return value
			}
			return bytes.Clone(patterns[i%len(patterns)].Value)
		}})
	}
}

// computed returns up to limit rows from start, and before end unless that is empty.
func (r *Rows) computed(shard ashlar.ShardID, start, end []byte, limit int) (rows []meta.Row) {
	for _, f := range r.families[shard] {
		if len(start) > 0 && f.kind < start[0] || len(end) > 0 && f.kind > end[0] {
			continue
		}
		for i := sort.Search(f.rows, func(i int) bool { return bytes.Compare(f.key(i), start) >= 0 }); i < f.rows && len(rows) < limit; i++ {
			key := f.key(i)
			if len(end) > 0 && bytes.Compare(key, end) >= 0 {
				break
			}
			rows = append(rows, meta.Row{Key: key, Value: f.value(i), Version: 1})
			if f.kind == row.KindBucket {
				r.Records.Add(1)
			}
		}
	}
	r.Advance(len(rows))
	return rows
}

// Get implements meta.Store.
func (r *Rows) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	stored, err := r.Store.Get(ctx, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		if rows := r.computed(shard, key, append(slices.Clip(key), 0), 1); len(rows) > 0 {
			return rows[0], nil
		}
	}
	return stored, err
}

// Scan implements meta.Store. It collapses only stored rows.
func (r *Rows) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := r.Store.Scan(ctx, shard, req)
	if err != nil {
		return page, err
	}
	if page.Next != nil {
		req.End = page.Next
	}
	limit := cmp.Or(req.Limit, meta.ScanRowsMax)
	page.Rows = append(r.computed(shard, req.Start, req.End, limit+1), page.Rows...)
	slices.SortFunc(page.Rows, func(a, b meta.Row) int { return bytes.Compare(a.Key, b.Key) })
	if len(page.Rows) > limit {
		page.Rows, page.Next = page.Rows[:limit], page.Rows[limit].Key
	}
	return page, nil
}

// Gateway returns a store that takes empty objects.
func Gateway(t *testing.T, rows meta.Store) *store.Store {
	m := Map()
	s := store.New(rows, noStripes{}, func() *topology.Map { return m }, store.Options{})
	t.Cleanup(s.Close)
	return s
}

// AddBucket creates a bucket with one partition and some empty objects.
func AddBucket(t *testing.T, s *store.Store, name string, keys ...string) ashlar.BucketID {
	must(t, s.CreateBucketWith(t.Context(), "me", name, "", store.BucketOptions{Slots: 1}))
	for _, key := range keys {
		_, err := s.PutObject(t.Context(), &store.PutRequest{Bucket: name, Key: key}, emptyBody{})
		must(t, err)
	}
	b, err := s.HeadBucket(t.Context(), name)
	must(t, err)
	return b.ID
}

type noStripes struct{ wire.Stripes }

type emptyBody struct{}

func (emptyBody) Read([]byte) (int, error)          { return 0, io.EOF }
func (emptyBody) Bytes() int64                      { return 0 }
func (emptyBody) Algorithm() string                 { return "" }
func (emptyBody) Sums() ([16]byte, *store.Checksum) { return [16]byte{}, nil }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
