package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/store/row"
)

// history returns the number of changes since a time that the feed has, and whether it says that these are all.
func (s *scene) history(since time.Time) (changes int, complete bool) {
	feed := s.feed(s.t, "b", testReader)
	complete = true
	for partition := range s.bucket().Layout.Partitions {
		at, covered, err := feed.Seek(s.ctx, partition, since)
		want(s.t, err, nil)
		list, err := feed.Read(s.ctx, partition, at, 1000)
		want(s.t, err, nil)
		changes += len(slices.DeleteFunc(list, func(c Change) bool { return len(c.Edits) == 0 }))
		complete = complete && covered
	}
	return changes, complete
}

// trimAsVersion5 leaves the marks of trimmed changes as they were.
func (s *scene) trimAsVersion5() {
	s.calls.before = func(c call) error {
		if c.txn != nil {
			c.txn.Puts = slices.DeleteFunc(c.txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindMark })
			c.txn.Deletes = append(c.txn.Deletes, []byte("absent")) // a transaction must write something
		}
		return nil
	}
	s.trim(s.t)
	s.calls.before = nil
}

// Writes, quiet periods, trims, moves and merges in any order: a history has a gap exactly if it lacks a change.
func TestGapMeansThatAChangeIsMissing(t *testing.T) {
	for seed := range racetest.Scaled[uint64](12, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playGaps(t, rand.New(rand.NewPCG(seed, 0)), seed%3 == 1) })
		})
	}
}

func playGaps(t *testing.T, r *rand.Rand, withVersion5 bool) {
	s := newScene(t, 1, threeRanges)
	s.feed(t, "b", testReader)
	var moments []time.Time
	var since []int     // the number of changes since each
	var exact time.Time // a gap from before may be false
	for range 24 {
		moments, since = append(moments, s.clock.Now()), append(since, 0)
		written := 0
		switch key := []string{"a", "k", "z"}[r.IntN(3)]; r.IntN(8) {
		case 0:
			s.do(putKey(key))
			written = 1
		case 1, 2:
			s.do(putKey(key), dropKey(key))
			written = 2
		case 3:
			s.do(movePartition(0, 1), movePartition(0, 0))
		default:
			s.clock.advance(testReader.Keep * time.Duration(r.IntN(4)) / 2)
			if withVersion5 && r.IntN(2) == 0 {
				s.trimAsVersion5()
				s.spreadAll(t, noSplits)
				exact = s.clock.Now().Add(time.Second)
			}
			s.trim(t)
			s.spreadAll(t, noSplits)
		}
		for i := range since {
			since[i] += written
		}
		s.clock.advance(time.Minute)
		for _, i := range []int{r.IntN(len(moments)), max(len(moments)-3, 0), len(moments) - 1} {
			got, complete := s.history(moments[i])
			if all := got == since[i]; complete && !all || !complete && all && moments[i].After(exact) {
				t.Fatalf("after step %d, the feed has %d of the %d changes since step %d; complete: %t", len(moments)-1, got, since[i], i, complete)
			}
		}
	}
}

func TestLastChangeOfMergesByVersion5(t *testing.T) {
	known, busy, quiet := &row.Merge{Last: 1, AtNs: 20, ChangedNs: 10}, &row.Merge{Last: 1, AtNs: 30}, &row.Merge{AtNs: 40}
	for expected, merges := range map[int64]*row.Merges{
		0:  {Count: 1, Recent: []*row.Merge{quiet}},
		10: {Count: 5, Recent: []*row.Merge{known, quiet}},
		30: {Count: 3, Recent: []*row.Merge{known, busy, quiet}},
		40: {Count: 2, Recent: []*row.Merge{quiet}},
	} {
		if got := merges.LastChangeNs(); got != expected {
			t.Errorf("%v: %d, want %d", merges, got, expected)
		}
	}
}
