package store

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

func TestReadsThatAreNotNeededAreNotMade(t *testing.T) {
	versionExtents := func(s *scene) error {
		_, err := s.refs.VersionExtents(s.ctx, s.bucket().ID, "k")
		return err
	}
	lastParts := func(s *scene) error {
		_, _, _, err := s.ListParts(s.ctx, "b", "k", s.uploadID, PartsMax, 9)
		return err
	}
	uploads := string([]byte{row.KindUpload, row.KindPart, row.KindDone})
	for name, c := range map[string]struct {
		given, run step
		unread     string // kinds of rows
	}{
		"a put to a new key":          {then(), putObject("x"), string(rune(row.KindObject))},
		"references to a plain write": {putObject("x"), askRefers("x"), uploads},
		"parts after the last number": {uploadParts, lastParts, string(rune(row.KindPart))},
		"the extents of versions":     {putObject("x"), versionExtents, uploads},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, c.given)
			s.calls.before = func(at call) error {
				if at.txn == nil && at.key != nil && strings.IndexByte(c.unread, at.key[0]) >= 0 {
					t.Errorf("%s: %v", name, at)
				}
				return nil
			}
			s.do(c.run)
		})
	}
}

// A marker is alone only after the transaction that deletes its last version. The visit continues.
func TestOneVisitDoesAllThatIsDueForAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, setRule(lifecycle.Rule{NoncurrentDays: 1, LoneMarkers: true}), expireDue,
			putObject("old"), deleteVersion(""), waitDays(2), expireDue)
		if s.holds(t, ""); s.Stats().Visits != 1 {
			t.Errorf("%+v", s.Stats())
		}
	})
}

// A rewrite yields to the requests of clients on the disks, and gives its admission back.
func TestRewriteIsBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, admitted := newScene(t, 1, putObject("x"), widenCode), 0
		s.calls.before = func(c call) error {
			if c.key == nil && (ashlar.IOClassOf(c.ctx) != ashlar.IORepair || admitted != 1) {
				t.Errorf("%v has the class %v, and %d admissions", c, ashlar.IOClassOf(c.ctx), admitted)
			}
			return nil
		}
		page, err := s.Rewriter().Outdated(s.ctx, 0, nil, 0)
		want(t, err, nil)
		_, err = page.List[0].Run(s.ctx, func(context.Context, topology.Class, []ashlar.Extent) (func(), error) { return nil, errInjected })
		want(t, err, errInjected)
		done, err := page.List[0].Run(s.ctx, func(context.Context, topology.Class, []ashlar.Extent) (func(), error) {
			admitted++
			return func() { admitted-- }, nil
		})
		if err != nil || done != (Rewritten{Versions: 1, Bytes: 1}) || admitted != 0 {
			t.Errorf("rewrote %+v, and keeps %d admissions: %v", done, admitted, err)
		}
	})
}
