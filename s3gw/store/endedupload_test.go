package store

import (
	"errors"
	"testing"
	"testing/synctest"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// The last byte of its id selects an upload that looks for old memories. It must not hide a failed sweep.
func TestFewUploadsThatEndLookForOldMemories(t *testing.T) {
	for _, sweepFails := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, looks := newScene(t, 1), 0
			s.calls.before = func(c call) error {
				if c.key[0] == row.KindDone {
					looks++
				} else if sweepFails {
					return errInjected
				}
				return nil
			}
			for n := range byte(2 * tidyEvery) {
				up := &openUpload{Upload: Upload{Key: "k"}}
				up.id[len(up.id)-1] = n
				s.log.Reset()
				if s.afterUpload(s.ctx, s.bucket(), up); faultText.MatchString(s.log.String()) != sweepFails {
					t.Errorf("upload %d, whose sweep fails %t, logs %q", n, sweepFails, s.log)
				}
			}
			if !sweepFails && looks != 2 {
				t.Errorf("%d of %d uploads look", looks, 2*tidyEvery)
			}
		})
	}
}

func TestACompletionIsRepeatedFromAMemoryWithoutAVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, id := newScene(t, 1), row.VersionID{1}
		memory, err := row.Encode(&row.Done{Format: row.Format, Key: []byte("k"), Object: &row.Object{Bytes: 4}})
		want(t, errors.Join(err, s.db.Commit(s.ctx, 0, &meta.Txn{Puts: []meta.Put{{Key: s.bucket().Partition(0).Done(id), Value: memory}}})), nil)
		if o, err := s.CompleteUpload(s.ctx, "b", "k", id.String(), []CompletePart{{Number: 1}}, nil, Conditions{}); err != nil || o.Bytes != 4 || o.Version != "" {
			t.Errorf("%d bytes in the version %q: %v", o.Bytes, o.Version, err)
		}
	})
}
