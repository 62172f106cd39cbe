package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// References tells what refers to the stripes of an upload. It is how the
// daemons, which know no objects, ask before they free anything: the trash
// worker, and the search for orphans.
//
// A row that refers to a write moves only within its slot, and always forward:
// from a part to an object, from an object to the trash. The rows are read in
// this order at the leaders, so a write that moves meanwhile is seen at least
// once by whoever asks for the parts and objects first and reads the trash after. A slot that has
// split or moved rejects the read, and its heirs are read from the start.
type References struct {
	meta meta.Store
	// reading is held by whoever reads the directory. Others wait for it within their own deadline.
	reading chan struct{}

	mu    sync.Mutex
	slots map[ashlar.BucketID]*bucket
	// read is when slots was. A shard that was started again empty does not reject an old layout.
	read time.Time
	// reread has the buckets that were read by name since then.
	reread map[ashlar.BucketID]rereadBucket
	// gone ids were not in the directory at that time. An id is never used again,
	// but a backup may bring one back: this is not believed for long.
	gone map[ashlar.BucketID]time.Time
}

// goneMax bounds the ids of buckets that are known to be gone, goneFor how long they
// and layouts are: much shorter than the time between two looks at an orphan.
const (
	goneMax = 10_000
	goneFor = time.Minute
)

// parallelParts is up to how many parts are looked up one by one.
const parallelParts = 16

// leftoverRows is the length of a page in the search for parts of ended uploads.
const leftoverRows = 32

// NewReferences returns References over the metadata.
func NewReferences(m meta.Store) *References {
	return &References{meta: m, reading: make(chan struct{}, 1)}
}

// Reference is one row that refers to writes.
type Reference struct {
	// What is "current version", "older version" or "part of an upload".
	What    string
	Bucket  string // its name
	Key     string
	Version string
	Upload  string
	Extents []ashlar.Extent
}

// Refers reports for each extent, of which Write and Part matter, whether a
// version of the key or a part of an upload refers to it. The trash is not asked.
func (r *References) Refers(ctx context.Context, id ashlar.BucketID, key string, extents []ashlar.Extent) ([]bool, error) {
	at := map[ashlar.WriteID][]int{}
	parts := map[uint32]bool{}
	for i, x := range extents {
		at[x.Write] = append(at[x.Write], i)
		if x.Part > 0 {
			parts[x.Part] = true
		}
	}
	refers := make([]bool, len(extents))
	err := r.Each(ctx, id, key, parts, func(ref Reference) {
		for _, x := range ref.Extents {
			for _, i := range at[x.Write] {
				refers[i] = true
			}
		}
	})
	return refers, err
}

// VersionExtents returns the extents of all versions of the key. An inline version has none.
func (r *References) VersionExtents(ctx context.Context, id ashlar.BucketID, key string) (extents []ashlar.Extent, err error) {
	noParts := map[uint32]bool{}
	err = r.Each(ctx, id, key, noParts, func(ref Reference) { extents = append(extents, ref.Extents...) })
	return extents, err
}

