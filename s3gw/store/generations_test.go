package store

import (
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// A recovery gives rows new versions. So a commit that depends on the version of a row must have the
// generation in which the row was read. The metadata is recovered after each call in turn.
func TestNoRequestReliesOnARowFromBeforeARecovery(t *testing.T) {
	settle := func(s *scene) error { return s.catalog.Settle(s.ctx, "b") }
	sweep := func(s *scene) error {
		pt := s.bucket().Partition(0)
		return s.catalog.SweepParts(s.ctx, pt, pt.Header(row.KindPart))
	}
	for name, c := range map[string]struct{ given, run step }{
		"put":             {putObject("old"), putObject("new")},
		"delete":          {threeVersions, deleteVersion("older")},
		"tag":             {threeVersions, tagVersion("older")},
		"part":            {uploadParts, uploadPart(1, "new")},
		"complete":        {uploadParts, completeUpload},
		"abort":           {uploadParts, abortUpload},
		"sweep":           {then(uploadParts, abortWithoutSweep), sweep},
		"change a bucket": {then(), enableVersions},
		"delete a bucket": {uploadParts, deleteBucket},
		"settle":          {stallDeletion, settle},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				given, n := newScene(t, 1, c.given), 1
				for given.fork().recoverAfter(n, c.run) {
					n++
				}
			})
		})
	}
}

// recoverAfter reports whether the request makes as many as n calls.
func (s *scene) recoverAfter(n int, run step) bool {
	calls, old := 0, map[string]bool{}
	s.calls.onRow = func(r *meta.Row) { old[string(r.Key)] = calls <= n }
	s.calls.before = func(at call) error {
		if at.key == nil { // stripes may be discarded in the background
			return nil
		}
		if calls++; calls == n {
			s.m.Generation++
		}
		if generation, bound := meta.GenerationOf(at.ctx); at.txn == nil || calls <= n || bound && generation < s.m.Generation {
			return nil
		}
		for _, cond := range at.txn.Conds {
			if cond.Kind == meta.CondVersion && old[string(cond.Key)] {
				s.t.Errorf("after call %d, %v would be accepted, and depends on the old row %q", n, at, cond.Key)
			}
		}
		return nil
	}
	if err := run(s); err != nil && (calls < n || !ashlar.Is(err, ashlar.Unavailable)) {
		s.t.Errorf("with a recovery after call %d of %d: %v", n, calls, err)
	}
	s.background.Wait()
	return calls >= n
}
