package catalog_test

import (
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A copy that is written after a recovery can have the version that the sweep has read.
func TestTheAccessSweepDeletesNothingThatItReadBeforeARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1)
		db, key := s.Internals().DB, row.AccessKey(s.Bucket().ID[:])
		Want(t, db.Commit(s.Ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: key, Value: []byte("copy")}}}), nil)
		sweep := func(s *Scene) error {
			_, err := store.AccessSweeper(s.Jobs()).Round(s.Ctx)
			return err
		}
		s.RecoverAfter(1, sweep)
		s.Calls.Before, s.Calls.OnRow = nil, nil
		if copied, err := db.Get(s.Ctx, 0, key); err != nil || copied == nil {
			t.Errorf("the copy is gone: %v", err)
		}
		s.Do(sweep)
		if copied, err := db.Get(s.Ctx, 0, key); err != nil || copied != nil {
			t.Errorf("the next turn leaves %v: %v", copied, err)
		}
	})
}
