package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// rivalry lets each rival run on another gateway before each call of each operation in turn. The two
// results and the rows must be those of one of the two orders in which they run alone.
type rivalry struct {
	partitions         int
	given              step
	operations, rivals map[string]step
	// mayYield lets an operation also end as Busy, without any effect.
	mayYield bool
	// afterwards, if set, brings out differences that the description of the rows would not show.
	afterwards step
}

func resultOf(err error) string {
	if err == nil {
		return "success"
	}
	return ashlar.KindOf(err).String()
}

func (c rivalry) sweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, max(c.partitions, 1), c.given)
		for name, operation := range c.operations {
			for rivalName, rival := range c.rivals {
				if failure := c.meet(s, operation, rival); failure != "" {
					t.Errorf("%q with the rival %q %s", name, rivalName, failure)
				}
			}
		}
	})
}

func (c rivalry) meet(s *scene, operation, rival step) (failure string) {
	outcome := func(f *scene, own, rivals error) string {
		if own != nil {
			f.response = ""
		}
		if c.afterwards != nil {
			f.do(c.afterwards)
		}
		return fmt.Sprintf("%s %s; the rival: %s\n%s", resultOf(own), f.response, resultOf(rivals), f.settled())
	}
	f := s.fork()
	other := f.other()
	serial := []string{outcome(f, operation(f), rival(other))}
	f = s.fork()
	rivals := rival(f.other())
	serial = append(serial, outcome(f, operation(f), rivals))
	if c.mayYield {
		f = s.fork()
		serial = append(serial, outcome(f, ashlar.E("test", "", ashlar.Busy, nil), rival(f.other())))
	}
	for n := int64(2); ; n += racetest.Scaled[int64](1, 5) {
		var count atomic.Int64
		var hit call
		f = s.fork()
		other = f.other()
		f.calls.before = func(at call) error {
			if count.Add(1) == n {
				hit, rivals = at, rival(other)
			}
			return nil
		}
		own := operation(f)
		f.background.Wait()
		other.background.Wait()
		if f.calls.before = nil; count.Load() < n {
			return ""
		}
		if got := outcome(f, own, rivals); !slices.Contains(serial, got) {
			return fmt.Sprintf("before call %d, %v: %v\n%s\nwant:\n%s\nor:\n%s", n, hit, own, got, serial[0], serial[1])
		}
	}
}

func TestRivalsOfObjectRequests(t *testing.T) {
	rivalry{
		given: then(putObject("null"), enableVersions, putManifest("older"), putManifest("current"), suspendVersions),
		operations: map[string]step{
			"put": putObject("new"), "head": headVersion(""), "head older": headVersion("older"),
			"delete current": deleteVersion("current"), "delete older": deleteVersion("older"), "tag older": tagVersion("older"),
		},
		rivals: map[string]step{
			"put": putObject("rival"), "enable": enableVersions, "move": moveAway,
			"delete current": deleteVersion("current"), "delete older": deleteVersion("older"), "delete null": deleteVersion("null"),
		},
	}.sweep(t)
}

// These change an older version alone, so the current one cannot tell of them.
func TestRivalsOfOlderVersions(t *testing.T) {
	requests := map[string]step{"delete": deleteVersion("older"), "tag": tagVersion("older"), "hold": holdVersion("older")}
	rivalry{given: then(enableVersions, putObject("older"), putObject("current"), lockBucket), operations: requests, rivals: requests}.sweep(t)
}

func TestRivalsOfUploads(t *testing.T) {
	rivalry{
		given:      uploadParts,
		operations: map[string]step{"begin": beginUpload, "part": uploadPart(2, "new"), "complete": completeUpload, "abort": abortUpload},
		rivals: map[string]step{
			"part": uploadPart(2, "rival"), "complete": completeUpload, "abort": abortUpload, "move": moveAway,
			"rule": setRule(lifecycle.Rule{AbortDays: 1}), "quota": setQuota(Quota{Bytes: 12}),
		},
	}.sweep(t)
}

func TestRivalsOfBucketChanges(t *testing.T) {
	rivalry{
		partitions: 2, given: enableVersions,
		operations: map[string]step{
			"put": putObject("new"), "suspend": suspendVersions, "quota": setQuota(Quota{Objects: 9}), "delete": deleteBucket,
		},
		rivals: map[string]step{"put": putObject("rival"), "setting": setTagging, "move": moveAway, "delete": deleteBucket},
	}.sweep(t)
}

func TestRivalsOfAStalledDeletion(t *testing.T) {
	rivalry{
		partitions: 2, given: then(putBeside, stallDeletion),
		operations: map[string]step{"put": putObject("new"), "setting": setTagging, "delete": deleteBucket, "repair": repairBuckets},
		rivals:     map[string]step{"put": putObject("rival"), "delete": deleteBucket},
	}.sweep(t)
}

func TestRivalsOfLifecycleRules(t *testing.T) {
	for name, c := range map[string]rivalry{
		"versions": {
			given:  then(setRule(lifecycle.Rule{NoncurrentDays: 1}), expireDue, enableVersions, putManifest("older"), putObject("current"), waitDays(2)),
			rivals: map[string]step{"expire": expireDue, "delete older": deleteVersion("older"), "delete current": deleteVersion("current")},
		},
		"an upload that is due": {
			given:  then(setRule(lifecycle.Rule{AbortDays: 1}), expireDue, uploadParts, waitDays(2)),
			rivals: map[string]step{"expire": expireDue, "complete": completeUpload, "abort": abortUpload},
		},
		"a new rule": {
			given:  then(uploadParts, setRule(lifecycle.Rule{AbortDays: 1})),
			rivals: map[string]step{"expire": expireDue, "abort": abortUpload},
		},
	} {
		c.operations = map[string]step{"expire": expireDue}
		t.Run(name, c.sweep)
	}
}

