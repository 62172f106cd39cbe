package store

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// current returns the row of the current version of "k".
func (s *scene) current() *row.Object {
	s.t.Helper()
	cur, err := s.txns.ReadCurrent(s.ctx, s.bucket().PartitionOf("k"), "k")
	want(s.t, err, nil)
	return cur.Row
}

// Nothing tells the job when a hold is lifted or a copy is made. So it looks once a day.
func TestWhatMustStayIsLookedAtEachDay(t *testing.T) {
	for name, given := range map[string]step{
		"a version under legal hold": then(lockBucket, putObject("older"), holdVersion("older"), putObject("current")),
		"a version that is not sent": then(replicate, putObject("older"), putObject("current")),
		"a marker that is not sent":  then(replicate, deleteVersion("")),
	} {
		for day, wait := range map[time.Duration]time.Duration{0: 24 * time.Hour, testDay: testDay} {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1)
				s.txns.Days.Day = day
				s.do(enableVersions, setRule(lifecycle.Rule{NoncurrentDays: 1, LoneMarkers: true}), given, waitDays(72), expireDue)
				if got := rowconv.FromNS(s.current().GetDueNs()).Sub(s.clock.Now()).Round(time.Second); got != wait || s.Stats().Expired > 0 {
					t.Errorf("%s: the next look is in %v, want %v: %+v", name, got, wait, s.Stats())
				}
			})
		}
	}
}

// The current version says where the null version lies, whichever versions come and go.
func TestNullVersionIsFoundWhileItExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("null"), enableVersions, putObject("a"), waitDays(3), putObject("b"), putObject("c"),
			deleteVersion("c"), headVersion("null"))
		expired, deleted, uncovered := s.fork(), s.fork(), s.fork()
		expired.do(setRule(lifecycle.Rule{NoncurrentDays: 2}), expireDue)
		deleted.do(deleteVersion("null"))
		uncovered.do(deleteVersion("a"), deleteVersion("b"))
		for name, f := range map[string]*scene{"expired": expired, "deleted": deleted, "uncovered": uncovered} {
			if at := f.current().NullAt; at != nil {
				t.Errorf("%s: the null version is still expected at %x", name, at)
			}
		}
		s.do(setRule(lifecycle.Rule{NoncurrentKeep: 2}), putObject("d"), deleteVersion("a"), expireDue, headVersion("null"))
	})
}

func TestEntriesWithoutASubjectLeaveTheAgenda(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, setRule(lifecycle.Rule{Days: 9, AbortDays: 9}), expireDue, putObject("x"), beginUpload)
		left := s.bucket().Partition(0)
		s.do(moveAway)
		pt, before := s.bucket().Partition(0), s.settled()
		open, _ := row.ParseVersionID(s.uploadID)
		value, err := row.Encode(&row.Agenda{Format: row.Format})
		want(t, err, nil)
		want(t, s.db.Commit(s.ctx, left.Shard, &meta.Txn{Puts: []meta.Put{{Key: left.Agenda(1, row.AgendaKey, "k"), Value: value}}}), nil)
		want(t, s.db.Commit(s.ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{
			{Key: pt.Agenda(1, row.AgendaKey, "k"), Value: value}, {Key: pt.Agenda(1, row.AgendaKey, "gone"), Value: value},
			{Key: pt.Agenda(1, row.AgendaUpload, row.UploadSubject("k", open)), Value: value},
			{Key: pt.Agenda(1, row.AgendaUpload, row.UploadSubject("k", row.VersionID{1})), Value: value},
			{Key: pt.Agenda(1, row.AgendaUpload, "no id"), Value: value},
		}}), nil)
		if s.do(expireDue); s.settled() != before {
			t.Errorf("the rows are:\n%s\nwant:\n%s", s.settled(), before)
		}
	})
}

func TestObjectWithoutAttributesChangesItsClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, setRule(lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM"}}}),
			putManifest("x"), expireDue, runTasks(true))
		if o := s.head(t, "k", ""); o.StorageClass != "WARM" || o.Extents[0].Table != 1 {
			t.Errorf("the class is %q, and the first extent %+v", o.StorageClass, o.Extents[0])
		}
	})
}

func TestOlderVersionIsPlannedForALaterTransition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, putObject("older"), putObject("current"),
			setRule(lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Noncurrent: true, Days: 1}}}),
			expireDue, waitDays(2), expireDue, runTasks(true))
		s.placed(t, "k", s.versionOf["older"], "WARM", 1)
	})
}
