package striperefs

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// Reader reads rows at the leaders, with a deadline for each call. It needs no cluster map.
type Reader struct{ Meta meta.Store }

// parallelParts is up to how many parts are looked up one by one.
const parallelParts = 16

// leftoverRows is the length of a page in the search for parts of ended uploads.
const leftoverRows = 32

// parts finds the parts of a key's uploads: of the open ones, and of those that
// have ended, whose parts are left until somebody cleans up. The key ends with a
// zero byte; without it these are the uploads of all keys.
func (r Reader) parts(ctx context.Context, pt metadb.Partition, bucket string, of []byte, want map[uint32]bool, fn func(Reference)) error {
	if of == nil { // one scan, not one for each upload that has ended today
		return r.Scan(ctx, pt.Shard, pt.Header(row.KindPart), func(rw meta.Row) error { return seePart(bucket, rw, fn) })
	}
	uploads := map[row.VersionID]bool{}
	err := r.Scan(ctx, pt.Shard, append(pt.Header(row.KindUpload), of...), func(rw meta.Row) error {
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
	err = r.leftovers(ctx, pt, func(id row.VersionID, key string) {
		if key+"\x00" == string(of) {
			uploads[id] = true
		}
	})
	if err != nil {
		return err
	}
	for id := range uploads {
		if err := r.partsOf(ctx, pt, id, want, func(rw meta.Row) error { return seePart(bucket, rw, fn) }); err != nil {
			return err
		}
	}
	return nil
}

// leftovers calls fn for at least those uploads of a slot that have ended and still have parts.
// They are on two lists, neither ordered by key: the uploads that ended within a day, and the
// uploads with parts. It reads both in turns until one ends, so the shorter decides the cost.
func (r Reader) leftovers(ctx context.Context, pt metadb.Partition, fn func(id row.VersionID, key string)) error {
	kinds := [2]byte{row.KindDone, row.KindPart}
	starts := [2][]byte{pt.Header(kinds[0]), pt.Header(kinds[1])}
	for turn, limit := 0, leftoverRows; ; turn = 1 - turn {
		req := meta.ScanRequest{Start: starts[turn], End: row.Successor(pt.Header(kinds[turn])), Limit: leftoverRows}
		if kinds[turn] == row.KindDone { // in growing pages, in case this is the list that ends first
			req.Limit, limit = limit, min(2*limit, meta.ScanRowsMax)
		}
		call, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
		page, err := r.Meta.Scan(call, pt.Shard, req)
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
				starts[turn] = row.Successor(pt.Parts(id)) // one part tells the key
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

func (r Reader) partsOf(ctx context.Context, pt metadb.Partition, id row.VersionID, want map[uint32]bool, see func(meta.Row) error) error {
	if want == nil || len(want) > parallelParts {
		return r.Scan(ctx, pt.Shard, pt.Parts(id), see)
	}
	for n := range want {
		ctx, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
		rw, err := r.Meta.Get(ctx, pt.Shard, pt.Part(id, uint16(n)))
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
func (r Reader) versions(ctx context.Context, pt metadb.Partition, bucket string, of []byte, fn func(Reference)) error {
	return r.Scan(ctx, pt.Shard, append(pt.Header(row.KindObject), of...), func(rw meta.Row) error {
		return r.seeVersion(ctx, pt, bucket, rw, of == nil, fn)
	})
}

// seeVersion calls fn if an object row refers to stripes. Walking says that the rows of all keys are being read.
func (r Reader) seeVersion(ctx context.Context, pt metadb.Partition, bucket string, rw meta.Row, walking bool, fn func(Reference)) error {
	key, rest, _ := row.UserKey(rw.Key)
	m, err := rowconv.DecodeObject(&rw)
	if err != nil {
		return err
	}
	columns := m.Extents
	if len(m.Manifest) > 0 {
		call, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
		mr, err := r.Meta.Get(call, pt.Shard, pt.Manifest(m.Manifest))
		cancel()
		if ashlar.Is(err, ashlar.NotFound) && walking {
			// Its version was deleted meanwhile, or rewritten, which may keep some extents.
			return r.versions(ctx, pt, bucket, append([]byte(key), 0), func(ref Reference) {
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
}

func (r Reader) scanner(shard ashlar.ShardID) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		ctx, cancel := metadb.Bounded(ctx, metadb.ReadTimeout)
		defer cancel()
		return r.Meta.Scan(ctx, shard, req)
	}
}

// Scan calls fn for every row under a prefix.
func (r Reader) Scan(ctx context.Context, shard ashlar.ShardID, prefix []byte, fn func(meta.Row) error) error {
	for rw, err := range r.scanner(shard).Rows(ctx, metadb.Under(prefix, 0)) {
		if err == nil {
			err = fn(rw)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
