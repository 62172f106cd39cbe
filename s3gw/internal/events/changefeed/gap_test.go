package changefeed_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/internal/race/racetest"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store/row"
)

// Writes, quiet periods, trims, moves and merges in any order: a history has a gap exactly if it lacks a change.
func TestGapMeansThatAChangeIsMissing(t *testing.T) {
	for seed := range racetest.Scaled[uint64](12, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playGaps(t, rand.New(rand.NewPCG(seed, 0)), seed%3 == 1) })
		})
	}
}

func playGaps(t *testing.T, r *rand.Rand, withVersion5 bool) {
	s := NewScene(t, 1, ThreeRanges)
	s.Feed(t, "b", FeedReader)
	var moments []time.Time
	var since []int     // the number of changes since each
	var exact time.Time // a gap from before may be false
	for range 24 {
		moments, since = append(moments, s.Clock.Now()), append(since, 0)
		written := 0
		switch key := []string{"a", "k", "z"}[r.IntN(3)]; r.IntN(8) {
		case 0:
			s.Do(PutKey(key))
			written = 1
		case 1, 2:
			s.Do(PutKey(key), DropKey(key))
			written = 2
		case 3:
			s.Do(MovePartition(0, 1), MovePartition(0, 0))
		default:
			s.Clock.Advance(FeedReader.Keep * time.Duration(r.IntN(4)) / 2)
			if withVersion5 && r.IntN(2) == 0 {
				s.TrimAsVersion5()
				s.SpreadAll(t, NoSplits)
				exact = s.Clock.Now().Add(time.Second)
			}
			s.Trim(t)
			s.SpreadAll(t, NoSplits)
		}
		for i := range since {
			since[i] += written
		}
		s.Clock.Advance(time.Minute)
		for _, i := range []int{r.IntN(len(moments)), max(len(moments)-3, 0), len(moments) - 1} {
			got, complete := s.History(moments[i])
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
