package rewrites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

// Rewriter finds the versions whose data is not stored as their class or their bucket's compression demands,
// and those that a lifecycle rule moves to another class. Package s3gw/rewrite decides when they are rewritten.
type Rewriter struct {
	s     *Service
	names *striperefs.Finder
}

// Rewriter returns one. Its methods may be called from many goroutines.
func (s *Service) Rewriter() *Rewriter { return &Rewriter{s, striperefs.New(s.DB.Meta)} }

// Task is the rewrite of one version, or the transitions of one key.
type Task struct {
	// At is where a scan begins that finds it again.
	At []byte
	// Class is where Extents are to go. Both are zero for a transition, and for a row that
	// could not be read.
	Class   topology.Class
	Extents []ashlar.Extent
	// Conversion is done first, and stores what it copies in that class too.
	Conversion Conversion
	run        func(context.Context, Admit) (Rewritten, error)
}

// Run does what is still to be done. It changes nothing that a client can see but the class
// of a transition, and may be repeated or run twice at once.
func (t Task) Run(ctx context.Context, admit Admit) (Rewritten, error) {
	return t.run(ctx, admit)
}

// Tasks is one page of a scan.
type Tasks struct {
	List []Task
	// Next continues the scan; it is nil at the end.
	Next []byte
	// Versions and Bytes count all that Outdated has looked at, delete markers too.
	Versions, Bytes uint64
	// CustomerEncrypted counts the versions that cannot be converted, because they have SSE-C.
	CustomerEncrypted uint64
}

// Outdated looks at up to limit versions of a shard. From is nil, a Task's At, or the Next of a page.
func (r *Rewriter) Outdated(ctx context.Context, shard ashlar.ShardID, from []byte, limit int) (out Tasks, err error) {
	defer func() { err = storeerr.Wrap("rewrite", fmt.Sprintf("shard=%d", shard), err) }()
	m, err := r.s.DB.Formed()
	if err != nil {
		return out, err
	}
	if from == nil {
		from = []byte{row.KindObject}
	}
	page, err := r.s.DB.Scan(ctx, shard, meta.ScanRequest{Start: from, End: []byte{row.KindObject + 1}, Limit: limit})
	if err != nil {
		return out, err
	}
	out.Next = page.Next
	buckets := converted{r: r, m: m}
	for i := range page.Rows {
		rw := &page.Rows[i]
		pt, _, _ := row.CutHeader(rw.Key)
		// The row may be a copy that a split is making or has left: the task looks the key up again.
		found, complete, err := keytxn.LoadFrom(pt, rw, func(key []byte) (*meta.Row, error) { return r.s.DB.Get(ctx, shard, key) })
		if ashlar.Is(err, ashlar.Corrupt) {
			out.List = append(out.List, failing(rw.Key, err))
			continue
		}
		if err != nil {
			return out, err
		}
		out.Versions, out.Bytes = out.Versions+1, out.Bytes+found.Row.Bytes
		key, _, _ := row.UserKey(rw.Key)
		b, err := buckets.bucket(ctx, pt.Bucket)
		if ashlar.Is(err, ashlar.Corrupt) {
			out.List = append(out.List, failing(rw.Key, err))
			continue
		}
		if err != nil {
			return out, err
		}
		t, lacksKey := taskOf(m, b, rw.Key, found)
		if lacksKey {
			out.CustomerEncrypted++
		}
		if t.due() || !complete {
			switch serving, elsewhere, err := r.servedElsewhere(ctx, shard, pt, key, found.Row); {
			case err != nil:
				out.List = append(out.List, failing(rw.Key, storeerr.Wrap("rewrite", key, err)))
				continue
			case elsewhere:
				t, _ = taskOf(m, b, rw.Key, serving)
				complete = true
			}
		}
		if t.due() || !complete {
			t.run = r.rewriting(pt.Bucket, key, rowconv.VersionOf(found.Row))
			out.List = append(out.List, t)
		}
	}
	return out, nil
}

