package store_test

import (
	"testing"
	"testing/synctest"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store/row"
)

// A recovery gives rows new versions. So a commit that depends on the version of a row must have the
// generation in which the row was read. The metadata is recovered after each call in turn.
func TestNoRequestReliesOnARowFromBeforeARecovery(t *testing.T) {
	settle := func(s *Scene) error { return s.Internals().Catalog.Settle(s.Ctx, "b") }
	sweep := func(s *Scene) error {
		pt := s.Bucket().Partition(0)
		return s.Internals().Catalog.SweepParts(s.Ctx, pt, pt.Header(row.KindPart))
	}
	for name, c := range map[string]struct{ given, run Step }{
		"put":             {PutObject("old"), PutObject("new")},
		"delete":          {ThreeVersions, DeleteVersion("older")},
		"tag":             {ThreeVersions, TagVersion("older")},
		"part":            {UploadParts, UploadPart(1, "new")},
		"complete":        {UploadParts, CompleteUpload},
		"abort":           {UploadParts, AbortUpload},
		"sweep":           {Then(UploadParts, AbortWithoutSweep), sweep},
		"change a bucket": {Then(), EnableVersions},
		"delete a bucket": {UploadParts, DeleteBucket},
		"settle":          {StallDeletion, settle},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				given, n := NewScene(t, 1, c.given), 1
				for given.Fork().RecoverAfter(n, c.run) {
					n++
				}
			})
		})
	}
}