// Each calls fn for every row of a key that refers to stripes: of the uploads,
// those parts that are asked for, or all if parts is nil, and then the versions.
// In a bucket that is gone there are none.
func (r *References) Each(ctx context.Context, id ashlar.BucketID, key string, parts map[uint32]bool, fn func(Reference)) error {
	b, err := r.bucket(ctx, id)
	if err != nil || b == nil {
		return err
	}
	of := append([]byte(key), 0)
	for b != nil {
		var found []Reference
		err := r.rows(ctx, b, b.slotOf(key), of, parts, func(ref Reference) { found = append(found, ref) })
		if err != ErrRelocated {
			for _, ref := range found {
				fn(ref)
			}
			return err
		}
		if b, err = r.relocated(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// rows reads the parts and then the versions of a slot.
func (r *References) rows(ctx context.Context, b *bucket, sl slot, of []byte, parts map[uint32]bool, fn func(Reference)) error {
	_, err := readIn(ctx, sl, func(ctx context.Context, _ *following) (struct{}, error) {
		if parts == nil || len(parts) > 0 {
			if err := r.parts(ctx, sl, b.Name, of, parts, fn); err != nil {
				return struct{}{}, err
			}
		}
		return struct{}{}, r.versions(ctx, sl, b.Name, of, fn)
	})
	return err
}

// walk reads all rows of the keys that a partition had. It may see some twice.
func (r *References) walk(ctx context.Context, b *bucket, number int, fn func(Reference)) error {
	err := r.rows(ctx, b, b.slot(number), nil, nil, fn)
	if err != ErrRelocated {
		return err
	}
	fresh, err := r.relocated(ctx, b)
	if fresh == nil {
		return err
	}
	for _, heir := range fresh.layout.Heirs(b.layout.Partitions[number]) {
		if err := r.walk(ctx, fresh, heir, fn); err != nil {
			return err
		}
	}
	return nil
}

// relocated returns the bucket once it has another layout, nil if it is gone.
func (r *References) relocated(ctx context.Context, b *bucket) (*bucket, error) {
	s := New(r.meta, nil, nil, Options{})
	fresh, err := s.awaitLayout(ctx, b, func(ctx context.Context, name string) (*bucket, error) {
		found, err := s.directory(ctx, name)
		if err != nil || found != nil && found.ID == b.ID {
			return found, err
		}
		if name, err = renamed(ctx, r.get, b.ID); name == "" {
			return nil, err
		}
		return s.directory(ctx, name)
	})
	if err != nil || fresh == nil || fresh.ID != b.ID {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slots != nil {
		r.slots[b.ID] = fresh
	}
	delete(r.reread, b.ID)
	return fresh, nil
}

// Owners walks through the rows of all buckets and returns the owners of those writes
// that one of them refers to.
func (r *References) Owners(ctx context.Context, writes map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
	buckets, err := r.directory(ctx)
	if err != nil {
		return nil, err
	}
	found := map[ashlar.WriteID]ashlar.Owner{}
	for id, b := range buckets {
		see := func(ref Reference) {
			for _, x := range ref.Extents {
				if writes[x.Write] {
					found[x.Write] = ashlar.Owner{Bucket: id, Key: ref.Key, Part: x.Part}
				}
			}
		}
		for n := range b.layout.Partitions {
			if err := r.walk(ctx, b, n, see); err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}

// Extents calls fn with the extents of every part and version on some shards, until fn fails.
// A shard that cannot be read does not keep the others from being read. A partition counts for the
// shards that it has left lately too, so that calls for all shards miss none that moves between them.
func (r *References) Extents(ctx context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	buckets, err := r.directory(ctx)
	if err != nil {
		return fmt.Errorf("the list of buckets cannot be read: %w", err)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	wanted := map[ashlar.ShardID]bool{}
	for _, id := range shards {
		wanted[id] = true
	}
	var failure error
	failed := map[ashlar.ShardID]bool{}
	occupied := map[ashlar.ShardID]map[row.Slot]bool{}
	for id, b := range buckets {
		see := func(ref Reference) {
			if ctx.Err() != nil {
				return
			}
			if err := fn(id, ref.Key, ref.Extents); err != nil {
				stop(err)
			}
		}
		for _, sl := range b.slots() {
			left := slices.ContainsFunc(b.layout.Partitions[sl.number].Former, func(f *row.Former) bool {
				return wanted[ashlar.ShardID(f.Shard)] && time.Since(fromNS(f.UntilNs)) < formerFor
			})
			if !wanted[sl.shard] && !left || failed[sl.shard] {
				continue
			}
			var err error
			if sl.guard == 0 && occupied[sl.shard] == nil {
				occupied[sl.shard], err = r.occupied(ctx, sl.shard)
			}
			if sl.guard != 0 || occupied[sl.shard][sl.Slot] {
				err = r.walk(ctx, b, sl.number, see)
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				failed[sl.shard], failure = true, fmt.Errorf("metadata shard %d cannot be read: %w", sl.shard, err)
			}
		}
	}
	return failure
}

// bucket finds a bucket by its id, nil if there is none.
func (r *References) bucket(ctx context.Context, id ashlar.BucketID) (*bucket, error) {
	if k, ok := r.cached(id); ok {
		return k, nil
	}
	if b, known, err := r.readAgain(ctx, id); known {
		return b, err
	}
	select {
	case r.reading <- struct{}{}:
		defer func() { <-r.reading }()
	case <-ctx.Done():
		return nil, ashlar.E("store: find bucket", id.String(), ashlar.Unavailable, context.Cause(ctx))
	}
	if k, ok := r.cached(id); ok {
		return k, nil
	}
	begin := time.Now()
	slots, err := r.directory(ctx)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots, r.read, r.reread = slots, begin, nil
	if k, ok := slots[id]; ok {
		return k, nil
	}
	if len(r.gone) >= goneMax || r.gone == nil {
		r.gone = map[ashlar.BucketID]time.Time{}
	}
	r.gone[id] = begin
	return nil, nil
}

// cached is bucket without a read; false if the id is not known.
func (r *References) cached(id ashlar.BucketID) (*bucket, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if k, ok := r.slots[id]; ok {
		return k, time.Since(r.read) < goneFor
	}
	at, ok := r.gone[id]
	return nil, ok && time.Since(at) < goneFor
}

// directory reads all buckets.
func (r *References) directory(ctx context.Context) (map[ashlar.BucketID]*bucket, error) {
	all := map[ashlar.BucketID]*bucket{}
	err := r.scan(ctx, 0, []byte{row.KindBucket}, func(rw meta.Row) error {
		b, err := decodeLayout(rw)
		if err == nil {
			all[b.ID] = b
		}
		return err
	})
	return all, err
}

// parts finds the parts of a key's uploads: of the open ones, and of those that
// have ended, whose parts are left until somebody cleans up. The key ends with a
// zero byte; without it these are the uploads of all keys.
func (r *References) parts(ctx context.Context, sl slot, bucket string, of []byte, want map[uint32]bool, fn func(Reference)) error {
	if of == nil { // one scan, not one for each upload that has ended today
		return r.scan(ctx, sl.shard, sl.Header(row.KindPart), func(rw meta.Row) error { return seePart(bucket, rw, fn) })
	}
	uploads := map[row.VersionID]bool{}
	err := r.scan(ctx, sl.shard, append(sl.Header(row.KindUpload), of...), func(rw meta.Row) error {
		var id row.VersionID
		if _, rest, ok := row.UserKey(rw.Key); ok && len(rest) == len(id) {
			copy(id[:], rest)
			uploads[id] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = r.leftovers(ctx, sl, func(id row.VersionID, key string) {
		if key+"\x00" == string(of) {
			uploads[id] = true
		}
	})
	if err != nil {
		return err
	}
	for id := range uploads {
		if err := r.partsOf(ctx, sl, id, want, func(rw meta.Row) error { return seePart(bucket, rw, fn) }); err != nil {
			return err
		}
	}
	return nil
}

// leftovers calls fn for at least those uploads of a slot that have ended and still have parts.
// They are on two lists, neither ordered by key: the uploads that ended within a day, and the
// uploads with parts. It reads both in turns until one ends, so the shorter decides the cost.
func (r *References) leftovers(ctx context.Context, sl slot, fn func(id row.VersionID, key string)) error {
	kinds := [2]byte{row.KindDone, row.KindPart}
	starts := [2][]byte{sl.Header(kinds[0]), sl.Header(kinds[1])}
	for turn, limit := 0, leftoverRows; ; turn = 1 - turn {
		req := meta.ScanRequest{Start: starts[turn], End: row.Successor(sl.Header(kinds[turn])), Limit: leftoverRows}
		if kinds[turn] == row.KindDone { // in growing pages, in case this is the list that ends first
			req.Limit, limit = limit, min(2*limit, meta.ScanRowsMax)
		}
		call, cancel := bounded(ctx, metaTimeout)
		page, err := r.meta.Scan(call, sl.shard, req)
		cancel()
		if err != nil {
			return err
		}
		starts[turn] = page.Next
		for _, rw := range page.Rows {
			var id row.VersionID
			if copy(id[:], rw.Key[row.HeaderBytes:]) != len(id) {
				continue
			}
			var done row.Done
			var part row.Part
			if kinds[turn] == row.KindDone {
				err = row.Decode(rw.Key, rw.Value, &done)
				part.Key = done.Key
			} else {
				err = row.Decode(rw.Key, rw.Value, &part)
				starts[turn] = row.Successor(sl.Parts(id)) // one part tells the key
			}
			if err != nil {
				return err
			}
			fn(id, string(part.Key))
		}
		if page.Next == nil || bytes.Compare(starts[turn], req.End) >= 0 {
			return nil
		}
	}
}

// seePart calls fn if a part row refers to stripes.
func seePart(bucket string, rw meta.Row, fn func(Reference)) error {
	var p row.Part
	if err := row.Decode(rw.Key, rw.Value, &p); err != nil {
		return err
	}
	id, _, _ := row.PartNumber(rw.Key)
	extents, err := p.Extents.List()
	if err == nil && len(extents) > 0 {
		fn(Reference{What: "part of an upload", Bucket: bucket, Key: string(p.Key), Upload: id.String(), Extents: extents})
	}
	return err
}

func (r *References) partsOf(ctx context.Context, sl slot, id row.VersionID, want map[uint32]bool, see func(meta.Row) error) error {
	if want == nil || len(want) > parallelParts {
		return r.scan(ctx, sl.shard, sl.Parts(id), see)
	}
	for n := range want {
		ctx, cancel := bounded(ctx, metaTimeout)
		rw, err := r.meta.Get(ctx, sl.shard, sl.Part(id, uint16(n)))
		cancel()
		if ashlar.Is(err, ashlar.NotFound) {
			continue
		}
		if err == nil {
			err = see(rw)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// versions finds the versions of a key in one ordered scan: a version that is
// covered or uncovered meanwhile moves within the first page. The key is that of parts.
func (r *References) versions(ctx context.Context, sl slot, bucket string, of []byte, fn func(Reference)) error {
	return r.scan(ctx, sl.shard, append(sl.Header(row.KindObject), of...), func(rw meta.Row) error {
		key, rest, _ := row.UserKey(rw.Key)
		m, err := decodeObject(&rw)
		if err != nil {
			return err
		}
		columns := m.Extents
		if len(m.Manifest) > 0 {
			call, cancel := bounded(ctx, metaTimeout)
			mr, err := r.meta.Get(call, sl.shard, sl.Manifest(m.Manifest))
			cancel()
			if ashlar.Is(err, ashlar.NotFound) && of == nil {
				// Its version was deleted meanwhile, or rewritten, which may keep some extents.
				return r.versions(ctx, sl, bucket, append([]byte(key), 0), func(ref Reference) {
					if ref.Version == row.VersionID(m.Version).String() {
						fn(ref)
					}
				})
			}
			if ashlar.Is(err, ashlar.NotFound) {
				// It went with its version, between the two reads: look again.
				err = ashlar.E("store: references", fmt.Sprintf("key=%q", key), ashlar.Busy, errors.New("a version was deleted meanwhile"))
			}
			var man row.Manifest
			if err == nil {
				err = row.Decode(mr.Key, mr.Value, &man)
			}
			if err != nil {
				return err
			}
			columns = man.Extents
		}
		extents, err := columns.List()
		if err != nil || len(extents) == 0 {
			return err
		}
		what := "older version"
		if len(rest) == 1 && rest[0] == 0 {
			what = "current version"
		}
		var v row.VersionID
		copy(v[:], m.Version)
		fn(Reference{What: what, Bucket: bucket, Key: key, Version: v.String(), Extents: extents})
		return nil
	})
}

func (r *References) scanner(shard ashlar.ShardID) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		ctx, cancel := bounded(ctx, metaTimeout)
		defer cancel()
		return r.meta.Scan(ctx, shard, req)
	}
}

// scan calls fn for every row under a prefix.
func (r *References) scan(ctx context.Context, shard ashlar.ShardID, prefix []byte, fn func(meta.Row) error) error {
	for rw, err := range r.scanner(shard).Rows(ctx, under(prefix, 0)) {
		if err == nil {
			err = fn(rw)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Name returns the name of a bucket, empty if there is none of that id.
func (r *References) Name(ctx context.Context, id ashlar.BucketID) (string, error) {
	b, err := r.bucket(ctx, id)
	if err != nil || b == nil {
		return "", err
	}
	return b.Name, nil
}

// ByName returns the id of a bucket, for people who name it.
func (r *References) ByName(ctx context.Context, name string) (ashlar.BucketID, error) {
	var id ashlar.BucketID
	ctx, cancel := bounded(ctx, metaTimeout)
	defer cancel()
	rw, err := r.meta.Get(ctx, 0, row.BucketKey(name))
	if err != nil {
		return id, err
	}
	var b row.Bucket
	if err := row.Decode(rw.Key, rw.Value, &b); err != nil {
		return id, err
	}
	copy(id[:], b.Id)
	return id, nil
}
