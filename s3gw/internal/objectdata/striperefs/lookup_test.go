package striperefs_test

import (
	"context"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/objectdata/striperefs"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestReferencesSayWhatRefers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, EnableVersions, PutManifest("older"), PutObject(""), DeleteVersion(""), PutObject("current"),
			BeginUpload, UploadPart(1, "part"), UploadPart(2, ""), PutKey("k2"))
		id, err := s.Refs.ByName(s.Ctx, "b")
		if err != nil || id != s.Bucket().ID {
			t.Fatalf("the bucket has the id %v: %v", id, err)
		}
		got := map[string]store.Reference{}
		Want(t, s.Refs.Each(s.Ctx, id, "k", nil, func(ref store.Reference) {
			content := s.ContentsOf(ref.Extents)
			ref.Extents = nil
			got[content] = ref
		}), nil)
		if expected := map[string]store.Reference{
			"part":    {What: "part of an upload", Bucket: "b", Key: "k", Upload: s.UploadID},
			"current": {What: "current version", Bucket: "b", Key: "k", Version: s.VersionOf["current"]},
			"older":   {What: "older version", Bucket: "b", Key: "k", Version: s.VersionOf["older"]},
		}; !reflect.DeepEqual(got, expected) {
			t.Errorf("got %+v, want %+v", got, expected)
		}
		if extents, err := s.Refs.VersionExtents(s.Ctx, id, "k"); err != nil || s.ContentsOf(extents) != "current older" {
			t.Errorf("the versions have %q: %v", s.ContentsOf(extents), err)
		}
	})
}

// dropIndex leaves the directory as an older release has written it.
func dropIndex(s *Scene) error {
	prefix := row.LeaseKey("index ")
	return s.Internals().DB.DeleteRange(s.Ctx, 0, prefix, row.Successor(prefix))
}

func sleepFor(d time.Duration) Step {
	return func(*Scene) error {
		time.Sleep(d)
		return nil
	}
}

func TestReferencesFollowTheirBucket(t *testing.T) {
	reuseName := func(s *Scene) error { return s.CreateBucket(s.Ctx, "me", "b", "") }
	forget := sleepFor(striperefs.GoneFor)
	for name, c := range map[string]struct {
		change Step
		refers bool
	}{
		"renamed":                          {Then(RenameBucket, forget), true},
		"renamed, and its name is reused":  {Then(RenameBucket, reuseName, forget), true},
		"moved and renamed":                {Then(MoveAway, RenameBucket), true},
		"moved, and its name is reused":    {Then(MoveAway, RenameBucket, reuseName), true},
		"moved and deleted":                {Then(MoveAway, DeleteVersion(""), DeleteBucket), false},
		"moved, deleted, and created anew": {Then(MoveAway, DeleteVersion(""), DeleteBucket, reuseName), false},
	} {
		for _, index := range []Step{Then(), dropIndex} {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, index, PutObject("x"), AskRefers("x"), Elsewhere(c.change), AskRefers("x"))
				if s.Response != fmt.Sprint([]bool{c.refers}) {
					t.Errorf("%s: it refers: %s", name, s.Response)
				}
				s.Do(AskRefers("x"))
				s.Calls.Before = func(at Call) error {
					if c.refers && at.Key[0] == row.KindBucket {
						t.Errorf("%s: the record is read for each question", name)
					}
					return nil
				}
				s.Do(AskRefers("x"))
			})
		}
	}
}

