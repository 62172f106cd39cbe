package store

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

func setGate(mode writegate.Mode) step {
	return func(s *scene) error {
		g, err := s.catalog.Gates.Read(s.ctx, 0)
		want(s.t, err, nil)
		return s.db.Commit(s.ctx, 0, g.Replace(mode, g.Step+1))
	}
}

func TestChangesOfABucketInAPairOfSites(t *testing.T) {
	keep := func(s *scene) error { return s.PutSetting(s.ctx, "b", catalog.SettingKept, []byte("yes")) }
	for name, c := range map[string]struct {
		given  step
		writer writegate.Writer
		want   error
		logged bool
	}{
		"at the primary":                 {setGate(writegate.Open), writegate.Client, nil, true},
		"returned from the other site":   {setGate(writegate.Open), writegate.Returning, nil, false},
		"at the standby":                 {setGate(writegate.Closed), writegate.Client, writegate.ErrStandby, false},
		"of one that only a standby has": {then(keep, setGate(writegate.Closed)), writegate.Client, nil, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, c.given)
			want(t, s.catalog.ChangeAs(s.ctx, writegate.Pass{Writer: c.writer}, "b", func(*catalog.Bucket, *row.Bucket, *meta.Txn) error { return nil }), c.want)
			if entry, err := s.db.Get(s.ctx, 0, writegate.Subject{Row: row.BucketKey("b")}.LogKey()); err != nil || (entry != nil) != c.logged {
				t.Errorf("%s: the log has %v: %v", name, entry, err)
			}
		})
	}
}

func TestABucketIsDeletedWithAFullJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, uploadParts, moveAway)
		pt := s.bucket().Partition(0)
		s.calls.before = func(c call) error {
			if c.txn != nil && !meta.Removal(c.ctx) {
				return ashlar.E("test", "", ashlar.Full, nil)
			}
			return nil
		}
		s.do(deleteBucket)
		_, err := s.catalog.Lookup(s.ctx, "b")
		want(t, err, ErrNoSuchBucket)
		for _, r := range s.rows(t, pt.Shard) {
			if r.Key[0] == row.KindGuard {
				t.Errorf("the row %q is left", r.Key)
			}
		}
	})
}

// A slow gateway may take a step of a deletion long after that has ended.
func TestLateStepsOfADeletionAreStale(t *testing.T) {
	closeLate := func(s *scene) error {
		_, err := s.catalog.ClosePartition(s.ctx, s.bucket().Partition(0), catalog.GenerationFirst, false)
		return err
	}
	reopen := func(generation uint64) step {
		return func(s *scene) error { return s.catalog.ReopenPartition(s.ctx, s.bucket().Partition(0), generation) }
	}
	reopenLate, dropped := reopen(catalog.GenerationFirst), loseRows(row.KindOpen)
	for name, c := range map[string]struct {
		given, run step
		want       error
	}{
		"closing one that was dropped":        {dropped, closeLate, storeerr.ErrStale},
		"closing one that was reopened":       {reopenLate, closeLate, storeerr.ErrStale},
		"reopening one that was dropped":      {dropped, reopenLate, storeerr.ErrStale},
		"reopening one that was reopened":     {reopenLate, reopenLate, nil},
		"reopening one that was closed anew":  {then(reopenLate, nextGeneration, stallDeletion), reopenLate, storeerr.ErrStale},
		"reopening one of a later generation": {then(reopenLate, reopen(catalog.GenerationFirst+1)), reopenLate, storeerr.ErrStale},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := c.run(newScene(t, 1, c.given)); err != c.want {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func nextGeneration(s *scene) error {
	return s.catalog.SetState(s.ctx, s.bucket(), row.Bucket_ACTIVE, s.bucket().Row.Generation+1)
}

// A deletion begins and is taken back while the request is under way. The request must not notice.
func TestRivalsThatCloseAPartition(t *testing.T) {
	redistribute := func(s *scene) error { return s.quotas.Redistribute(s.ctx, s.bucket()) }
	rivalry{
		partitions: 2, given: then(setQuota(Quota{Objects: 9}), putBeside),
		operations: map[string]step{"enable": enableVersions, "distribute": redistribute, "begin": beginUpload, "delete": deleteBucket},
		rivals:     map[string]step{"stall": stallDeletion},
	}.sweep(t)
}

// Another sweep takes one of the parts. None may be left, or thrown away twice.
func TestRivalsOfASweep(t *testing.T) {
	dropPart := func(s *scene) error {
		pt := s.bucket().Partition(0)
		id, _ := row.ParseVersionID(s.uploadID)
		return s.catalog.SweepParts(s.ctx, pt, pt.Part(id, 1))
	}
	rivalry{
		given:      then(uploadParts, abortWithoutSweep),
		operations: map[string]step{"abort again": abortUpload}, rivals: map[string]step{"sweep one part": dropPart},
	}.sweep(t)
}

func TestIndexFollowsAChangeOfTheRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, replicate)
		if key, err := s.catalog.Index.Hint(s.ctx, "db"); err != nil || !bytes.Equal(key, row.BucketKey("b")) {
			t.Errorf("the source of the destination b is %q: %v", key, err)
		}
	})
}

// That another gateway has closed a partition first does not make it a full one.
func TestDeletionContinuesBehindAnotherGateway(t *testing.T) {
	begin := func(s *scene) error { return s.catalog.BeginDeletion(s.ctx, writegate.Pass{}, s.bucket(), false) }
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, begin)
		s.calls.before = func(c call) error {
			if c.txn == nil {
				return nil
			}
			s.calls.before = nil
			_, err := s.other().catalog.ClosePartition(s.ctx, s.bucket().Partition(0), catalog.GenerationFirst, false)
			return err
		}
		want(t, setTagging(s), ErrNoSuchBucket)
	})
}

// A request that finds the deletion of another one has no part in it, and the audit log must not say so.
func TestAContinuedDeletionIsNotTheChangeOfItsHelper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, stallDeletion)
		ctx, _ := audit.Begin(s.ctx, audit.Record{})
		s.calls.before = func(c call) error {
			if c.txn != nil && slices.ContainsFunc(c.txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindAudit }) {
				t.Errorf("%v writes the record", c)
			}
			return nil
		}
		want(t, s.PutSetting(ctx, "b", "tagging", []byte("tags")), ErrNoSuchBucket)
	})
}
