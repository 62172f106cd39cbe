package store

import (
	"bytes"
	"context"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/rewrites"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

var wideCode = ashlar.Code{K: 8, M: 4}

// classRig is a rig whose stripes follow a map with the classes STANDARD, WARM and GLACIER.
type classRig struct {
	*rig
	m *topology.Map
	// written is called with each extent before its writer gets it.
	written   func(*memExtent)
	noHandoff bool // of the last write
}

func newClassRig(t *testing.T) *classRig {
	r := &classRig{rig: encrypted(t), m: testMap()}
	r.txns.Days.Day = testDay
	r.m.Hosts, r.m.Disks, r.m.Groups = []topology.Host{{ID: 1}}, []topology.Disk{{Host: 1}}, nil
	for n, name := range []string{topology.Standard, "WARM", "GLACIER"} {
		r.m.SetTable(n, topology.Table{Class: name, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: ashlar.MiB})
		r.m.Groups = append(r.m.Groups, topology.Group{Disks: make([]topology.DiskNum, wideCode.Pieces())})
	}
	r.db.Maps, r.Store.data.Stripes = func() *topology.Map { return r.m }, r
	return r
}

func (r *classRig) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	r.noHandoff = req.NoHandoff
	e, err := r.stripes.WriteStripes(ctx, req, body)
	if err != nil || e.Bytes == 0 {
		return e, err
	}
	class, _ := r.m.Class(req.Class)
	r.stripes.mu.Lock()
	x := r.stripes.live[e.Write]
	r.stripes.mu.Unlock()
	x.extent.Large, x.extent.SmallMax, x.extent.Table = class.Large, class.SmallMax, class.Table
	if hook := r.written; hook != nil {
		r.written = nil
		hook(&x)
	}
	r.stripes.mu.Lock()
	defer r.stripes.mu.Unlock()
	r.stripes.live[e.Write] = x
	return x.extent, nil
}

// ReadStripes returns a stream that fails once its extents are freed.
func (r *classRig) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	src, err := r.stripes.ReadStripes(ctx, req)
	return &fragile{ReadCloser: src, stripes: r.stripes, write: req.Extents[0].Write}, err
}

type fragile struct {
	io.ReadCloser
	stripes *memStripes
	write   ashlar.WriteID
}

func (f *fragile) Read(p []byte) (int, error) {
	f.stripes.mu.Lock()
	defer f.stripes.mu.Unlock()
	if _, ok := f.stripes.live[f.write]; !ok {
		return 0, errLost
	}
	return f.ReadCloser.Read(p)
}

func (f *fragile) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, struct{ io.Reader }{f}) }

func (r *classRig) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	return r.stripes.DeleteStripes(ctx, bucket, key, extents)
}

func admitAll(context.Context, topology.Class, []ashlar.Extent) (func(), error) {
	return func() {}, nil
}

// work runs all tasks that a scan finds.
func (r *classRig) work(t *testing.T, scan func(*Rewriter, context.Context, ashlar.ShardID, []byte, int) (Tasks, error)) (sum Rewritten, failures error) {
	t.Helper()
	for shard := range ashlar.ShardID(testShards) {
		page, err := scan(r.Rewriter(), r.ctx, shard, nil, 0)
		want(t, err, nil)
		for _, task := range page.List {
			done, err := task.Run(r.ctx, admitAll)
			sum, failures = Rewritten{sum.Versions + done.Versions, sum.Bytes + done.Bytes}, errors.Join(failures, err)
		}
	}
	r.background.Wait()
	return sum, failures
}

func (r *classRig) widen(t *testing.T) (Rewritten, error) {
	r.m.Settings.Large = wideCode
	return r.work(t, (*Rewriter).Outdated)
}

func (r *classRig) emptyTrash(t *testing.T) {
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range r.rows(t, shard) {
			if e, err := trash.Decode(rw); err == nil {
				want(t, r.DeleteStripes(r.ctx, e.Bucket, e.Key, e.Extents), nil)
				want(t, r.db.Commit(r.ctx, shard, &meta.Txn{Deletes: [][]byte{rw.Key}}), nil)
			}
		}
	}
}

