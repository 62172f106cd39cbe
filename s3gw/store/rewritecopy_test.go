package store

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
)

func TestGoodCopiesDoNotHideABadOne(t *testing.T) {
	r := newClassRig(t)
	r.manyParts(t, "k")
	before := r.head(t, "k", "").Extents
	r.written = func(x *memExtent) { x.data[0]++ }
	_, err := r.widen(t)
	if want(t, err, rewrites.ErrReadBack); !slices.Equal(r.head(t, "k", "").Extents, before) {
		t.Error("the row was switched")
	}
}

// A reader pairs a manifest with the row that it has read, so no manifest may change.
func TestRewriteMakesANewManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putManifest("x"))
		before := s.current().Manifest
		if s.do(widenCode, runTasks(false)); bytes.Equal(s.current().Manifest, before) {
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
	for _, e := range []*Encryption{nil, {Mode: SSES3}} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1)
			log := &tagLog{Stripes: s.calls.Stripes}
			s.calls.Stripes = log
			s.do(putWith(PutRequest{Encryption: e}, "x"), widenCode, runTasks(false))
			if len(log.lengths) != 2 || log.lengths[0] != log.lengths[1] || (log.lengths[0] > 0) != (e != nil) {
				t.Errorf("with the encryption %v, the tags have %v bytes", e, log.lengths)
			}
		})
	}
}
