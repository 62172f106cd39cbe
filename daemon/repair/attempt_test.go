package repair

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/ec"
	"ashlar/placement/topology"
)

func TestARepairSurvivesTheFailureOfAnyCall(t *testing.T) {
	var calls []memdisks.Call
	play(t, "none", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.try(5)
		s.want("at once", repaired)
		calls = s.Calls()
		if len(s.Leaked()) > 0 {
			t.Errorf("timers are left of %v", s.Leaked())
		}
		if slices.ContainsFunc(s.Calls(memdisks.Read), func(c memdisks.Call) bool { return c.Bytes != pieceBytes }) {
			t.Errorf("a short piece is not read at once: %v", s.Calls(memdisks.Read))
		}
	})
	for _, call := range calls {
		play(t, fmt.Sprint(call), func(t *testing.T, s *scene) {
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.Fail(call)
			s.try(5)
			want := repaired
			// Another source replaces one that cannot be read. Nothing replaces the target, or the last look at a source.
			if s.q.Stats().Failed > 0 || call.Disk == 5 || call.Op == memdisks.Has {
				s.want("at first", failed)
				if s.logged("injected") != 1 {
					t.Error("the log does not name the cause")
				}
				want.Failed = 1
				if s.Disks[5].Has(s.x.Key(5)) {
					want = Stats{Present: 1, Failed: 1}
				}
			}
			sleep(pauseMin + 2*gapMin)
			s.want("in the end", want)
			s.wantPiece(5)
		})
	}
}

func TestAPieceThatIsReadBackChangedStaysQueued(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if r := s.Disks[5].Record(s.x.Key(5)); r.Data != nil && call.Op == memdisks.Read {
				r.Data[pieceBytes-1]++
				s.Disks[5].Put(r)
			}
			return nil
		})
		s.try(5)
		s.want("afterwards", failed)
	})
}

func TestOnlyAPieceThatIsAbsentOrDamagedIsRebuilt(t *testing.T) {
	for damage, want := range map[memdisks.Op]Stats{"": {Present: 1}, memdisks.Read: repaired, memdisks.Describe: repaired} {
		play(t, string(damage), func(t *testing.T, s *scene) {
			s.Store(s.x, 0, 1, 2, 3, 4, 5)
			s.Disks[5].Damage(s.x.Key(5), damage)
			s.try(5)
			s.want("afterwards", want)
			s.wantPiece(5)
		})
	}
	play(t, "its host does not send the header", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4, 5)
		s.FailAll(memdisks.Describe, 5)
		s.try(5)
		s.want("afterwards", Stats{Present: 1})
	})
	play(t, "the disk of another piece is offline", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3)
		s.SetState(topology.DiskFailed, 4)
		s.try(4, 5)
		s.want("at first", Stats{Queued: 1, Repaired: 1, Bytes: pieceBytes})
		sleep(time.Hour)
		s.SetState(topology.DiskUp, 4)
		sleep(mapPoll)
		s.want("as soon as it is back", Stats{Repaired: 2, Bytes: 2 * pieceBytes})
	})
}

// Disk 5 has the piece, and fails to read it until it is written again.
func TestAPieceThatCannotBeReadIsRebuiltAtTheThirdAttempt(t *testing.T) {
	for _, previous := range []bool{false, true} {
		play(t, fmt.Sprint("on the previous disk ", previous), func(t *testing.T, s *scene) {
			s.Store(s.x, 0, 1, 2, 3, 4, 5)
			if previous {
				s.Move(0, 5, 6)
			}
			s.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Read && call.Disk == 5 && len(s.Calls(memdisks.Append)) == 0 {
					return memdisks.ErrInjected
				}
				return nil
			})
			s.try(5)
			sleep(time.Minute)
			s.want("in the end", Stats{Repaired: 1, Bytes: pieceBytes, Failed: 2})
		})
	}
}

func TestShortMemoryShortensReadsAndThenRepairsOnePieceAtATime(t *testing.T) {
	const size = 4 * ec.Cell
	need := func(column int, pieces int64) int64 { return 5*buffer.Size(column) + pieces*buffer.Size(size) }
	for _, c := range []struct {
		memory int64
		read   int
		pieces uint64 // of two, in the first attempt
	}{
		{need(size, 2), size, 2},
		{need(size, 2) - 1, size / 2, 2},
		{need(ec.Cell, 2), ec.Cell, 2},
		{need(ec.Cell, 2) - 1, ec.Cell, 1},
		{need(ec.Cell, 1), ec.Cell, 1},
		{need(ec.Cell, 1) - 1, 0, 0},
	} {
		play(t, fmt.Sprint(c.memory), func(t *testing.T, s *scene) {
			s.x.Bytes, s.cfg.Memory = 4*size, s.pool.Share(c.memory)
			s.Store(s.x, 0, 1, 2, 3)
			s.try(4, 5)
			longest := 0
			for _, call := range s.Calls(memdisks.Read) {
				longest = max(longest, call.Bytes)
			}
			if got := s.q.Stats(); longest != c.read || got.Repaired != c.pieces || got.Failed > 0 != (c.pieces == 0) {
				t.Errorf("%+v with reads of %d bytes, want %+v", got, longest, c)
			}
			sleep(2 * pauseMin)
			if c.pieces > 0 {
				s.wantPiece(4)
				s.wantPiece(5)
			}
		})
	}
}