// allButExtents returns all rows, without extents, manifests and trash.
func (r *classRig) allButExtents(t *testing.T) map[string]string {
	all := map[string]string{}
	for shard := range ashlar.ShardID(testShards) {
		for _, rw := range r.rows(t, shard) {
			if rw.Key[0] == row.KindObject {
				m, err := rowconv.DecodeObject(&rw)
				want(t, err, nil)
				m.Extents, m.Manifest = nil, nil
				rw.Value, err = proto.MarshalOptions{Deterministic: true}.Marshal(m)
				want(t, err, nil)
			}
			if rw.Key[0] != row.KindManifest && rw.Key[0] != trash.Kind {
				all[string(rw.Key)] = string(rw.Value)
			}
		}
	}
	return all
}

func (r *classRig) head(t *testing.T, key, version string) Object {
	t.Helper()
	o, err := r.HeadObject(r.ctx, "b", key, version)
	want(t, err, nil)
	return o
}

// manyParts stores an object that needs a manifest, with parts that S3 would find too small.
func (r *classRig) manyParts(t *testing.T, key string) (text string) {
	b, err := r.catalog.Lookup(r.ctx, "b")
	want(t, err, nil)
	var extents []ashlar.Extent
	for n := range uint32(row.InlineExtentsMax + 1) {
		x, err := r.WriteStripes(r.ctx, wire.WriteRequest{Bucket: b.ID, Key: key, Part: n + 1, Bytes: 4}, strings.NewReader(numbered(int(n))))
		want(t, err, nil)
		extents, text = append(extents, x), text+numbered(int(n))
	}
	m := &row.Object{Bytes: uint64(len(text)), EtagMd5: bigSum[:], EtagParts: uint32(len(extents))}
	want(t, r.txns.Mutate(r.ctx, b, key, func(ch *keytxn.Change) error { return ch.Put(r.ctx, m, content.Content{Extents: extents}) }), nil)
	return text
}

func TestRewriteChangesOnlyExtents(t *testing.T) {
	r := newClassRig(t)
	r.put(t, "b", "k", "null")
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	want(t, r.SetObjectLock(r.ctx, "b", &DefaultLock{Mode: Compliance, Days: 9}), nil)
	r.tells(t, "b")
	r.feed(t, "b", testReader)
	r.rule(t, lifecycle.Rule{Days: 99})
	older := r.put(t, "b", "k", "older")
	want(t, r.unput(r.ctx, "b", "k", Conditions{}), nil)
	r.put(t, "b", "empty", "")
	parted := r.manyParts(t, "parted")
	id := r.upload(t, "secret", Upload{Encryption: &Encryption{Mode: SSEC, CustomerKey: customer}})
	for n, content := range [][]byte{big, []byte("end")} {
		_, err := r.PutPartWith(r.ctx, "b", "secret", id, n+1, customer, body(content))
		want(t, err, nil)
	}
	_, err := r.complete(id, "secret", 1, 2)
	want(t, err, nil)
	before := r.allButExtents(t)

	r.keys = nil
	done, err := r.widen(t)
	if err != nil || done.Versions != 4 || r.stripes.ack != wire.AckAll || !r.noHandoff {
		t.Fatalf("rewrote %+v with ack %v, without handoff %t: %v", done, r.stripes.ack, r.noHandoff, err)
	}
	r.audit(t)
	r.emptyTrash(t)
	if after := r.allButExtents(t); !reflect.DeepEqual(before, after) {
		t.Errorf("rows before:\n%q\nafter:\n%q", before, after)
	}
	for _, x := range r.stripes.live {
		if x.extent.Large != wideCode {
			t.Errorf("%q still has %v", x.key, x.extent.Large)
		}
	}
	for version, content := range map[string]string{NullVersion: "null", older.Version: "older"} {
		if o := r.head(t, "k", version); r.content(t, &o, 0, o.Bytes) != content {
			t.Errorf("version %s has other content", version)
		}
	}
	if r.read(t, "b", "parted") != parted || r.readLocked(t, "secret", customer, PartBytesMin-2, 5) != "efend" {
		t.Error("an object of parts has other content")
	}
	if again, err := r.widen(t); err != nil || again != (Rewritten{}) {
		t.Errorf("a second pass rewrote %+v: %v", again, err)
	}
}

