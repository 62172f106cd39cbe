package store_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The last byte of its id selects an upload that looks for old memories. It must not hide a failed sweep.
func TestFewUploadsThatEndLookForOldMemories(t *testing.T) {
	for _, sweepFails := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, looks := NewScene(t, 1), 0
			s.Calls.Before = func(c Call) error {
				if c.Key[0] == row.KindDone {
					looks++
				} else if sweepFails {
					return ErrInjected
				}
				return nil
			}
			for n := range byte(2 * store.TidyEvery) {
				var id store.VersionID
				id[len(id)-1] = n
				s.Log.Reset()
				s.AfterUpload(s.Ctx, s.Bucket(), "k", id)
				if FaultText.MatchString(s.Log.String()) != sweepFails {
					t.Errorf("upload %d, whose sweep fails %t, logs %q", n, sweepFails, s.Log)
				}
			}
			if !sweepFails && looks != 2 {
				t.Errorf("%d of %d uploads look", looks, 2*store.TidyEvery)
			}
		})
	}
}

func TestACompletionIsRepeatedFromAMemoryWithoutAVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, id := NewScene(t, 1), row.VersionID{1}
		memory, err := row.Encode(&row.Done{Format: row.Format, Key: []byte("k"), Object: &row.Object{Bytes: 4}})
		Want(t, errors.Join(err, s.Internals().DB.Commit(s.Ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: s.Bucket().Partition(0).Done(id), Value: memory}}})), nil)
		if o, err := s.CompleteUpload(s.Ctx, "b", "k", id.String(), []store.CompletePart{{Number: 1}}, nil, store.Conditions{}); err != nil || o.Bytes != 4 || o.Version != "" {
			t.Errorf("%d bytes in the version %q: %v", o.Bytes, o.Version, err)
		}
	})
}
