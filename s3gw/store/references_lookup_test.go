package store

import (
	"context"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

func TestReferencesSayWhatRefers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, enableVersions, putManifest("older"), putObject(""), deleteVersion(""), putObject("current"),
			beginUpload, uploadPart(1, "part"), uploadPart(2, ""), putKey("k2"))
		id, err := s.refs.ByName(s.ctx, "b")
		if err != nil || id != s.bucket().ID {
			t.Fatalf("the bucket has the id %v: %v", id, err)
		}
		got := map[string]Reference{}
		want(t, s.refs.Each(s.ctx, id, "k", nil, func(ref Reference) {
			content := s.contentsOf(ref.Extents)
			ref.Extents = nil
			got[content] = ref
		}), nil)
		if expected := map[string]Reference{
			"part":    {What: "part of an upload", Bucket: "b", Key: "k", Upload: s.uploadID},
			"current": {What: "current version", Bucket: "b", Key: "k", Version: s.versionOf["current"]},
			"older":   {What: "older version", Bucket: "b", Key: "k", Version: s.versionOf["older"]},
		}; !reflect.DeepEqual(got, expected) {
			t.Errorf("got %+v, want %+v", got, expected)
		}
		if extents, err := s.refs.VersionExtents(s.ctx, id, "k"); err != nil || s.contentsOf(extents) != "current older" {
			t.Errorf("the versions have %q: %v", s.contentsOf(extents), err)
		}
	})
}

// renameBucket moves the record as a standby site does.
func renameBucket(s *scene) error {
	r, err := s.meta.Get(s.ctx, 0, row.BucketKey("b"))
	want(s.t, err, nil)
	return s.db.Commit(s.ctx, 0, &meta.Txn{Deletes: [][]byte{r.Key}, Puts: []meta.Put{
		{Key: row.BucketKey("renamed"), Value: r.Value}, {Key: catalog.RenamedKey(s.bucket().ID), Value: []byte("renamed")},
	}})
}

// dropIndex leaves the directory as an older release has written it.
func dropIndex(s *scene) error {
	prefix := row.LeaseKey("index ")
	return s.db.DeleteRange(s.ctx, 0, prefix, row.Successor(prefix))
}

func sleepFor(d time.Duration) step {
	return func(*scene) error {
		time.Sleep(d)
		return nil
	}
}

func TestReferencesFollowTheirBucket(t *testing.T) {
	reuseName := func(s *scene) error { return s.CreateBucket(s.ctx, "me", "b", "") }
	forget := sleepFor(striperefs.GoneFor)
	for name, c := range map[string]struct {
		change step
		refers bool
	}{
		"renamed":                          {then(renameBucket, forget), true},
		"renamed, and its name is reused":  {then(renameBucket, reuseName, forget), true},
		"moved and renamed":                {then(moveAway, renameBucket), true},
		"moved, and its name is reused":    {then(moveAway, renameBucket, reuseName), true},
		"moved and deleted":                {then(moveAway, deleteVersion(""), deleteBucket), false},
		"moved, deleted, and created anew": {then(moveAway, deleteVersion(""), deleteBucket, reuseName), false},
	} {
		for _, index := range []step{then(), dropIndex} {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, index, putObject("x"), askRefers("x"), elsewhere(c.change), askRefers("x"))
				if s.response != fmt.Sprint([]bool{c.refers}) {
					t.Errorf("%s: it refers: %s", name, s.response)
				}
				s.do(askRefers("x"))
				s.calls.before = func(at call) error {
					if c.refers && at.key[0] == row.KindBucket {
						t.Errorf("%s: the record is read for each question", name)
					}
					return nil
				}
				s.do(askRefers("x"))
			})
		}
	}
}

