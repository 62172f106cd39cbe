package store_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestRivalsOfObjectRequests(t *testing.T) {
	Rivalry{
		Given: Then(PutObject("null"), EnableVersions, PutManifest("older"), PutManifest("current"), SuspendVersions),
		Operations: map[string]Step{
			"put": PutObject("new"), "head": HeadVersion(""), "head older": HeadVersion("older"),
			"delete current": DeleteVersion("current"), "delete older": DeleteVersion("older"), "tag older": TagVersion("older"),
		},
		Rivals: map[string]Step{
			"put": PutObject("rival"), "enable": EnableVersions, "move": MoveAway,
			"delete current": DeleteVersion("current"), "delete older": DeleteVersion("older"), "delete null": DeleteVersion("null"),
		},
	}.Sweep(t)
}

// These change an older version alone, so the current one cannot tell of them.
func TestRivalsOfOlderVersions(t *testing.T) {
	requests := map[string]Step{"delete": DeleteVersion("older"), "tag": TagVersion("older"), "hold": HoldVersion("older")}
	Rivalry{Given: Then(EnableVersions, PutObject("older"), PutObject("current"), LockBucket), Operations: requests, Rivals: requests}.Sweep(t)
}

func TestRivalsOfUploads(t *testing.T) {
	Rivalry{
		Given:      UploadParts,
		Operations: map[string]Step{"begin": BeginUpload, "part": UploadPart(2, "new"), "complete": CompleteUpload, "abort": AbortUpload},
		Rivals: map[string]Step{
			"part": UploadPart(2, "rival"), "complete": CompleteUpload, "abort": AbortUpload, "move": MoveAway,
			"rule": SetRule(lifecycle.Rule{AbortDays: 1}), "quota": SetQuota(store.Quota{Bytes: 12}),
		},
	}.Sweep(t)
}

func TestRivalsOfBucketChanges(t *testing.T) {
	Rivalry{
		Partitions: 2, Given: EnableVersions,
		Operations: map[string]Step{
			"put": PutObject("new"), "suspend": SuspendVersions, "quota": SetQuota(store.Quota{Objects: 9}), "delete": DeleteBucket,
		},
		Rivals: map[string]Step{"put": PutObject("rival"), "setting": SetTagging, "move": MoveAway, "delete": DeleteBucket},
	}.Sweep(t)
}

func TestRivalsOfAStalledDeletion(t *testing.T) {
	Rivalry{
		Partitions: 2, Given: Then(PutBeside, StallDeletion),
		Operations: map[string]Step{"put": PutObject("new"), "setting": SetTagging, "delete": DeleteBucket, "repair": RepairBuckets},
		Rivals:     map[string]Step{"put": PutObject("rival"), "delete": DeleteBucket},
	}.Sweep(t)
}

func TestRivalsOfLifecycleRules(t *testing.T) {
	for name, c := range map[string]Rivalry{
		"versions": {
			Given:  Then(SetRule(lifecycle.Rule{NoncurrentDays: 1}), ExpireDue, EnableVersions, PutManifest("older"), PutObject("current"), WaitDays(2)),
			Rivals: map[string]Step{"expire": ExpireDue, "delete older": DeleteVersion("older"), "delete current": DeleteVersion("current")},
		},
		"an upload that is due": {
			Given:  Then(SetRule(lifecycle.Rule{AbortDays: 1}), ExpireDue, UploadParts, WaitDays(2)),
			Rivals: map[string]Step{"expire": ExpireDue, "complete": CompleteUpload, "abort": AbortUpload},
		},
		"a new rule": {
			Given:  Then(UploadParts, SetRule(lifecycle.Rule{AbortDays: 1})),
			Rivals: map[string]Step{"expire": ExpireDue, "abort": AbortUpload},
		},
	} {
		c.Operations = map[string]Step{"expire": ExpireDue}
		t.Run(name, c.Sweep)
	}
}

func TestRivalsOfAMove(t *testing.T) {
	Rivalry{
		Given:      Then(PutObject("old"), UploadParts),
		Operations: map[string]Step{"move": MoveAway},
		Rivals:     map[string]Step{"complete": CompleteUpload, "quota": SetQuota(store.Quota{Objects: 9}), "enable": EnableVersions},
	}.Sweep(t)
}