func TestRewriteYieldsToClients(t *testing.T) {
	for name, c := range map[string]struct {
		versioned bool
		meanwhile func(*testing.T, *classRig)
		switched  bool
		content   string
	}{
		"overwritten": {meanwhile: func(t *testing.T, r *classRig) { r.put(t, "b", "k", "new") }, content: "new"},
		"deleted":     {meanwhile: func(t *testing.T, r *classRig) { want(t, r.unput(r.ctx, "b", "k", Conditions{}), nil) }},
		"covered":     {versioned: true, meanwhile: func(t *testing.T, r *classRig) { r.put(t, "b", "k", "new") }, switched: true, content: "new"},
		"tagged": {switched: true, content: "old", meanwhile: func(t *testing.T, r *classRig) {
			_, err := r.SetTags(r.ctx, "b", "k", "", map[string]string{"a": "b"})
			want(t, err, nil)
		}},
		"rewritten by another": {content: "old", meanwhile: func(t *testing.T, r *classRig) {
			_, err := r.widen(t)
			want(t, err, nil)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newClassRig(t)
			if c.versioned {
				want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
			}
			r.put(t, "b", "k", "old")
			var left map[string]string
			r.written = func(*memExtent) { c.meanwhile(t, r); left = r.allButExtents(t) }
			if done, err := r.widen(t); (done.Versions == 1) != c.switched || errors.Is(err, rewrites.ErrChanged) == c.switched {
				t.Errorf("rewrote %+v: %v", done, err)
			}
			r.audit(t)
			r.emptyTrash(t)
			if !reflect.DeepEqual(left, r.allButExtents(t)) || c.content != "" && r.read(t, "b", "k") != c.content {
				t.Error("the client's change is lost")
			}
		})
	}
}

func TestRewriteKeepsTheOriginalOfABadCopy(t *testing.T) {
	for cause, fault := range map[error]func(*classRig, *memExtent){
		rewrites.ErrReadBack:    func(_ *classRig, x *memExtent) { x.data[0]++ },
		rewrites.ErrOtherLayout: func(_ *classRig, x *memExtent) { x.extent.Large.K-- },
		rewrites.ErrDiskOffline: func(r *classRig, _ *memExtent) { r.m.Disks[0].State = topology.DiskFailed },
	} {
		r := newClassRig(t)
		o := r.put(t, "b", "k", "content")
		r.written = func(x *memExtent) { fault(r, x) }
		_, err := r.widen(t)
		want(t, err, cause)
		if r.audit(t); !slices.Equal(r.head(t, "k", "").Extents, o.Extents) || len(r.stripes.live) != 1 {
			t.Errorf("%v: the row was switched, or the copy stays", cause)
		}
	}
}

func TestRewriteKeepsTheCopyOfAnUnknownCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in real time, the deadline can pass before the commit
		r := newClassRig(t)
		r.put(t, "b", "k", "content")
		r.m.Settings.Large = wideCode
		b, err := r.catalog.Lookup(r.ctx, "b")
		want(t, err, nil)
		r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
			return errors.Join(next(), errLost)
		})
		ctx, cancel := context.WithTimeout(r.ctx, 10*metadb.Backoff.Max)
		defer cancel()
		_, err = r.rewrites.RewriteVersion(ctx, b, "k", rewrites.Destination{}, admitAll)
		want(t, err, errLost)
		r.meta.onCommit(nil)
		r.audit(t)
		if r.emptyTrash(t); r.read(t, "b", "k") != "content" {
			t.Error("other content")
		}
	})
}