// A lookup holds for GoneFor. Then the bucket is read by its name if that is known, and the whole
// directory otherwise.
func TestReferencesReadTheDirectoryRarely(t *testing.T) {
	for name, c := range map[string]struct {
		given        step
		known        bool
		first, later string
	}{
		"indexed":     {then(), true, "get", "get"},
		"not indexed": {dropIndex, true, "scan", "get"},
		"unknown":     {then(), false, "scan", "scan"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, id, reads := newScene(t, 1, c.given), ashlar.BucketID{1}, ""
			if c.known {
				id = s.bucket().ID
			}
			s.calls.before = func(at call) error {
				if at.key[0] == row.KindBucket {
					reads += at.verb
				}
				return nil
			}
			for i, next := range []struct {
				after time.Duration
				reads string
			}{{0, c.first}, {striperefs.GoneFor - 1, ""}, {1, c.later}, {striperefs.GoneFor - 1, ""}} {
				time.Sleep(next.after)
				reads = ""
				if found, err := s.refs.Name(s.ctx, id); err != nil || (found == "b") != c.known || reads != next.reads {
					t.Errorf("%s: lookup %d finds %q with the reads %q, want %q: %v", name, i, found, reads, next.reads, err)
				}
			}
		})
	}
}

func TestAWalkEndsAtItsFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, calls := newScene(t, 1, putKey("a"), putKey("b")), 0
		err := s.refs.Extents(s.ctx, []ashlar.ShardID{0}, func(ashlar.BucketID, string, []ashlar.Extent) error {
			calls++
			return errInjected
		})
		if want(t, err, errInjected); calls != 1 {
			t.Errorf("%d calls", calls)
		}
	})
}

func TestAPartitionCountsForItsFormerShardsForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, putObject("x"))
		s.db.Clock = time.Now
		countsFor := func(expected ...ashlar.ShardID) {
			t.Helper()
			var got []ashlar.ShardID
			for shard := range ashlar.ShardID(testShards) {
				want(t, s.refs.Extents(s.ctx, []ashlar.ShardID{shard}, func(ashlar.BucketID, string, []ashlar.Extent) error {
					got = append(got, shard)
					return nil
				}), nil)
			}
			if !reflect.DeepEqual(got, expected) {
				t.Errorf("it counts for the shards %v, want %v", got, expected)
			}
		}
		s.do(moveAway, sleepFor(catalog.FormerFor-1), moveTo(2), finishMove)
		countsFor(0, 1, 2)
		time.Sleep(time.Nanosecond)
		countsFor(1, 2)
		s.do(sleepFor(1), moveTo(1), finishMove, moveTo(2), finishMove)
		if former := s.bucket().Layout.Partitions[0].Former; len(former) != 2 {
			t.Errorf("the record keeps %v, want shards 1 and 2 once each", former)
		}
	})
}

// The parts that ended uploads have left are found through whichever list is shorter.
func TestLeftPartsAreFoundBehindLongLists(t *testing.T) {
	for _, c := range []struct{ ended, open int }{{40, 1}, {1, 40}, {70, 70}} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1)
			for range c.ended {
				s.do(beginUpload, abortUpload)
			}
			for n := range c.open {
				s.part(t, "other", s.upload(t, "other", Upload{}), 1, numbered(n), nil)
			}
			if s.do(uploadParts, abortWithoutSweep, askRefers("part")); s.response != "[true]" {
				t.Errorf("%+v: the part looks like an orphan", c)
			}
		})
	}
}

// Lookups that need the whole directory share one reading of it, and wait only until their deadline.
func TestLookupsShareAReadingOfTheDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, scans := newScene(t, 1, dropIndex), 0
		id, results := s.bucket().ID, make(chan error)
		s.calls.before = func(c call) error {
			if c.key[0] == row.KindBucket {
				scans++
				time.Sleep(time.Second)
			}
			return nil
		}
		for _, patience := range []time.Duration{time.Minute, time.Minute, time.Millisecond} {
			go func() {
				ctx, cancel := context.WithTimeout(s.ctx, patience)
				defer cancel()
				_, err := s.refs.Name(ctx, id)
				results <- err
			}()
			synctest.Wait()
		}
		want(t, <-results, context.DeadlineExceeded)
		want(t, <-results, nil)
		if want(t, <-results, nil); scans != 1 {
			t.Errorf("%d readings", scans)
		}
	})
}
