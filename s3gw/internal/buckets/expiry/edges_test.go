package expiry_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/rowconv"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Nothing tells the job when a hold is lifted or a copy is made. So it looks once a day.
func TestWhatMustStayIsLookedAtEachDay(t *testing.T) {
	for name, given := range map[string]Step{
		"a version under legal hold": Then(LockBucket, PutObject("older"), HoldVersion("older"), PutObject("current")),
		"a version that is not sent": Then(Replicate, PutObject("older"), PutObject("current")),
		"a marker that is not sent":  Then(Replicate, DeleteVersion("")),
	} {
		for day, wait := range map[time.Duration]time.Duration{0: 24 * time.Hour, Day: Day} {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1)
				s.Internals().Txns.Days.Day = day
				s.Do(EnableVersions, SetRule(lifecycle.Rule{NoncurrentDays: 1, LoneMarkers: true}), given, WaitDays(72), ExpireDue)
				if got := rowconv.FromNS(s.Current().GetDueNs()).Sub(s.Clock.Now()).Round(time.Second); got != wait || s.Stats().Expired > 0 {
					t.Errorf("%s: the next look is in %v, want %v: %+v", name, got, wait, s.Stats())
				}
			})
		}
	}
}

// The current version says where the null version lies, whichever versions come and go.
func TestNullVersionIsFoundWhileItExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("null"), EnableVersions, PutObject("a"), WaitDays(3), PutObject("b"), PutObject("c"),
			DeleteVersion("c"), HeadVersion("null"))
		expired, deleted, uncovered := s.Fork(), s.Fork(), s.Fork()
		expired.Do(SetRule(lifecycle.Rule{NoncurrentDays: 2}), ExpireDue)
		deleted.Do(DeleteVersion("null"))
		uncovered.Do(DeleteVersion("a"), DeleteVersion("b"))
		for name, f := range map[string]*Scene{"expired": expired, "deleted": deleted, "uncovered": uncovered} {
			if at := f.Current().NullAt; at != nil {
				t.Errorf("%s: the null version is still expected at %x", name, at)
			}
		}
		s.Do(SetRule(lifecycle.Rule{NoncurrentKeep: 2}), PutObject("d"), DeleteVersion("a"), ExpireDue, HeadVersion("null"))
	})
}

func TestEntriesWithoutASubjectLeaveTheAgenda(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, SetRule(lifecycle.Rule{Days: 9, AbortDays: 9}), ExpireDue, PutObject("x"), BeginUpload)
		left := s.Bucket().Partition(0)
		s.Do(MoveAway)
		pt, before := s.Bucket().Partition(0), s.Settled()
		open, _ := row.ParseVersionID(s.UploadID)
		value, err := row.Encode(&row.Agenda{Format: row.Format})
		Want(t, err, nil)
		Want(t, s.Internals().DB.Commit(s.Ctx, left.Shard, &meta.Txn{Puts: []meta.Put{{Key: left.Agenda(1, row.AgendaKey, "k"), Value: value}}}), nil)
		Want(t, s.Internals().DB.Commit(s.Ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{
			{Key: pt.Agenda(1, row.AgendaKey, "k"), Value: value}, {Key: pt.Agenda(1, row.AgendaKey, "gone"), Value: value},
			{Key: pt.Agenda(1, row.AgendaUpload, row.UploadSubject("k", open)), Value: value},
			{Key: pt.Agenda(1, row.AgendaUpload, row.UploadSubject("k", row.VersionID{1})), Value: value},
			{Key: pt.Agenda(1, row.AgendaUpload, "no id"), Value: value},
		}}), nil)
		s.Do(ExpireDue)
		if s.Settled() != before {
			t.Errorf("the rows are:\n%s\nwant:\n%s", s.Settled(), before)
		}
	})
}

func TestObjectWithoutAttributesChangesItsClass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, SetRule(lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM"}}}),
			PutManifest("x"), ExpireDue, RunTasks(true))
		if o := s.Head(t, "k", ""); o.StorageClass != "WARM" || o.Extents[0].Table != 1 {
			t.Errorf("the class is %q, and the first extent %+v", o.StorageClass, o.Extents[0])
		}
	})
}

func TestOlderVersionIsPlannedForALaterTransition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, PutObject("older"), PutObject("current"),
			SetRule(lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Noncurrent: true, Days: 1}}}),
			ExpireDue, WaitDays(2), ExpireDue, RunTasks(true))
		s.Placed(t, "k", s.VersionOf["older"], "WARM", 1)
	})
}

// A file from a backup has an old modification time, but has made its predecessor noncurrent only now.
func TestAVersionBelowAnOldImportGetsItsDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, SetRule(lifecycle.Rule{NoncurrentDays: 5}))
		for _, content := range []string{"earlier", "restored"} {
			r := &store.Replica{ID: row.NewVersionID(s.Clock.Now()), Modified: s.Clock.Now().AddDate(-1, 0, 0), Imported: true}
			s.Do(PutWith(store.PutRequest{Conditions: store.Conditions{Replica: r}}, content), WaitDays(1), ExpireDue)
		}
		if s.Stats().Expired != 0 {
			t.Error("it has expired after a day")
		}
		s.Do(WaitDays(6), ExpireDue)
		if s.Stats().Expired != 1 {
			t.Errorf("after a week: %+v", s.Stats())
		}
	})
}
