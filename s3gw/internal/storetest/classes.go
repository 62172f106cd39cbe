package storetest

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/rewrites"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// WideCode is the erasure code that rewrites convert to.
var WideCode = ashlar.Code{K: 8, M: 4}

// ClassRig is a rig whose stripes follow a map with the classes STANDARD, WARM and GLACIER.
type ClassRig struct {
	*Rig
	Map *topology.Map
	// Written is called with each extent before its writer gets it.
	Written   func(*faketest.Extent)
	NoHandoff bool // of the last write
}

// NewClassRig returns a rig whose classes have the code 4+2.
func NewClassRig(t *testing.T) *ClassRig {
	r := &ClassRig{Rig: Encrypted(t), Map: ClusterMap()}
	r.Internals().Txns.Days.Day = Day
	r.Map.Hosts, r.Map.Disks, r.Map.Groups = []topology.Host{{ID: 1}}, []topology.Disk{{Host: 1}}, nil
	for n, name := range []string{topology.Standard, "WARM", "GLACIER"} {
		r.Map.SetTable(n, topology.Table{Class: name, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: ashlar.MiB})
		r.Map.Groups = append(r.Map.Groups, topology.Group{Disks: make([]topology.DiskNum, WideCode.Pieces())})
	}
	r.Internals().DB.Maps, r.Store.Internals().Data.Stripes = func() *topology.Map { return r.Map }, r
	return r
}

func (r *ClassRig) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	r.NoHandoff = req.NoHandoff
	e, err := r.Stripes.WriteStripes(ctx, req, body)
	if err != nil || e.Bytes == 0 {
		return e, err
	}
	class, _ := r.Map.Class(req.Class)
	r.Stripes.Mu.Lock()
	x := r.Stripes.Live[e.Write]
	r.Stripes.Mu.Unlock()
	x.Extent.Large, x.Extent.SmallMax, x.Extent.Table = class.Large, class.SmallMax, class.Table
	if hook := r.Written; hook != nil {
		r.Written = nil
		hook(&x)
	}
	r.Stripes.Mu.Lock()
	defer r.Stripes.Mu.Unlock()
	r.Stripes.Live[e.Write] = x
	return x.Extent, nil
}

// ReadStripes returns a stream that fails once its extents are freed.
func (r *ClassRig) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	src, err := r.Stripes.ReadStripes(ctx, req)
	return &fragile{ReadCloser: src, stripes: r.Stripes, write: req.Extents[0].Write}, err
}

type fragile struct {
	io.ReadCloser
	stripes *faketest.Stripes
	write   ashlar.WriteID
}

func (f *fragile) Read(p []byte) (int, error) {
	f.stripes.Mu.Lock()
	defer f.stripes.Mu.Unlock()
	if _, ok := f.stripes.Live[f.write]; !ok {
		return 0, ErrLost
	}
	return f.ReadCloser.Read(p)
}

func (f *fragile) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, struct{ io.Reader }{f}) }

func (r *ClassRig) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	return r.Stripes.DeleteStripes(ctx, bucket, key, extents)
}

// AdmitAll is a budget of rewrites that never waits.
func AdmitAll(context.Context, topology.Class, []ashlar.Extent) (func(), error) {
	return func() {}, nil
}

// Work runs all tasks that a scan finds.
func (r *ClassRig) Work(t *testing.T, scan func(*store.Rewriter, context.Context, ashlar.ShardID, []byte, int) (store.Tasks, error)) (sum store.Rewritten, failures error) {
	t.Helper()
	for shard := range ashlar.ShardID(Shards) {
		page, err := scan(r.Rewriter(), r.Ctx, shard, nil, 0)
		Want(t, err, nil)
		for _, task := range page.List {
			done, err := task.Run(r.Ctx, AdmitAll)
			sum.Versions += done.Versions
			sum.Bytes += done.Bytes
			failures = errors.Join(failures, err)
		}
	}
	r.Internals().Background.Wait()
	return sum, failures
}

func (r *ClassRig) Widen(t *testing.T) (store.Rewritten, error) {
	r.Map.Settings.Large = WideCode
	return r.Work(t, (*store.Rewriter).Outdated)
}

