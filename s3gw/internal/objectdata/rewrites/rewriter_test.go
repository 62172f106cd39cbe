package rewrites_test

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

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/rewrites"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestRewriteChangesOnlyExtents(t *testing.T) {
	r := NewClassRig(t)
	r.Put(t, "b", "k", "null")
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	Want(t, r.SetObjectLock(r.Ctx, "b", &store.DefaultLock{Mode: store.Compliance, Days: 9}), nil)
	r.Tells(t, "b")
	r.Feed(t, "b", FeedReader)
	r.Rule(t, lifecycle.Rule{Days: 99})
	older := r.Put(t, "b", "k", "older")
	Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil)
	r.Put(t, "b", "empty", "")
	parted := r.ManyParts(t, "parted")
	id := r.Upload(t, "secret", store.Upload{Encryption: &store.Encryption{Mode: store.SSEC, CustomerKey: Customer}})
	for n, content := range [][]byte{Big, []byte("end")} {
		_, err := r.PutPartWith(r.Ctx, "b", "secret", id, n+1, Customer, Body(content))
		Want(t, err, nil)
	}
	_, err := r.Complete(id, "secret", 1, 2)
	Want(t, err, nil)
	before := r.AllButExtents(t)

	*r.Internals().Keys = nil
	done, err := r.Widen(t)
	if err != nil || done.Versions != 4 || r.Stripes.Ack != wire.AckAll || !r.NoHandoff {
		t.Fatalf("rewrote %+v with ack %v, without handoff %t: %v", done, r.Stripes.Ack, r.NoHandoff, err)
	}
	r.Audit(t)
	r.EmptyTrash(t)
	if after := r.AllButExtents(t); !reflect.DeepEqual(before, after) {
		t.Errorf("rows before:\n%q\nafter:\n%q", before, after)
	}
	for _, x := range r.Stripes.Live {
		if x.Extent.Large != WideCode {
			t.Errorf("%q still has %v", x.Key, x.Extent.Large)
		}
	}
	for version, content := range map[string]string{store.NullVersion: "null", older.Version: "older"} {
		if o := r.Head(t, "k", version); r.Content(t, &o, 0, o.Bytes) != content {
			t.Errorf("version %s has other content", version)
		}
	}
	if r.Read(t, "b", "parted") != parted || r.ReadLocked(t, "secret", Customer, store.PartBytesMin-2, 5) != "efend" {
		t.Error("an object of parts has other content")
	}
	if again, err := r.Widen(t); err != nil || again != (store.Rewritten{}) {
		t.Errorf("a second pass rewrote %+v: %v", again, err)
	}
}

func TestRewriteYieldsToClients(t *testing.T) {
	for name, c := range map[string]struct {
		versioned bool
		meanwhile func(*testing.T, *ClassRig)
		switched  bool
		content   string
	}{
		"overwritten": {meanwhile: func(t *testing.T, r *ClassRig) { r.Put(t, "b", "k", "new") }, content: "new"},
		"deleted":     {meanwhile: func(t *testing.T, r *ClassRig) { Want(t, Unput(r.Ctx, r.Store, "b", "k", store.Conditions{}), nil) }},
		"covered":     {versioned: true, meanwhile: func(t *testing.T, r *ClassRig) { r.Put(t, "b", "k", "new") }, switched: true, content: "new"},
		"tagged": {switched: true, content: "old", meanwhile: func(t *testing.T, r *ClassRig) {
			_, err := r.SetTags(r.Ctx, "b", "k", "", map[string]string{"a": "b"})
			Want(t, err, nil)
		}},
		"rewritten by another": {content: "old", meanwhile: func(t *testing.T, r *ClassRig) {
			_, err := r.Widen(t)
			Want(t, err, nil)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := NewClassRig(t)
			if c.versioned {
				Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
			}
			r.Put(t, "b", "k", "old")
			var left map[string]string
			r.Written = func(*faketest.Extent) { c.meanwhile(t, r); left = r.AllButExtents(t) }
			if done, err := r.Widen(t); (done.Versions == 1) != c.switched || errors.Is(err, rewrites.ErrChanged) == c.switched {
				t.Errorf("rewrote %+v: %v", done, err)
			}
			r.Audit(t)
			r.EmptyTrash(t)
			if !reflect.DeepEqual(left, r.AllButExtents(t)) || c.content != "" && r.Read(t, "b", "k") != c.content {
				t.Error("the client's change is lost")
			}
		})
	}
}

