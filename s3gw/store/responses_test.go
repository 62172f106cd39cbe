package store_test

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

// summary has what the response to a write tells of its version.
func summary(o store.Object) string {
	return fmt.Sprint(o.Version, " ", o.ETag, o.Bytes, o.Modified, o.ExpiresAt, o.ExpiryRule, o.Checksum, o.Lock)
}

func TestWritesRespondWithWhatAReadFinds(t *testing.T) {
	for _, versioning := range []Step{Then(), EnableVersions, Then(EnableVersions, LockBucket)} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, versioning, SetRule(lifecycle.Rule{ID: "rule", Days: 1, AbortDays: 2}))
			put := s.Put(t, "b", "k", "x")
			if found := s.Head(t, "k", ""); summary(put) != summary(found) || put.ExpiryRule != "rule" || s.Content(t, &put, 0, 1) != "x" {
				t.Errorf("PUT responds with %s, and HEAD with %s", summary(put), summary(found))
			}

			up, began := store.Upload{Bucket: "b", Key: "k", Encryption: &store.Encryption{Mode: store.SSES3}}, s.Clock.Now()
			id, err := s.CreateUpload(s.Ctx, &up)
			Want(t, err, nil)
			part := s.Part(t, "k", id, 1, "part", nil)
			listed, parts, _, err := s.ListParts(s.Ctx, "b", "k", id, 0, 1)
			Want(t, err, nil)
			if !up.Started.After(began) || !up.Started.Equal(listed.Started) || up.AbortRule != "rule" || !up.Aborts.Equal(listed.Aborts) {
				t.Errorf("the upload begins as %+v, and is listed as %+v", up, listed)
			}
			if !part.Modified.After(up.Started) || !part.Modified.Equal(parts[0].Modified) || !reflect.DeepEqual(part.Encryption, listed.Encryption) ||
				!reflect.DeepEqual(up.Encryption, listed.Encryption) {
				t.Errorf("the part of %+v is stored as %+v, and listed as %+v", up, part, parts[0])
			}

			list := []store.CompletePart{{Number: 1, ETag: part.ETag}}
			completed, err := s.CompleteUpload(s.Ctx, "b", "k", id, list, nil, store.Conditions{})
			Want(t, err, nil)
			if found := s.Head(t, "k", ""); summary(completed) != summary(found) || found.Checksum.Algorithm != store.CRC64NVME {
				t.Errorf("the completion responds with %s, and HEAD with %s", summary(completed), summary(found))
			}
			again, err := s.CompleteUpload(s.Ctx, "b", "k", id, list, nil, store.Conditions{})
			if err != nil || again.Version != completed.Version || again.ETag != completed.ETag {
				t.Errorf("its repetition responds with %s: %v", summary(again), err)
			}
			s.AuditAgenda(t)
		})
	}
}

// Replication must know that a version was written under a condition.
func TestConditionalWritesAreMarked(t *testing.T) {
	for _, cond := range []store.Conditions{{}, {IfNoneMatch: []string{"*"}}} {
		for name, write := range map[string]Step{"put": PutWith(store.PutRequest{Conditions: cond}, "x"), "complete": Then(UploadParts, CompleteWith(cond))} {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, EnableVersions, Replicate, write)
				if marked := s.Head(t, "k", "").Replication.Conditional; marked != (cond.IfNoneMatch != nil) {
					t.Errorf("%s with %+v is marked: %t", name, cond, marked)
				}
			})
		}
	}
}

func TestStatsCountWhatJobsHaveDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, SetRule(lifecycle.Rule{Days: 1, AbortDays: 1}), ExpireDue, PutObject("x"), BeginUpload, PutKey("y"), WaitDays(2)).Other()
		s.Do(ExpireDue, PutObject("four"), WidenCode)
		s.Written = func(x *faketest.Extent) { x.Data[0]++ }
		if err := RunTasks(false)(s); err == nil {
			t.Error("a bad copy is accepted")
		}
		s.Do(RunTasks(false))
		s.Internals().Background.Wait()
		got := s.Stats()
		got.Behind = got.Behind.Round(time.Second)
		if got != (store.Stats{
			Expired: 2, Aborted: 1, Visits: 3, Behind: Day, RewriteErrors: 1, Discarded: 1, RewrittenBytes: 4,
		}) {
			t.Errorf("%+v", got)
		}
	})
}

func TestRequestsThatAskForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, PutWith(store.PutRequest{Lock: store.Lock{Hold: store.HoldOff}}, "x"))
		if l := s.Head(t, "k", "").Lock; l != (store.Lock{}) {
			t.Errorf("a hold that is off leaves %+v in a bucket without object lock", l)
		}
		if _, err := s.DeleteObject(s.Ctx, "b", "k", s.Version("unknown"), "me", store.Conditions{IfMatch: []string{"*"}}); err != nil {
			t.Errorf("the conditional deletion of a version that is gone: %v", err)
		}
	})
}

// S3 names the null version in the response to a copy or a read, and not in that to a PUT.
func TestResponsesNameTheNullVersionOnceABucketHasHadVersioning(t *testing.T) {
	for null, versioning := range map[string]Step{"": Then(), store.NullVersion: SuspendVersions} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, versioning)
			put := s.Put(t, "b", "source", "x")
			req := &store.CopyRequest{Put: store.PutRequest{Bucket: "b", Key: "k"}}
			req.Source.Bucket, req.Source.Key = "b", "source"
			copied, err := s.CopyObject(s.Ctx, req)
			Want(t, err, nil)
			found := s.Head(t, "k", "")
			deleted, err := s.DeleteObject(s.Ctx, "b", "k", store.NullVersion, "me", store.Conditions{})
			Want(t, err, nil)
			if got := [...]string{put.Version, copied.Version, found.Version, deleted.Version}; got != [...]string{"", null, null, null} {
				t.Errorf("PUT, a copy, HEAD and DELETE respond with %q", got)
			}
		})
	}
}

func TestOnlyTheCurrentVersionIsToldWhenItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, SetRule(lifecycle.Rule{ID: "rule", Days: 1}), PutObject("older"), PutObject("current"))
		if current, older := s.Head(t, "k", ""), s.Head(t, "k", s.Version("older")); current.ExpiryRule != "rule" || older.ExpiryRule != "" {
			t.Errorf("the current version expires by %q, and the older one by %q", current.ExpiryRule, older.ExpiryRule)
		}
	})
}

func TestWhatAWriteRespondsWithIsReadableAfterARewrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1)
		put := s.Put(t, "b", "k", "x")
		s.Do(WidenCode, RunTasks(false))
		Want(t, s.Stripes.DeleteStripes(s.Ctx, put.Bucket, "k", put.Extents), nil)
		if got := s.Content(t, &put, 0, 1); got != "x" {
			t.Errorf("the content is %q", got)
		}
	})
}