func (r *ClassRig) EmptyTrash(t *testing.T) {
	for shard := range ashlar.ShardID(Shards) {
		for _, rw := range r.Rows(t, shard) {
			if e, err := trash.Decode(rw); err == nil {
				Want(t, r.DeleteStripes(r.Ctx, e.Bucket, e.Key, e.Extents), nil)
				Want(t, r.Internals().DB.Commit(r.Ctx, shard, &meta.Txn{Deletes: [][]byte{rw.Key}}), nil)
			}
		}
	}
}

// AllButExtents returns all rows, without extents, manifests and trash.
func (r *ClassRig) AllButExtents(t *testing.T) map[string]string {
	all := map[string]string{}
	for shard := range ashlar.ShardID(Shards) {
		for _, rw := range r.Rows(t, shard) {
			if rw.Key[0] == row.KindObject {
				m, err := rowconv.DecodeObject(&rw)
				Want(t, err, nil)
				m.Extents, m.Manifest = nil, nil
				rw.Value, err = proto.MarshalOptions{Deterministic: true}.Marshal(m)
				Want(t, err, nil)
			}
			if rw.Key[0] != row.KindManifest && rw.Key[0] != trash.Kind {
				all[string(rw.Key)] = string(rw.Value)
			}
		}
	}
	return all
}

func (r *ClassRig) Head(t *testing.T, key, version string) store.Object {
	t.Helper()
	o, err := r.HeadObject(r.Ctx, "b", key, version)
	Want(t, err, nil)
	return o
}

// ManyParts stores an object that needs a manifest, with parts that S3 would find too small.
func (r *ClassRig) ManyParts(t *testing.T, key string) (text string) {
	b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
	Want(t, err, nil)
	var extents []ashlar.Extent
	for n := range uint32(row.InlineExtentsMax + 1) {
		x, err := r.WriteStripes(r.Ctx, wire.WriteRequest{Bucket: b.ID, Key: key, Part: n + 1, Bytes: 4}, strings.NewReader(Numbered(int(n))))
		Want(t, err, nil)
		extents, text = append(extents, x), text+Numbered(int(n))
	}
	m := &row.Object{Bytes: uint64(len(text)), EtagMd5: BigSum[:], EtagParts: uint32(len(extents))}
	Want(t, r.Internals().Txns.Mutate(r.Ctx, b, key, func(ch *keytxn.Change) error { return ch.Put(r.Ctx, m, content.Content{Extents: extents}) }), nil)
	return text
}

// Placed fails unless a version is reported with a class, and stored in a table.
func (r *ClassRig) Placed(t *testing.T, key, version, class string, table uint8) {
	t.Helper()
	o := r.Head(t, key, version)
	if o.StorageClass != class || slices.ContainsFunc(o.Extents, func(x ashlar.Extent) bool { return x.Table != table }) {
		t.Errorf("%s %s has class %q and extents %+v, want %q in table %d", key, version, o.StorageClass, o.Extents, class, table)
	}
}

func CustomerKeyOf(e *store.Encryption) []byte {
	if e != nil && e.Mode == store.SSEC {
		return Customer
	}
	return nil
}

func (r *ClassRig) Convert(key, version string, compress bool) (rewrites.Rewritten, error) {
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	if err != nil {
		return rewrites.Rewritten{}, err
	}
	return r.Internals().Rewrites.Convert(r.Ctx, b, key, version, compress, AdmitAll)
}

func (r *Rig) PutBytes(t *testing.T, key string, e *store.Encryption, data []byte) store.Object {
	t.Helper()
	_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: key, Encryption: e}, Body(data))
	Want(t, err, nil)
	return r.Unlocked(t, "b", key, "")
}

func (r *Rig) Unlocked(t *testing.T, bucket, key, version string) store.Object {
	t.Helper()
	o, err := r.HeadObject(r.Ctx, bucket, key, version)
	Want(t, err, nil)
	Want(t, r.Unlock(r.Ctx, &o, CustomerKeyOf(o.Encryption)), nil)
	return o
}