func TestRewriteKeepsTheOriginalOfABadCopy(t *testing.T) {
	for cause, fault := range map[error]func(*ClassRig, *faketest.Extent){
		rewrites.ErrReadBack:    func(_ *ClassRig, x *faketest.Extent) { x.Data[0]++ },
		rewrites.ErrOtherLayout: func(_ *ClassRig, x *faketest.Extent) { x.Extent.Large.K-- },
		rewrites.ErrDiskOffline: func(r *ClassRig, _ *faketest.Extent) { r.Map.Disks[0].State = topology.DiskFailed },
	} {
		r := NewClassRig(t)
		o := r.Put(t, "b", "k", "content")
		r.Written = func(x *faketest.Extent) { fault(r, x) }
		_, err := r.Widen(t)
		Want(t, err, cause)
		r.Audit(t)
		if !slices.Equal(r.Head(t, "k", "").Extents, o.Extents) || len(r.Stripes.Live) != 1 {
			t.Errorf("%v: the row was switched, or the copy stays", cause)
		}
	}
}

func TestRewriteKeepsTheCopyOfAnUnknownCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in real time, the deadline can pass before the commit
		r := NewClassRig(t)
		r.Put(t, "b", "k", "content")
		r.Map.Settings.Large = WideCode
		b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
		Want(t, err, nil)
		r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
			return errors.Join(next(), ErrLost)
		})
		ctx, cancel := context.WithTimeout(r.Ctx, 10*metadb.Backoff.Max)
		defer cancel()
		_, err = r.Internals().Rewrites.RewriteVersion(ctx, b, "k", rewrites.Destination{}, AdmitAll)
		Want(t, err, ErrLost)
		r.Meta.OnCommit(nil)
		r.Audit(t)
		r.EmptyTrash(t)
		if r.Read(t, "b", "k") != "content" {
			t.Error("other content")
		}
	})
}

func TestLargeObjectsAreSwitchedInBatches(t *testing.T) {
	class := topology.Class{Large: WideCode}
	var extents []ashlar.Extent
	for _, mib := range []uint64{300, 0, 100, 100, 100} {
		extents = append(extents, ashlar.Extent{Bytes: mib * ashlar.MiB, StripeBytes: ashlar.MiB, Large: ashlar.Code{K: 4, M: 2}})
	}
	for _, batch := range [][]int{{0}, {2, 3}, {4}, nil} {
		if got := rewrites.NextBatch(class, extents); !slices.Equal(got, batch) {
			t.Fatalf("batch %v, want %v", got, batch)
		}
		for _, i := range batch {
			extents[i].Large = WideCode
		}
	}
}

func TestDownloadOutlastsTheOldPieces(t *testing.T) {
	content := strings.Repeat("0123456789", 20_000)
	for _, e := range []*store.Encryption{nil, {Mode: store.SSES3}} {
		for _, overwritten := range []bool{false, true} {
			r := NewClassRig(t)
			put := func() {
				_, err := r.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: "k", Encryption: e}, Body([]byte(content)))
				Want(t, err, nil)
			}
			put()
			o := r.Head(t, "k", "")
			var streams [2]io.ReadCloser
			for i := range streams {
				var err error
				streams[i], err = r.OpenObject(r.Ctx, &o, 3, o.Bytes-3)
				Want(t, err, nil)
				defer streams[i].Close()
				_, err = io.ReadFull(streams[i], make([]byte, 4))
				Want(t, err, nil)
			}
			if overwritten {
				put()
			}
			_, err := r.Widen(t)
			Want(t, err, nil)
			r.EmptyTrash(t)
			for _, src := range []io.Reader{streams[0], iotest.HalfReader(streams[1])} { // by WriteTo, and by Read
				var rest bytes.Buffer
				if _, err := io.Copy(&rest, src); (err != nil) != overwritten || !overwritten && rest.String() != content[7:] {
					t.Errorf("%+v, overwritten %t: %d bytes, %v", e, overwritten, rest.Len(), err)
				}
			}
			if !overwritten && r.Content(t, &o, 5, 5) != "56789" {
				t.Errorf("%+v: a range that is opened late has other content", e)
			}
		}
	}
}

func TestWalkOfReferencesSeesARewrittenManifest(t *testing.T) {
	r := NewClassRig(t)
	r.ManyParts(t, "k")
	r.Meta.OnGet(func(key []byte) {
		if key[0] == row.KindManifest {
			r.Meta.OnGet(nil)
			_, err := r.Widen(t)
			Want(t, err, nil)
		}
	})
	var seen []ashlar.Extent
	Want(t, store.NewReferences(r.Meta).Extents(r.Ctx, []ashlar.ShardID{0, 1, 2}, func(_ ashlar.BucketID, _ string, x []ashlar.Extent) error {
		seen = append(seen, x...)
		return nil
	}), nil)
	if !slices.Equal(seen, r.Head(t, "k", "").Extents) {
		t.Errorf("the walk saw %d extents", len(seen))
	}
}