// A write that is referred to before and after the rival must never look like an orphan.
func TestRivalsOfReferences(t *testing.T) {
	Rivalry{
		Given:      Then(EnableVersions, PutManifest("older"), PutObject("current"), BeginUpload, UploadPart(1, "part")),
		Operations: map[string]Step{"part": AskRefers("part"), "current": AskRefers("current"), "walk": WalkExtents},
		Rivals:     map[string]Step{"complete": CompleteUpload, "move": MoveAway, "delete older": DeleteVersion("older")},
		MayYield:   true,
	}.Sweep(t)
}

// Others write each row that a commit depends on, just before it. The request pauses between its
// attempts, ends at its deadline, and changes nothing.
func TestEndlessContentionEndsARequest(t *testing.T) {
	redistribute := func(s *Scene) error { return s.Internals().Quotas.Redistribute(s.Ctx, s.Bucket()) }
	for name, c := range map[string]struct {
		given, run Step
		kind       ashlar.Kind
	}{
		"put":           {PutObject("old"), PutObject("new"), ashlar.Busy},
		"part":          {UploadParts, UploadPart(1, "new"), ashlar.Busy},
		"complete":      {UploadParts, CompleteUpload, ashlar.Busy},
		"begin":         {SetRule(lifecycle.Rule{AbortDays: 1}), BeginUpload, ashlar.Unavailable},
		"setting":       {Then(), SetTagging, ashlar.Busy},
		"quota":         {SetQuota(store.Quota{Objects: 9}), redistribute, ashlar.Busy},
		"delete bucket": {Then(), DeleteBucket, ashlar.Unavailable},
		"settle":        {StallDeletion, SetTagging, ashlar.Unavailable},
		"repair":        {Then(EnableVersions, LoseRows(row.KindMark)), RepairBuckets, ashlar.Unavailable},
		"move":          {MoveTo(1), FinishMove, ashlar.Stale},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, c.given)
				before := s.Fork().Settled()
				s.Contend()
				ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
				defer cancel()
				s.Ctx = ctx
				err, kind := c.run(s), c.kind
				// The pauses are random, so the deadline may fall between two reads of the lifecycle rules.
				if name == "begin" && errors.Is(err, storeerr.ErrContended) {
					kind = ashlar.Busy
				}
				if !ashlar.Is(err, kind) || ctx.Err() == nil {
					t.Errorf("the result is %v, and the context has ended with %v", err, ctx.Err())
				}
				s.Internals().Background.Wait()
				s.Ctx, s.Calls.Before = t.Context(), nil
				if after := s.Settled(); after != before {
					t.Errorf("the rows are:\n%s\nwant:\n%s", after, before)
				}
			})
		})
	}
}

// An abort does not pause, so the number of its attempts ends it.
func TestEndlessContentionEndsAnAbort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, BeginUpload)
		commits := s.Contend()
		Want(t, AbortUpload(s), store.ErrConflict)
		if *commits != metadb.AttemptsMax {
			t.Errorf("%d attempts", *commits)
		}
	})
}

// An attempt that is repeated must keep nothing of the one before.
func TestRivalsOfAWriteOverTheNullVersion(t *testing.T) {
	Rivalry{
		Given:      Then(PutObject("null"), EnableVersions, UploadParts),
		Operations: map[string]Step{"put": PutObject("new"), "complete": CompleteUpload},
		Rivals:     map[string]Step{"delete null": DeleteVersion("null"), "suspend": SuspendVersions},
	}.Sweep(t)
}

func TestRivalsOfListingsOfUploads(t *testing.T) {
	listUploads := func(s *Scene) error {
		ups, prefixes, truncated, err := s.ListUploads(s.Ctx, "b", "", "/", "", "", 9)
		s.Response = fmt.Sprint(len(ups), prefixes, truncated)
		return err
	}
	listParts := func(s *Scene) error {
		_, parts, truncated, err := s.ListParts(s.Ctx, "b", "k", s.UploadID, 0, 9)
		s.Response = fmt.Sprint(len(parts), truncated)
		return err
	}
	Rivalry{
		Given:      Then(createUploadWith(store.Upload{Key: "a"}), createUploadWith(store.Upload{Key: "d/1"}), UploadParts),
		Operations: map[string]Step{"uploads": listUploads, "parts": listParts},
		Rivals:     map[string]Step{"move": MoveAway},
	}.Sweep(t)
}