// A lookup holds for GoneFor. Then the bucket is read by its name if that is known, and the whole
// directory otherwise.
func TestReferencesReadTheDirectoryRarely(t *testing.T) {
	for name, c := range map[string]struct {
		given        Step
		known        bool
		first, later string
	}{
		"indexed":     {Then(), true, "get", "get"},
		"not indexed": {dropIndex, true, "scan", "get"},
		"unknown":     {Then(), false, "scan", "scan"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, id, reads := NewScene(t, 1, c.given), ashlar.BucketID{1}, ""
			if c.known {
				id = s.Bucket().ID
			}
			s.Calls.Before = func(at Call) error {
				if at.Key[0] == row.KindBucket {
					reads += at.Verb
				}
				return nil
			}
			for i, next := range []struct {
				after time.Duration
				reads string
			}{{0, c.first}, {striperefs.GoneFor - 1, ""}, {1, c.later}, {striperefs.GoneFor - 1, ""}} {
				time.Sleep(next.after)
				reads = ""
				if found, err := s.Refs.Name(s.Ctx, id); err != nil || (found == "b") != c.known || reads != next.reads {
					t.Errorf("%s: lookup %d finds %q with the reads %q, want %q: %v", name, i, found, reads, next.reads, err)
				}
			}
		})
	}
}

func TestAWalkEndsAtItsFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, calls := NewScene(t, 1, PutKey("a"), PutKey("b")), 0
		err := s.Refs.Extents(s.Ctx, []ashlar.ShardID{0}, func(ashlar.BucketID, string, []ashlar.Extent) error {
			calls++
			return ErrInjected
		})
		Want(t, err, ErrInjected)
		if calls != 1 {
			t.Errorf("%d calls", calls)
		}
	})
}

func TestAPartitionCountsForItsFormerShardsForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, PutObject("x"))
		s.Internals().DB.Clock = time.Now
		countsFor := func(expected ...ashlar.ShardID) {
			t.Helper()
			var got []ashlar.ShardID
			for shard := range ashlar.ShardID(Shards) {
				Want(t, s.Refs.Extents(s.Ctx, []ashlar.ShardID{shard}, func(ashlar.BucketID, string, []ashlar.Extent) error {
					got = append(got, shard)
					return nil
				}), nil)
			}
			if !reflect.DeepEqual(got, expected) {
				t.Errorf("it counts for the shards %v, want %v", got, expected)
			}
		}
		s.Do(MoveAway, sleepFor(catalog.FormerFor-1), MoveTo(2), FinishMove)
		countsFor(0, 1, 2)
		time.Sleep(time.Nanosecond)
		countsFor(1, 2)
		s.Do(sleepFor(1), MoveTo(1), FinishMove, MoveTo(2), FinishMove)
		if former := s.Bucket().Layout.Partitions[0].Former; len(former) != 2 {
			t.Errorf("the record keeps %v, want shards 1 and 2 once each", former)
		}
	})
}

// The parts that ended uploads have left are found through whichever list is shorter.
func TestLeftPartsAreFoundBehindLongLists(t *testing.T) {
	for _, c := range []struct{ ended, open int }{{40, 1}, {1, 40}, {70, 70}} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1)
			for range c.ended {
				s.Do(BeginUpload, AbortUpload)
			}
			for n := range c.open {
				s.Part(t, "other", s.Upload(t, "other", store.Upload{}), 1, Numbered(n), nil)
			}
			s.Do(UploadParts, AbortWithoutSweep, AskRefers("part"))
			if s.Response != "[true]" {
				t.Errorf("%+v: the part looks like an orphan", c)
			}
		})
	}
}

// Lookups that need the whole directory share one reading of it, and wait only until their deadline.
func TestLookupsShareAReadingOfTheDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, scans := NewScene(t, 1, dropIndex), 0
		id, results := s.Bucket().ID, make(chan error)
		s.Calls.Before = func(c Call) error {
			if c.Key[0] == row.KindBucket {
				scans++
				time.Sleep(time.Second)
			}
			return nil
		}
		for _, patience := range []time.Duration{time.Minute, time.Minute, time.Millisecond} {
			go func() {
				ctx, cancel := context.WithTimeout(s.Ctx, patience)
				defer cancel()
				_, err := s.Refs.Name(ctx, id)
				results <- err
			}()
			synctest.Wait()
		}
		Want(t, <-results, context.DeadlineExceeded)
		Want(t, <-results, nil)
		Want(t, <-results, nil)
		if scans != 1 {
			t.Errorf("%d readings", scans)
		}
	})
}