func TestWritesChooseTheirClass(t *testing.T) {
	r := NewClassRig(t)
	for _, c := range []struct {
		asked, reported string
		table           uint8
	}{{"WARM", "WARM", 1}, {"STANDARD_IA", "STANDARD_IA", 0}, {"GLACIER", store.InstantArchive, 2}, {"", "", 0}} {
		put := store.PutRequest{Bucket: "b", Key: "put", Attributes: store.Attributes{StorageClass: c.asked}}
		_, err := r.PutObject(r.Ctx, &put, Body([]byte("x")))
		Want(t, err, nil)
		id := r.Upload(t, "parts", store.Upload{Attributes: put.Attributes})
		r.Part(t, "parts", id, 1, "x", nil)
		_, err = r.Complete(id, "parts", 1)
		Want(t, err, nil)
		r.Put(t, "b", "itself", "x")
		onto := &store.CopyRequest{Put: put, Classed: true}
		onto.Source.Bucket, onto.Source.Key, onto.Put.Key = "b", "itself", "itself"
		_, err = r.CopyObject(r.Ctx, onto)
		Want(t, err, nil)
		for _, key := range []string{"put", "parts", "itself"} {
			r.Placed(t, key, "", c.reported, c.table)
		}
		if done, err := r.Work(t, (*store.Rewriter).Outdated); err != nil || done.Versions > 0 {
			t.Errorf("%q: new objects needed a rewrite: %+v, %v", c.asked, done, err)
		}
	}
	r.Audit(t)
}

func TestTransitionsMoveVersions(t *testing.T) {
	r := NewClassRig(t)
	Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
	large := strings.Repeat("x", 128<<10)
	oldest := r.Put(t, "b", "k", large)
	r.Put(t, "b", "small", "x")
	r.Rule(t, lifecycle.Rule{Transitions: []lifecycle.Transition{
		{Class: "WARM", Days: 2}, {Class: "GLACIER", Days: 9}, {Class: "GLACIER", Noncurrent: true, Days: 1, Keep: 1},
	}})
	r.Tells(t, "b")
	f := r.Feed(t, "b", FeedReader)
	start, then := r.Position(t, f), r.LiveVersions(t, "b")
	pass := func(days float64) {
		t.Helper()
		r.Pass(t, days)
		_, err := r.Work(t, (*store.Rewriter).Transitions)
		Want(t, err, nil)
		r.Audit(t)
		r.AuditAgenda(t)
		if n := r.Census(t)[row.KindRewrite]; n > 0 {
			t.Fatalf("%d keys stay in the queue", n)
		}
	}
	pass(1)
	r.Placed(t, "k", "", "", 0)
	pass(1.5)
	r.Placed(t, "k", "", "WARM", 1)
	if o := r.Head(t, "k", ""); o.Version != oldest.Version || !o.Modified.Equal(oldest.Modified) || r.Census(t)[row.KindEvent] > 0 {
		t.Errorf("the version has changed, or an event was queued: %+v", o)
	}
	r.CheckFeed(t, "b", f, start, then)
	middle := r.Put(t, "b", "k", large)
	pass(1.5)
	r.Placed(t, "k", oldest.Version, "WARM", 1) // it is the newest noncurrent one
	r.Put(t, "b", "k", large)
	pass(0)
	r.Placed(t, "k", oldest.Version, store.InstantArchive, 2)
	pass(10)
	r.Placed(t, "k", "", store.InstantArchive, 2)
	r.Placed(t, "k", middle.Version, "", 0)
	r.Placed(t, "small", "", "", 0)
	r.EmptyTrash(t)
	if r.Read(t, "b", "k") != large {
		t.Error("other content")
	}
}

func TestFailedTransitionStaysQueued(t *testing.T) {
	r := NewClassRig(t)
	r.Rule(t, lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM"}}})
	r.Put(t, "b", "k", "x")
	r.Pass(t, 0)
	r.Map.Disks[0].State = topology.DiskFailed
	_, err := r.Work(t, (*store.Rewriter).Transitions)
	Want(t, err, rewrites.ErrDiskOffline)
	r.Placed(t, "k", "", "", 0)
	r.Map.Disks[0].State = topology.DiskUp
	_, err = r.Work(t, (*store.Rewriter).Transitions)
	Want(t, err, nil)
	r.Placed(t, "k", "", "WARM", 1)
	if st := r.Stats(); st.Transitioned != 1 || st.RewrittenBytes != 1 {
		t.Errorf("stats %+v", st)
	}
}
