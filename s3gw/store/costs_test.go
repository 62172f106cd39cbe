package store_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/placement/topology"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestReadsThatAreNotNeededAreNotMade(t *testing.T) {
	versionExtents := func(s *Scene) error {
		_, err := s.Refs.VersionExtents(s.Ctx, s.Bucket().ID, "k")
		return err
	}
	lastParts := func(s *Scene) error {
		_, _, _, err := s.ListParts(s.Ctx, "b", "k", s.UploadID, store.PartsMax, 9)
		return err
	}
	uploads := string([]byte{row.KindUpload, row.KindPart, row.KindDone})
	for name, c := range map[string]struct {
		given, run Step
		unread     string // kinds of rows
	}{
		"a put to a new key":          {Then(), PutObject("x"), string(rune(row.KindObject))},
		"references to a plain write": {PutObject("x"), AskRefers("x"), uploads},
		"parts after the last number": {UploadParts, lastParts, string(rune(row.KindPart))},
		"the extents of versions":     {PutObject("x"), versionExtents, uploads},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, c.given)
			s.Calls.Before = func(at Call) error {
				if at.Txn == nil && at.Key != nil && strings.IndexByte(c.unread, at.Key[0]) >= 0 {
					t.Errorf("%s: %v", name, at)
				}
				return nil
			}
			s.Do(c.run)
		})
	}
}

// A marker is alone only after the transaction that deletes its last version. The visit continues.
func TestOneVisitDoesAllThatIsDueForAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, SetRule(lifecycle.Rule{NoncurrentDays: 1, LoneMarkers: true}), ExpireDue,
			PutObject("old"), DeleteVersion(""), WaitDays(2), ExpireDue)
		s.Holds(t, "")
		if s.Stats().Visits != 1 {
			t.Errorf("%+v", s.Stats())
		}
	})
}

// A rewrite yields to the requests of clients on the disks, and gives its admission back.
func TestRewriteIsBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, admitted := NewScene(t, 1, PutObject("x"), WidenCode), 0
		s.Calls.Before = func(c Call) error {
			if c.Key == nil && (ashlar.IOClassOf(c.Ctx) != ashlar.IORepair || admitted != 1) {
				t.Errorf("%v has the class %v, and %d admissions", c, ashlar.IOClassOf(c.Ctx), admitted)
			}
			return nil
		}
		page, err := s.Rewriter().Outdated(s.Ctx, 0, nil, 0)
		Want(t, err, nil)
		_, err = page.List[0].Run(s.Ctx, func(context.Context, topology.Class, []ashlar.Extent) (func(), error) { return nil, ErrInjected })
		Want(t, err, ErrInjected)
		done, err := page.List[0].Run(s.Ctx, func(context.Context, topology.Class, []ashlar.Extent) (func(), error) {
			admitted++
			return func() { admitted-- }, nil
		})
		if err != nil || done != (store.Rewritten{Versions: 1, Bytes: 1}) || admitted != 0 {
			t.Errorf("rewrote %+v, and keeps %d admissions: %v", done, admitted, err)
		}
	})
}
