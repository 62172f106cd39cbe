package store

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/lifecycle"
)

// summary has what the response to a write tells of its version.
func summary(o Object) string {
	return fmt.Sprint(o.Version, " ", o.ETag, o.Bytes, o.Modified, o.ExpiresAt, o.ExpiryRule, o.Checksum, o.Lock)
}

func TestWritesRespondWithWhatAReadFinds(t *testing.T) {
	for _, versioning := range []step{then(), enableVersions, then(enableVersions, lockBucket)} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, versioning, setRule(lifecycle.Rule{ID: "rule", Days: 1, AbortDays: 2}))
			put := s.put(t, "b", "k", "x")
			if found := s.head(t, "k", ""); summary(put) != summary(found) || put.ExpiryRule != "rule" || s.content(t, &put, 0, 1) != "x" {
				t.Errorf("PUT responds with %s, and HEAD with %s", summary(put), summary(found))
			}

			up, began := Upload{Bucket: "b", Key: "k", Encryption: &Encryption{Mode: SSES3}}, s.clock.Now()
			id, err := s.CreateUpload(s.ctx, &up)
			want(t, err, nil)
			part := s.part(t, "k", id, 1, "part", nil)
			listed, parts, _, err := s.ListParts(s.ctx, "b", "k", id, 0, 1)
			want(t, err, nil)
			if !up.Started.After(began) || !up.Started.Equal(listed.Started) || up.AbortRule != "rule" || !up.Aborts.Equal(listed.Aborts) {
				t.Errorf("the upload begins as %+v, and is listed as %+v", up, listed)
			}
			if !part.Modified.After(up.Started) || !part.Modified.Equal(parts[0].Modified) || !reflect.DeepEqual(part.Encryption, listed.Encryption) ||
				!reflect.DeepEqual(up.Encryption, listed.Encryption) {
				t.Errorf("the part of %+v is stored as %+v, and listed as %+v", up, part, parts[0])
			}

			list := []CompletePart{{Number: 1, ETag: part.ETag}}
			completed, err := s.CompleteUpload(s.ctx, "b", "k", id, list, nil, Conditions{})
			want(t, err, nil)
			if found := s.head(t, "k", ""); summary(completed) != summary(found) || found.Checksum.Algorithm != CRC64NVME {
				t.Errorf("the completion responds with %s, and HEAD with %s", summary(completed), summary(found))
			}
			again, err := s.CompleteUpload(s.ctx, "b", "k", id, list, nil, Conditions{})
			if err != nil || again.Version != completed.Version || again.ETag != completed.ETag {
				t.Errorf("its repetition responds with %s: %v", summary(again), err)
			}
			s.auditAgenda(t)
		})
	}
}

// Replication must know that a version was written under a condition.
func TestConditionalWritesAreMarked(t *testing.T) {
	for _, cond := range []Conditions{{}, {IfNoneMatch: []string{"*"}}} {
		for name, write := range map[string]step{"put": putWith(PutRequest{Conditions: cond}, "x"), "complete": then(uploadParts, completeWith(cond))} {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, enableVersions, replicate, write)
				if marked := s.head(t, "k", "").Replication.Conditional; marked != (cond.IfNoneMatch != nil) {
					t.Errorf("%s with %+v is marked: %t", name, cond, marked)
				}
			})
		}
	}
}

func TestStatsCountWhatJobsHaveDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, setRule(lifecycle.Rule{Days: 1, AbortDays: 1}), expireDue, putObject("x"), beginUpload, putKey("y"), waitDays(2)).other()
		s.do(expireDue, putObject("four"), widenCode)
		s.written = func(x *memExtent) { x.data[0]++ }
		if err := runTasks(false)(s); err == nil {
			t.Error("a bad copy is accepted")
		}
		s.do(runTasks(false))
		s.background.Wait()
		got := s.Stats()
		if got.Behind = got.Behind.Round(time.Second); got != (Stats{
			Expired: 2, Aborted: 1, Visits: 3, Behind: testDay, RewriteErrors: 1, Discarded: 1, RewrittenBytes: 4,
		}) {
			t.Errorf("%+v", got)
		}
	})
}

func TestRequestsThatAskForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, putWith(PutRequest{Lock: Lock{Hold: HoldOff}}, "x"))
		if l := s.head(t, "k", "").Lock; l != (Lock{}) {
			t.Errorf("a hold that is off leaves %+v in a bucket without object lock", l)
		}
		if _, err := s.DeleteObject(s.ctx, "b", "k", s.version("unknown"), "me", Conditions{IfMatch: []string{"*"}}); err != nil {
			t.Errorf("the conditional deletion of a version that is gone: %v", err)
		}
	})
}

// S3 names the null version in the response to a copy or a read, and not in that to a PUT.
func TestResponsesNameTheNullVersionOnceABucketHasHadVersioning(t *testing.T) {
	for null, versioning := range map[string]step{"": then(), NullVersion: suspendVersions} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, versioning)
			put := s.put(t, "b", "source", "x")
			req := &CopyRequest{Put: PutRequest{Bucket: "b", Key: "k"}}
			req.Source.Bucket, req.Source.Key = "b", "source"
			copied, err := s.CopyObject(s.ctx, req)
			want(t, err, nil)
			found := s.head(t, "k", "")
			deleted, err := s.DeleteObject(s.ctx, "b", "k", NullVersion, "me", Conditions{})
			want(t, err, nil)
			if got := [...]string{put.Version, copied.Version, found.Version, deleted.Version}; got != [...]string{"", null, null, null} {
				t.Errorf("PUT, a copy, HEAD and DELETE respond with %q", got)
			}
		})
	}
}

func TestOnlyTheCurrentVersionIsToldWhenItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, setRule(lifecycle.Rule{ID: "rule", Days: 1}), putObject("older"), putObject("current"))
		if current, older := s.head(t, "k", ""), s.head(t, "k", s.version("older")); current.ExpiryRule != "rule" || older.ExpiryRule != "" {
			t.Errorf("the current version expires by %q, and the older one by %q", current.ExpiryRule, older.ExpiryRule)
		}
	})
}

func TestWhatAWriteRespondsWithIsReadableAfterARewrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1)
		put := s.put(t, "b", "k", "x")
		s.do(widenCode, runTasks(false))
		want(t, s.stripes.DeleteStripes(s.ctx, put.Bucket, "k", put.Extents), nil)
		if got := s.content(t, &put, 0, 1); got != "x" {
			t.Errorf("the content is %q", got)
		}
	})
}