func TestRivalsOfAMove(t *testing.T) {
	rivalry{
		given:      then(putObject("old"), uploadParts),
		operations: map[string]step{"move": moveAway},
		rivals:     map[string]step{"complete": completeUpload, "quota": setQuota(Quota{Objects: 9}), "enable": enableVersions},
	}.sweep(t)
}

// A write that is referred to before and after the rival must never look like an orphan.
func TestRivalsOfReferences(t *testing.T) {
	rivalry{
		given:      then(enableVersions, putManifest("older"), putObject("current"), beginUpload, uploadPart(1, "part")),
		operations: map[string]step{"part": askRefers("part"), "current": askRefers("current"), "walk": walkExtents},
		rivals:     map[string]step{"complete": completeUpload, "move": moveAway, "delete older": deleteVersion("older")},
		mayYield:   true,
	}.sweep(t)
}

// Others write each row that a commit depends on, just before it. The request pauses between its
// attempts, ends at its deadline, and changes nothing.
func TestEndlessContentionEndsARequest(t *testing.T) {
	redistribute := func(s *scene) error { return s.quotas.Redistribute(s.ctx, s.bucket()) }
	for name, c := range map[string]struct {
		given, run step
		kind       ashlar.Kind
	}{
		"put":           {putObject("old"), putObject("new"), ashlar.Busy},
		"part":          {uploadParts, uploadPart(1, "new"), ashlar.Busy},
		"complete":      {uploadParts, completeUpload, ashlar.Busy},
		"begin":         {setRule(lifecycle.Rule{AbortDays: 1}), beginUpload, ashlar.Unavailable},
		"setting":       {then(), setTagging, ashlar.Busy},
		"quota":         {setQuota(Quota{Objects: 9}), redistribute, ashlar.Busy},
		"delete bucket": {then(), deleteBucket, ashlar.Unavailable},
		"settle":        {stallDeletion, setTagging, ashlar.Unavailable},
		"repair":        {then(enableVersions, loseRows(row.KindMark)), repairBuckets, ashlar.Unavailable},
		"move":          {moveTo(1), finishMove, ashlar.Stale},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, c.given)
				before := s.fork().settled()
				s.contend()
				ctx, cancel := context.WithTimeout(s.ctx, time.Second)
				defer cancel()
				s.ctx = ctx
				err, kind := c.run(s), c.kind
				// The pauses are random, so the deadline may fall between two reads of the lifecycle rules.
				if name == "begin" && errors.Is(err, storeerr.ErrContended) {
					kind = ashlar.Busy
				}
				if !ashlar.Is(err, kind) || ctx.Err() == nil {
					t.Errorf("the result is %v, and the context has ended with %v", err, ctx.Err())
				}
				s.background.Wait()
				s.ctx, s.calls.before = t.Context(), nil
				if after := s.settled(); after != before {
					t.Errorf("the rows are:\n%s\nwant:\n%s", after, before)
				}
			})
		})
	}
}

// contend writes each row again on whose version a commit depends, and counts the commits.
func (s *scene) contend() (commits *int) {
	commits = new(int)
	s.calls.before = func(c call) error {
		if c.txn == nil {
			return nil
		}
		*commits++
		again := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, cond := range c.txn.Conds {
			if r, err := s.meta.Get(s.t.Context(), c.on, cond.Key); err == nil && cond.Kind == meta.CondVersion {
				again.Puts = append(again.Puts, meta.Put{Key: r.Key, Value: r.Value})
			}
		}
		return s.meta.Commit(s.t.Context(), c.on, again)
	}
	return commits
}

// An abort does not pause, so the number of its attempts ends it.
func TestEndlessContentionEndsAnAbort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, beginUpload)
		commits := s.contend()
		if want(t, abortUpload(s), ErrConflict); *commits != metadb.AttemptsMax {
			t.Errorf("%d attempts", *commits)
		}
	})
}

// An attempt that is repeated must keep nothing of the one before.
func TestRivalsOfAWriteOverTheNullVersion(t *testing.T) {
	rivalry{
		given:      then(putObject("null"), enableVersions, uploadParts),
		operations: map[string]step{"put": putObject("new"), "complete": completeUpload},
		rivals:     map[string]step{"delete null": deleteVersion("null"), "suspend": suspendVersions},
	}.sweep(t)
}

func TestRivalsOfListingsOfUploads(t *testing.T) {
	listUploads := func(s *scene) error {
		ups, prefixes, truncated, err := s.ListUploads(s.ctx, "b", "", "/", "", "", 9)
		s.response = fmt.Sprint(len(ups), prefixes, truncated)
		return err
	}
	listParts := func(s *scene) error {
		_, parts, truncated, err := s.ListParts(s.ctx, "b", "k", s.uploadID, 0, 9)
		s.response = fmt.Sprint(len(parts), truncated)
		return err
	}
	rivalry{
		given:      then(createUploadWith(Upload{Key: "a"}), createUploadWith(Upload{Key: "d/1"}), uploadParts),
		operations: map[string]step{"uploads": listUploads, "parts": listParts},
		rivals:     map[string]step{"move": moveAway},
	}.sweep(t)
}