func TestLargeObjectsAreSwitchedInBatches(t *testing.T) {
	class := topology.Class{Large: wideCode}
	var extents []ashlar.Extent
	for _, mib := range []uint64{300, 0, 100, 100, 100} {
		extents = append(extents, ashlar.Extent{Bytes: mib * ashlar.MiB, StripeBytes: ashlar.MiB, Large: ashlar.Code{K: 4, M: 2}})
	}
	for _, batch := range [][]int{{0}, {2, 3}, {4}, nil} {
		if got := rewrites.NextBatch(class, extents); !slices.Equal(got, batch) {
			t.Fatalf("batch %v, want %v", got, batch)
		}
		for _, i := range batch {
			extents[i].Large = wideCode
		}
	}
}

func TestDownloadOutlastsTheOldPieces(t *testing.T) {
	content := strings.Repeat("0123456789", 20_000)
	for _, e := range []*Encryption{nil, {Mode: SSES3}} {
		for _, overwritten := range []bool{false, true} {
			r := newClassRig(t)
			put := func() {
				_, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k", Encryption: e}, body([]byte(content)))
				want(t, err, nil)
			}
			put()
			o := r.head(t, "k", "")
			var streams [2]io.ReadCloser
			for i := range streams {
				var err error
				streams[i], err = r.OpenObject(r.ctx, &o, 3, o.Bytes-3)
				want(t, err, nil)
				defer streams[i].Close()
				_, err = io.ReadFull(streams[i], make([]byte, 4))
				want(t, err, nil)
			}
			if overwritten {
				put()
			}
			_, err := r.widen(t)
			want(t, err, nil)
			r.emptyTrash(t)
			for _, src := range []io.Reader{streams[0], iotest.HalfReader(streams[1])} { // by WriteTo, and by Read
				var rest bytes.Buffer
				if _, err := io.Copy(&rest, src); (err != nil) != overwritten || !overwritten && rest.String() != content[7:] {
					t.Errorf("%+v, overwritten %t: %d bytes, %v", e, overwritten, rest.Len(), err)
				}
			}
			if !overwritten && r.content(t, &o, 5, 5) != "56789" {
				t.Errorf("%+v: a range that is opened late has other content", e)
			}
		}
	}
}

func TestWalkOfReferencesSeesARewrittenManifest(t *testing.T) {
	r := newClassRig(t)
	r.manyParts(t, "k")
	r.meta.onGet(func(key []byte) {
		if key[0] == row.KindManifest {
			r.meta.onGet(nil)
			_, err := r.widen(t)
			want(t, err, nil)
		}
	})
	var seen []ashlar.Extent
	want(t, NewReferences(r.meta).Extents(r.ctx, []ashlar.ShardID{0, 1, 2}, func(_ ashlar.BucketID, _ string, x []ashlar.Extent) error {
		seen = append(seen, x...)
		return nil
	}), nil)
	if !slices.Equal(seen, r.head(t, "k", "").Extents) {
		t.Errorf("the walk saw %d extents", len(seen))
	}
}

// placed fails unless a version is reported with a class, and stored in a table.
func (r *classRig) placed(t *testing.T, key, version, class string, table uint8) {
	t.Helper()
	o := r.head(t, key, version)
	if o.StorageClass != class || slices.ContainsFunc(o.Extents, func(x ashlar.Extent) bool { return x.Table != table }) {
		t.Errorf("%s %s has class %q and extents %+v, want %q in table %d", key, version, o.StorageClass, o.Extents, class, table)
	}
}

