package catalog_test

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
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestChangesOfABucketInAPairOfSites(t *testing.T) {
	keep := func(s *Scene) error { return s.PutSetting(s.Ctx, "b", catalog.SettingKept, []byte("yes")) }
	for name, c := range map[string]struct {
		given  Step
		writer writegate.Writer
		want   error
		logged bool
	}{
		"at the primary":                 {SetGate(writegate.Open), writegate.Client, nil, true},
		"returned from the other site":   {SetGate(writegate.Open), writegate.Returning, nil, false},
		"at the standby":                 {SetGate(writegate.Closed), writegate.Client, writegate.ErrStandby, false},
		"of one that only a standby has": {Then(keep, SetGate(writegate.Closed)), writegate.Client, nil, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, c.given)
			Want(t, s.Internals().Catalog.ChangeAs(s.Ctx, writegate.Pass{Writer: c.writer}, "b", func(*catalog.Bucket, *row.Bucket, *meta.Txn) error { return nil }), c.want)
			if entry, err := s.Internals().DB.Get(s.Ctx, 0, writegate.Subject{Row: row.BucketKey("b")}.LogKey()); err != nil || (entry != nil) != c.logged {
				t.Errorf("%s: the log has %v: %v", name, entry, err)
			}
		})
	}
}

func TestABucketIsDeletedWithAFullJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, UploadParts, MoveAway)
		pt := s.Bucket().Partition(0)
		s.Calls.Before = func(c Call) error {
			if c.Txn != nil && !meta.OptionsOf(c.Ctx).Removal {
				return ashlar.E("test", "", ashlar.Full, nil)
			}
			return nil
		}
		s.Do(DeleteBucket)
		_, err := s.Internals().Catalog.Lookup(s.Ctx, "b")
		Want(t, err, store.ErrNoSuchBucket)
		for _, r := range s.Rows(t, pt.Shard) {
			if r.Key[0] == row.KindGuard {
				t.Errorf("the row %q is left", r.Key)
			}
		}
	})
}

// A slow gateway may take a step of a deletion long after that has ended.
func TestLateStepsOfADeletionAreStale(t *testing.T) {
	closeLate := func(s *Scene) error {
		_, err := s.Internals().Catalog.ClosePartition(s.Ctx, s.Bucket().Partition(0), catalog.GenerationFirst, false)
		return err
	}
	reopen := func(generation uint64) Step {
		return func(s *Scene) error {
			return s.Internals().Catalog.ReopenPartition(s.Ctx, s.Bucket().Partition(0), generation)
		}
	}
	reopenLate, dropped := reopen(catalog.GenerationFirst), LoseRows(row.KindOpen)
	for name, c := range map[string]struct {
		given, run Step
		want       error
	}{
		"closing one that was dropped":        {dropped, closeLate, storeerr.ErrStale},
		"closing one that was reopened":       {reopenLate, closeLate, storeerr.ErrStale},
		"reopening one that was dropped":      {dropped, reopenLate, storeerr.ErrStale},
		"reopening one that was reopened":     {reopenLate, reopenLate, nil},
		"reopening one that was closed anew":  {Then(reopenLate, nextGeneration, StallDeletion), reopenLate, storeerr.ErrStale},
		"reopening one of a later generation": {Then(reopenLate, reopen(catalog.GenerationFirst+1)), reopenLate, storeerr.ErrStale},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := c.run(NewScene(t, 1, c.given)); err != c.want {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func nextGeneration(s *Scene) error {
	return s.Internals().Catalog.SetState(s.Ctx, s.Bucket(), row.Bucket_ACTIVE, s.Bucket().Row.Generation+1)
}

// A deletion begins and is taken back while the request is under way. The request must not notice.
func TestRivalsThatCloseAPartition(t *testing.T) {
	redistribute := func(s *Scene) error { return s.Internals().Quotas.Redistribute(s.Ctx, s.Bucket()) }
	Rivalry{
		Partitions: 2, Given: Then(SetQuota(store.Quota{Objects: 9}), PutBeside),
		Operations: map[string]Step{"enable": EnableVersions, "distribute": redistribute, "begin": BeginUpload, "delete": DeleteBucket},
		Rivals:     map[string]Step{"stall": StallDeletion},
	}.Sweep(t)
}

// Another sweep takes one of the parts. None may be left, or thrown away twice.
func TestRivalsOfASweep(t *testing.T) {
	dropPart := func(s *Scene) error {
		pt := s.Bucket().Partition(0)
		id, _ := row.ParseVersionID(s.UploadID)
		return s.Internals().Catalog.SweepParts(s.Ctx, pt, pt.Part(id, 1))
	}
	Rivalry{
		Given:      Then(UploadParts, AbortWithoutSweep),
		Operations: map[string]Step{"abort again": AbortUpload}, Rivals: map[string]Step{"sweep one part": dropPart},
	}.Sweep(t)
}

func TestIndexFollowsAChangeOfTheRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, Replicate)
		if key, err := s.Internals().Catalog.Index.Hint(s.Ctx, "db"); err != nil || !bytes.Equal(key, row.BucketKey("b")) {
			t.Errorf("the source of the destination b is %q: %v", key, err)
		}
	})
}

// That another gateway has closed a partition first does not make it a full one.
func TestDeletionContinuesBehindAnotherGateway(t *testing.T) {
	begin := func(s *Scene) error {
		return s.Internals().Catalog.BeginDeletion(s.Ctx, writegate.Pass{}, s.Bucket(), false)
	}
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, begin)
		s.Calls.Before = func(c Call) error {
			if c.Txn == nil {
				return nil
			}
			s.Calls.Before = nil
			_, err := s.Other().Internals().Catalog.ClosePartition(s.Ctx, s.Bucket().Partition(0), catalog.GenerationFirst, false)
			return err
		}
		Want(t, SetTagging(s), store.ErrNoSuchBucket)
	})
}

// A request that finds the deletion of another one has no part in it, and the audit log must not say so.
func TestAContinuedDeletionIsNotTheChangeOfItsHelper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, StallDeletion)
		view := s.With(store.CallOptions{Audit: audit.NewChange(audit.Record{})})
		s.Calls.Before = func(c Call) error {
			if c.Txn != nil && slices.ContainsFunc(c.Txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindAudit }) {
				t.Errorf("%v writes the record", c)
			}
			return nil
		}
		Want(t, view.PutSetting(s.Ctx, "b", "tagging", []byte("tags")), store.ErrNoSuchBucket)
	})
}
