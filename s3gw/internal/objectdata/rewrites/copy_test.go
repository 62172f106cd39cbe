package rewrites_test

import (
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/objectdata/rewrites"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
)

func TestGoodCopiesDoNotHideABadOne(t *testing.T) {
	r := NewClassRig(t)
	r.ManyParts(t, "k")
	before := r.Head(t, "k", "").Extents
	r.Written = func(x *faketest.Extent) { x.Data[0]++ }
	_, err := r.Widen(t)
	Want(t, err, rewrites.ErrReadBack)
	if !slices.Equal(r.Head(t, "k", "").Extents, before) {
		t.Error("the row was switched")
	}
}

// A reader pairs a manifest with the row that it has read, so no manifest may change.
func TestRewriteMakesANewManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutManifest("x"))
		before := s.Current().Manifest
		s.Do(WidenCode, RunTasks(false))
		if bytes.Equal(s.Current().Manifest, before) {
			t.Error("the manifest has its old id")
		}
	})
}

// tagLog notes the length of the tags that each write announces.
type tagLog struct {
	wire.Stripes
	lengths []uint8
}

func (l *tagLog) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	l.lengths = append(l.lengths, req.TagBytes)
	return l.Stripes.WriteStripes(ctx, req, body)
}

func TestACopyAnnouncesTheTagsOfItsOriginal(t *testing.T) {
	for _, e := range []*store.Encryption{nil, {Mode: store.SSES3}} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1)
			log := &tagLog{Stripes: s.Calls.Stripes}
			s.Calls.Stripes = log
			s.Do(PutWith(store.PutRequest{Encryption: e}, "x"), WidenCode, RunTasks(false))
			if len(log.lengths) != 2 || log.lengths[0] != log.lengths[1] || (log.lengths[0] > 0) != (e != nil) {
				t.Errorf("with the encryption %v, the tags have %v bytes", e, log.lengths)
			}
		})
	}
}