func TestWritesChooseTheirClass(t *testing.T) {
	r := newClassRig(t)
	for _, c := range []struct {
		asked, reported string
		table           uint8
	}{{"WARM", "WARM", 1}, {"STANDARD_IA", "STANDARD_IA", 0}, {"GLACIER", InstantArchive, 2}, {"", "", 0}} {
		put := PutRequest{Bucket: "b", Key: "put", Attributes: Attributes{StorageClass: c.asked}}
		_, err := r.PutObject(r.ctx, &put, body([]byte("x")))
		want(t, err, nil)
		id := r.upload(t, "parts", Upload{Attributes: put.Attributes})
		r.part(t, "parts", id, 1, "x", nil)
		_, err = r.complete(id, "parts", 1)
		want(t, err, nil)
		r.put(t, "b", "itself", "x")
		onto := &CopyRequest{Put: put, Classed: true}
		onto.Source.Bucket, onto.Source.Key, onto.Put.Key = "b", "itself", "itself"
		_, err = r.CopyObject(r.ctx, onto)
		want(t, err, nil)
		for _, key := range []string{"put", "parts", "itself"} {
			r.placed(t, key, "", c.reported, c.table)
		}
		if done, err := r.work(t, (*Rewriter).Outdated); err != nil || done.Versions > 0 {
			t.Errorf("%q: new objects needed a rewrite: %+v, %v", c.asked, done, err)
		}
	}
	r.audit(t)
}

func TestTransitionsMoveVersions(t *testing.T) {
	r := newClassRig(t)
	want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
	large := strings.Repeat("x", 128<<10)
	oldest := r.put(t, "b", "k", large)
	r.put(t, "b", "small", "x")
	r.rule(t, lifecycle.Rule{Transitions: []lifecycle.Transition{
		{Class: "WARM", Days: 2}, {Class: "GLACIER", Days: 9}, {Class: "GLACIER", Noncurrent: true, Days: 1, Keep: 1},
	}})
	r.tells(t, "b")
	f := r.feed(t, "b", testReader)
	start, then := r.position(t, f), r.liveVersions(t, "b")
	pass := func(days float64) {
		t.Helper()
		r.pass(t, days)
		_, err := r.work(t, (*Rewriter).Transitions)
		want(t, err, nil)
		r.audit(t)
		r.auditAgenda(t)
		if n := r.census(t)[row.KindRewrite]; n > 0 {
			t.Fatalf("%d keys stay in the queue", n)
		}
	}
	pass(1)
	r.placed(t, "k", "", "", 0)
	pass(1.5)
	r.placed(t, "k", "", "WARM", 1)
	if o := r.head(t, "k", ""); o.Version != oldest.Version || !o.Modified.Equal(oldest.Modified) || r.census(t)[row.KindEvent] > 0 {
		t.Errorf("the version has changed, or an event was queued: %+v", o)
	}
	r.checkFeed(t, f, start, then)
	middle := r.put(t, "b", "k", large)
	pass(1.5)
	r.placed(t, "k", oldest.Version, "WARM", 1) // it is the newest noncurrent one
	r.put(t, "b", "k", large)
	pass(0)
	r.placed(t, "k", oldest.Version, InstantArchive, 2)
	pass(10)
	r.placed(t, "k", "", InstantArchive, 2)
	r.placed(t, "k", middle.Version, "", 0)
	r.placed(t, "small", "", "", 0)
	if r.emptyTrash(t); r.read(t, "b", "k") != large {
		t.Error("other content")
	}
}

func TestFailedTransitionStaysQueued(t *testing.T) {
	r := newClassRig(t)
	r.rule(t, lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM"}}})
	r.put(t, "b", "k", "x")
	r.pass(t, 0)
	r.m.Disks[0].State = topology.DiskFailed
	_, err := r.work(t, (*Rewriter).Transitions)
	want(t, err, rewrites.ErrDiskOffline)
	r.placed(t, "k", "", "", 0)
	r.m.Disks[0].State = topology.DiskUp
	_, err = r.work(t, (*Rewriter).Transitions)
	want(t, err, nil)
	r.placed(t, "k", "", "WARM", 1)
	if st := r.Stats(); st.Transitioned != 1 || st.RewrittenBytes != 1 {
		t.Errorf("stats %+v", st)
	}
}