// The budget starts with one second's worth.
func TestEveryByteCountsAgainstTheBudget(t *testing.T) {
	for name, c := range map[string]struct {
		disks  []int
		pieces time.Duration
	}{
		"four sources, the write and the read back": {[]int{0, 1, 2, 3, 4}, 6},
		"a piece that is there":                     {[]int{0, 1, 2, 3, 4, 5}, 1},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.cfg.BytesPerSecond = pieceBytes / 2
			s.Store(s.x, c.disks...)
			s.try(5)
			sleep((2*c.pieces-1)*time.Second - time.Millisecond)
			s.want("a moment before", Stats{Queued: 1})
			sleep(2 * time.Millisecond)
			if s.q.Stats().Queued != 0 {
				t.Errorf("a moment after: %+v", s.q.Stats())
			}
		})
	}
	for _, c := range []struct {
		pieces  float64 // that the budget allows in stripeMax
		written bool
	}{{4.5, false}, {5.5, true}} {
		play(t, fmt.Sprint(c), func(t *testing.T, s *scene) {
			s.cfg.BytesPerSecond = int(c.pieces * pieceBytes / stripeMax.Seconds())
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.try(5)
			sleep(stripeMax)
			s.want("at its deadline", failed)
			if s.Disks[5].Has(s.x.Key(5)) != c.written {
				t.Errorf("written: %t", !c.written)
			}
		})
	}
}

func TestAStripeThatFailsRestsLongerEachTime(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.FailAll(memdisks.Append, 5)
		s.open()
		sleep(time.Hour) // the pauses of an idle queue do not delay the first retry
		s.q.Add(s.missed(5))
		var pauses []time.Duration
		for last, seen := time.Now(), 1; len(pauses) < 4 && time.Since(last) < pauseMax; {
			s.Edit(func(*topology.Map) {}) // new maps do not shorten them
			sleep(mapPoll)
			if int(s.q.Stats().Failed) > seen {
				pauses, last, seen = append(pauses, time.Since(last).Truncate(time.Second)), time.Now(), seen+1
			}
		}
		if want := []time.Duration{pauseMin, 2 * pauseMin, 4 * pauseMin, 8 * pauseMin}; !slices.Equal(pauses, want) {
			t.Errorf("pauses %v, want %v", pauses, want)
		}
	})
	for _, afterAMap := range []bool{false, true} {
		play(t, fmt.Sprint("the first retry, after a new map ", afterAMap), func(t *testing.T, s *scene) {
			s.Store(s.x, 0, 1, 2, 3, 4)
			s.FailAll(memdisks.Append, 5)
			s.open()
			if afterAMap {
				s.SetState(topology.DiskFailed, 5)
				s.q.Add(s.missed(5))
			}
			sleep(time.Hour)
			if afterAMap {
				s.SetState(topology.DiskUp, 5)
			} else {
				s.q.Add(s.missed(5))
			}
			sleep(mapPoll + pauseMin + gapMin)
			s.want("after the shortest pause", Stats{Queued: 1, Failed: 2})
		})
	}
}

func TestCloseInterruptsAndAwaitsItsCalls(t *testing.T) {
	play(t, "a repair", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.Intercept(func(ctx context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		s.try(5)
		s.close()
		s.want("after Close", Stats{Queued: 1})
		s.Intercept(nil)
		s.open()
		s.want("after a restart", repaired)
	})
	play(t, "a lookup", func(t *testing.T, s *scene) {
		var returned atomic.Bool
		s.cfg.Refers = slowRows(time.Second, &returned)
		s.Store(s.x, 0, 1, 2, 3)
		s.SetState(topology.DiskFailed, 4, 5)
		s.try(4, 5)
		s.q.Stats() // asks whether the stripe is at risk
		sleep(time.Millisecond)
		s.close()
		if !returned.Load() {
			t.Error("Close has returned during a lookup")
		}
	})
}

func TestAWriteThatFailsEndsTheAttempt(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3)
		s.FailAll(memdisks.Append, 4)
		s.try(4, 5)
		s.want("afterwards", Stats{Queued: 2, Failed: 1})
	})
}

func TestAPieceIsNotWrittenWithoutItsOwnerWhileASourceMayKnowThat(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(s.x, 0, 1, 2, 3)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Describe {
				return memdisks.ErrInjected
			}
			return nil
		})
		s.try(4)
		s.want("while no source sends its header", failed)
		s.Intercept(nil)
		sleep(pauseMax)
		s.wantPiece(4)
	})
}
