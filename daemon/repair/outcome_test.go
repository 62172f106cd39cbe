package repair

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

// slowRows have no row, and ignore their deadline.
func slowRows(takes time.Duration, returned *atomic.Bool) lookup {
	return func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
		time.Sleep(takes)
		returned.Store(true)
		return "", false, nil
	}
}

// Piece 3 is reported.
func TestOnlyDeletedStripesLeaveTheQueue(t *testing.T) {
	type state struct{ disks, offline []int }
	var (
		enough    = state{disks: []int{0, 1, 2, -1, 4, 5}}
		gone      = state{disks: []int{0, 1, 2}}
		offline   = state{[]int{0, 1, 2, -1, 4, 5}, []int{4, 5}}
		handedOff = state{disks: []int{6, 6, 6, -1, 4, 5}}
		nothing   = state{}
	)
	row, noRow, noResponse := rows(true, nil), rows(false, nil), rows(false, memdisks.ErrInjected)
	walk := func(refers, looked bool) func(ashlar.StripeID) (ashlar.Owner, bool, bool) {
		return func(ashlar.StripeID) (ashlar.Owner, bool, bool) { return ashlar.Owner{Key: "k"}, refers, looked }
	}
	for name, c := range map[string]struct {
		state
		age  time.Duration
		cfg  Config
		want Stats
	}{
		"lost":                          {gone, 0, Config{Refers: row}, unreadable},
		"deleted":                       {gone, 0, Config{Refers: noRow}, dropped},
		"lost or deleted":               {gone, 0, Config{Refers: noResponse}, failed},
		"gone, without metadata":        {gone, 0, Config{}, dropped},
		"offline":                       {offline, 0, Config{Refers: row}, unreadable},
		"offline, without metadata":     {offline, uploadMax, Config{}, failed},
		"offline before its commit":     {offline, commitMax - 1, Config{Refers: noRow}, failed},
		"offline, never committed":      {offline, commitMax, Config{Refers: noRow}, dropped},
		"handed off":                    {handedOff, uploadMax, Config{Refers: row}, repaired},
		"handed off, without metadata":  {handedOff, 0, Config{}, repaired},
		"handed off during its upload":  {handedOff, uploadMax - 1, Config{Refers: noRow}, repaired},
		"handed off, never committed":   {handedOff, uploadMax, Config{Refers: noRow, MayFree: keepAll}, dropped},
		"uploading":                     {enough, uploadMax - 1, Config{Refers: noRow}, repaired},
		"an orphan":                     {enough, uploadMax, Config{Refers: noRow}, dropped},
		"perhaps an orphan":             {enough, uploadMax, Config{Refers: noResponse}, repaired},
		"an orphan that is kept":        {enough, uploadMax, Config{Refers: noRow, MayFree: keepAll}, repaired},
		"no record, during the walk":    {nothing, 0, Config{Refers: noRow, Owner: walk(false, false)}, failed},
		"no record, and no row":         {nothing, 0, Config{Refers: row, Owner: walk(false, true)}, dropped},
		"no record, but a row":          {nothing, 0, Config{Refers: row, Owner: walk(true, true)}, unreadable},
		"no record, and nobody can ask": {nothing, 0, Config{Refers: row}, dropped},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.Refers, s.cfg.MayFree, s.cfg.Owner = c.cfg.Refers, c.cfg.MayFree, c.cfg.Owner
			s.age(c.age)
			s.Store(s.x, c.disks...)
			s.SetState(topology.DiskFailed, c.offline...)
			s.try(3)
			s.want("after one attempt", c.want)
			if c.want.Repaired > 0 {
				s.wantPiece(3)
			} else if s.Disks[3].Has(s.x.Key(3)) {
				t.Error("a piece was written")
			}
		})
	}
}

func TestAnOldStripeIsLookedUpOnlyBeforeAWrite(t *testing.T) {
	for name, c := range map[string]struct {
		disks      []int
		unreadable bool // piece 5
		want       Stats
	}{
		"nothing is missing":     {[]int{0, 1, 2, 3, 4, 5}, false, Stats{Present: 1}},
		"its attempt has failed": {[]int{0, 1, 2, 3, -1, 5}, true, Stats{Queued: 2, Failed: 1}},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.Refers = rows(false, nil)
			s.age(uploadMax)
			s.Store(s.x, c.disks...)
			s.open()
			if c.unreadable {
				s.FailAll(memdisks.Read, 5)
				s.q.Add(s.owned(4))
			}
			s.q.Add(s.owned(5))
			sleep(gapMin)
			s.want("afterwards", c.want)
		})
	}
}

func TestAPieceOnAHandoffDiskStaysQueuedUntilItIsMoved(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 6, 6, 6, 3, 4, 5)
		s.try(0, 1, 2)
		s.want("while they are there", Stats{Queued: 3})
		if n := s.q.Untried()[0]; n != 0 || len(s.Calls(memdisks.Append)) > 0 {
			t.Errorf("%d stripes count as untried after %v", n, s.Calls(memdisks.Append))
		}
		s.Store(s.x, 0, 1, 2)
		sleep(pauseMax)
		s.want("after the move", Stats{Present: 3})
	})
}

// The search finds a piece, but too few.
func TestAllDisksAreSearchedOnceInAnAttempt(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 6, 1, 2)
		s.try(3)
		s.want("afterwards", unreadable)
	})
}