// taskOf returns a task that is not due if the version is stored as it should be, or has no row. The bucket and
// lacksKey are those of conversionOf.
func taskOf(m *topology.Map, b *catalog.Bucket, at []byte, v keytxn.Version) (t Task, lacksKey bool) {
	t.At = at
	if v.Row == nil {
		return t, false
	}
	t.Class, _ = m.Class(rowconv.ClassOf(v.Row))
	for _, x := range v.Extents {
		if !t.Class.Holds(x) {
			t.Extents = append(t.Extents, x)
		}
	}
	t.Conversion, lacksKey = conversionOf(b, v)
	return t, lacksKey
}

func (t Task) due() bool { return len(t.Extents) > 0 || t.Conversion.Bytes > 0 }

// failing returns a task that reports the error of one row, so that the scan goes on.
func failing(at []byte, err error) Task {
	return Task{At: at, run: func(context.Context, Admit) (Rewritten, error) { return Rewritten{}, err }}
}

// servedElsewhere reports whether a row is in a slot that does not serve its key, and returns the version as the
// bucket has it. No rewrite changes such a row, and after a recovery it may stay permanently.
func (r *Rewriter) servedElsewhere(ctx context.Context, shard ashlar.ShardID, slot row.Slot, key string, m *row.Object) (serving keytxn.Version, elsewhere bool, err error) {
	b, err := r.bucket(ctx, slot.Bucket)
	if errors.Is(err, storeerr.ErrNoSuchBucket) {
		return serving, true, nil
	}
	if err != nil {
		return serving, false, err
	}
	pt := b.PartitionOf(key)
	if pt.Shard == shard && pt.Slot == slot {
		return serving, false, nil
	}
	serving, err = r.s.Txns.Find(ctx, pt, key, rowconv.VersionOf(m))
	if err == storeerr.ErrPartitionMoved { // the row counts, and its task follows the partition
		return serving, false, nil
	}
	return serving, true, err
}

func (r *Rewriter) rewriting(id ashlar.BucketID, key, version string) func(context.Context, Admit) (Rewritten, error) {
	return func(ctx context.Context, admit Admit) (Rewritten, error) {
		b, err := r.bucket(ctx, id)
		if errors.Is(err, storeerr.ErrNoSuchBucket) {
			return Rewritten{}, nil
		}
		if err != nil {
			return Rewritten{}, err
		}
		var first Rewritten
		var unconverted error // it must not keep the version from its erasure code, which needs no key
		if b.MayHoldCompressed() {
			first, unconverted = r.s.Convert(ctx, b, key, version, b.Compresses(), admit)
		}
		done, err := r.s.RewriteVersion(ctx, b, key, Destination{version: version}, admit)
		done = Rewritten{Versions: max(first.Versions, done.Versions), Bytes: first.Bytes + done.Bytes}
		return done, storeerr.Wrap("rewrite", storeerr.Subject(b.Name, key), cmp.Or(err, unconverted))
	}
}

// bucket finds a bucket by its id.
func (r *Rewriter) bucket(ctx context.Context, id ashlar.BucketID) (*catalog.Bucket, error) {
	name, err := r.names.Name(ctx, id)
	if err == nil && name == "" {
		err = storeerr.ErrNoSuchBucket
	}
	if err != nil {
		return nil, err
	}
	return r.s.Catalog.LookupID(ctx, name, id)
}

// Stored returns the number of versions on a shard and their bytes, from its counters.
func (r *Rewriter) Stored(ctx context.Context, shard ashlar.ShardID) (versions, bytes uint64, err error) {
	err = r.names.Scan(ctx, shard, []byte{row.KindCounter}, func(rw meta.Row) error {
		var sum *uint64
		switch rw.Key[len(rw.Key)-1] {
		case row.CountObjects, row.CountOthers:
			sum = &versions
		case row.CountBytes, row.CountOtherBytes:
			sum = &bytes
		default:
			return nil
		}
		n, err := metadb.Counter(&rw)
		*sum += uint64(max(n, 0))
		return err
	})
	return versions, bytes, storeerr.Wrap("rewrite", fmt.Sprintf("shard=%d", shard), err)
}

// Lease takes or extends a shard's lease of that name, and reports false if another Store has
// it. A length of zero gives it back. A lease only saves work.
func (r *Rewriter) Lease(ctx context.Context, shard ashlar.ShardID, name string, length time.Duration) (bool, error) {
	if length == 0 {
		return false, r.s.DB.Jobs.Release(ctx, shard, name)
	}
	return r.s.DB.Jobs.Take(ctx, shard, name, length)
}