func TestTheOwnerComesFromAnyIntactRecord(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, -1, 1, 2, 3)
		s.Disks[1].Damage(s.x.Key(1), memdisks.Describe)
		s.Disks[2].Damage(s.x.Key(2), memdisks.Describe)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Read && call.Disk == 3 { // so it is no source
				return memdisks.ErrInjected
			}
			return nil
		})
		s.try(0)
		s.want("afterwards", unreadable)
	})
}

func TestTheLowestDigestsOfUnreadableStripesAreReported(t *testing.T) {
	q := &Queue{}
	q.mu.unreadable = map[ashlar.StripeID]string{}
	for n := range 2 * idsMax {
		q.mu.unreadable[ashlar.StripeID{6: byte(n >> 8), 7: byte(n)}] = "b/k"
	}
	if ids := q.Stats().UnreadableIDs; len(ids) != idsMax || !slices.IsSorted(ids) || ids[idsMax-1] != idsMax-1 {
		t.Errorf("%v", ids)
	}
}

func TestPiecesThatAreThereDoNotCountAsGone(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2)
		s.try(2, 3)
		s.want("afterwards", Stats{Present: 1, Gone: 1})
	})
}

func TestAnUnreadableStripeIsLoggedOnceAndClearedByItsSources(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 0, 1, 2, -1, 4, 5)
		s.SetState(topology.DiskFailed, 4, 5)
		s.FailAll(memdisks.Append, 3)
		s.try(3)
		if n := s.logged("cannot be read"); n != 1 {
			t.Errorf("logged %d times at first", n)
		}
		sleep(time.Minute)
		if got := s.q.Stats(); got.Failed < 2 || got.Unreadable != 1 || s.logged("cannot be read") != 1 {
			t.Errorf("logged %d times; %+v", s.logged("cannot be read"), got)
		}
		s.FailAll(memdisks.Read, 3)
		sleep(time.Minute)
		if s.q.Stats().Unreadable != 1 {
			t.Errorf("after attempts that did not reach its sources: %+v", s.q.Stats())
		}
		s.FailAll(memdisks.Append, 3)
		s.SetState(topology.DiskUp, 4)
		sleep(2 * pauseMax)
		if s.q.Stats().Unreadable != 0 || s.q.Stats().Queued != 1 {
			t.Errorf("only its target fails: %+v", s.q.Stats())
		}
	})
}

// The sources vanish while the rebuilt piece is written.
func TestARebuiltPieceIsTakenBackOnlyIfItsStripeWasDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		age       time.Duration
		cfg       Config
		ownerless bool
		want      Stats
		stays     bool
	}{
		"deleted":          {uploadMax, Config{Refers: rows(false, nil)}, false, failed, false},
		"without metadata": {0, Config{}, false, failed, false},
		"lost":             {uploadMax, Config{Refers: rows(true, nil)}, false, repaired, true},
		"uploading":        {uploadMax - 1, Config{Refers: rows(false, nil)}, false, repaired, true},
		"kept":             {uploadMax, Config{Refers: rows(false, nil), MayFree: keepAll}, false, repaired, true},
		"no response":      {uploadMax, Config{Refers: rows(false, memdisks.ErrInjected)}, false, failed, true},
		"no owner":         {uploadMax, Config{Refers: rows(false, nil)}, true, failed, true},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.MayFree = c.cfg.MayFree
			if c.cfg.Refers != nil {
				s.cfg.Refers = func(ctx context.Context, id ashlar.StripeID, o ashlar.Owner) (string, bool, error) {
					if s.Disks[0].Has(s.x.Key(0)) {
						return "", true, nil
					}
					return c.cfg.Refers(ctx, id, o)
				}
			}
			s.age(c.age)
			if c.ownerless {
				s.x.Owner = ashlar.Owner{}
			}
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.Intercept(func(_ context.Context, call memdisks.Call) error {
				for i := 0; i < 5 && call.Op == memdisks.Append; i++ {
					s.Disks[i].Lose(s.x.Key(i))
				}
				return nil
			})
			s.try(5)
			s.want("afterwards", c.want)
			if s.Disks[5].Has(s.x.Key(5)) != c.stays {
				t.Errorf("the piece stays: %t", !c.stays)
			}
		})
	}
}

func TestLookupsPauseAfterOneHasTimedOut(t *testing.T) {
	for _, after := range []time.Duration{lookupPause - 1, lookupPause} {
		play(t, after.String(), func(t *testing.T, s *scene) {
			var asked atomic.Bool
			const takes = lookupMax + time.Second
			s.cfg.Refers = slowRows(takes, &asked)
			s.age(uploadMax)
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.try(5)
			sleep(takes + after)
			asked.Store(false)
			s.q.Add(s.missed(5))
			sleep(takes)
			if asked.Load() != (after == lookupPause) {
				t.Errorf("asked: %t", asked.Load())
			}
		})
	}
}

func TestAnUnreadableStripeThatIsDeletedIsForgotten(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		var deleted atomic.Bool
		s.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
			return "b/k", !deleted.Load(), nil
		}
		s.Store(s.x, 0, 1, 2)
		s.try(3)
		deleted.Store(true)
		sleep(pauseMax)
		s.want("afterwards", Stats{Failed: 1, Gone: 1})
	})
}
