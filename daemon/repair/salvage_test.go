package repair

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/segment/format"
)

const agedCells = 5

// storeLong stores an old, referenced stripe with pieces of several cells. Disks 6 to 11 are empty.
func (s *scene) storeLong(code ashlar.Code) {
	s.Cluster = memdisks.New(12, []topology.DiskNum{0, 1, 2, 3, 4, 5})
	s.cfg.Maps, s.cfg.Dial, s.cfg.Refers = s.Map, s.Dial, rows(true, nil)
	s.cfg.Owner = func(ashlar.StripeID) (ashlar.Owner, bool, bool) { return s.x.Owner, true, true }
	s.x.Code, s.x.Bytes = code, uint32(code.K)*agedCells*format.CellBytes
	s.age(uploadMax)
	s.Store(s.x, []int{0, 1, 2, 3, 4, 5}[:code.Pieces()]...)
}

// wear damages piece i, and perhaps drains or replaces its disk. It reports whether the piece needs repair.
func (s *scene) wear(r *rand.Rand, i int) (damaged bool) {
	for range r.IntN(3) {
		s.Disks[i].DamageCell(s.x.Key(i), r.IntN(agedCells))
		damaged = true
	}
	if r.IntN(4) == 0 {
		s.Disks[i].Damage(s.x.Key(i), memdisks.Describe)
		damaged = true
	}
	switch n := r.IntN(10); {
	case n < 2 && damaged:
		s.SetLastResort(topology.DiskUp, i)
	case n < 5:
		s.SetLastResort(topology.DiskOut, i)
	case n == 5:
		s.SetState(topology.DiskOut, i)
	default:
		return damaged
	}
	s.Move(0, uint8(i), topology.DiskNum(6+i))
	return true
}

func TestAStripeIsRepairedIfEveryColumnHasKGoodCells(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1}, {K: 1, M: 2}, {K: 2, M: 1}, {K: 4, M: 2}} {
		for seed := range racetest.Scaled(integrationtest.Scaled[uint64](t, 40, 6), 2) {
			play(t, fmt.Sprint(code, " seed ", seed), func(t *testing.T, s *scene) {
				r := rand.New(rand.NewPCG(seed, 0))
				s.storeLong(code)
				if seed%2 == 0 { // one piece at a time, in several columns
					s.cfg.Memory = s.pool.Share(int64(2*(code.K+1)+agedCells) * format.CellBytes)
				}
				var reported []int
				for i := range code.Pieces() {
					if s.wear(r, i) {
						reported = append(reported, i)
					}
				}
				lost := false
				for cell := range agedCells {
					lost = lost || len(s.Readable(s.x, cell*format.CellBytes)) < int(code.K)
				}
				s.try(reported...)
				sleep(time.Minute)
				got := s.q.Stats()
				if lost != (got.Unreadable == 1) || lost != (got.Queued > 0) || !lost && got.Failed > 0 || len(s.Calls(memdisks.Delete)) > 0 {
					t.Fatalf("lost is %t, but the queue has %+v after the deletes %v", lost, got, s.Calls(memdisks.Delete))
				}
				for i, want := range s.x.Pieces() {
					data := s.Disks[s.Map().Groups[0].Disks[i]].Record(s.x.Key(i)).Data
					if (!lost || data != nil) && !bytes.Equal(data, want) {
						t.Errorf("piece %d is absent or wrong", i)
					}
				}
			})
		}
	}
}

func TestOneReportRepairsAllDamagedPieces(t *testing.T) {
	for _, write := range []ashlar.WriteID{1, ashlar.JournalWrite} {
		play(t, fmt.Sprint(write), func(t *testing.T, s *scene) {
			s.x.ID = ashlar.NewStripeID(s.x.Owner.Bucket, "k", 0, 0, write)
			s.storeLong(ashlar.Code{K: 4, M: 2})
			for i := range 6 {
				s.Disks[i].DamageCell(s.x.Key(i), i/2)
			}
			s.try(0)
			if survives := s.q.Stats().Survives; survives != nil && survives.Disks < 0 {
				t.Error("the stripe counts as lost")
			}
			sleep(time.Minute)
			for i := range 6 {
				s.wantPiece(i)
			}
		})
	}
}

func TestAStripeBeyondRepairIsNamedUntilItIsDeletedAndRarelyRead(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1}, {K: 4, M: 2}} {
		for _, state := range []topology.DiskState{topology.DiskUp, topology.DiskFailed} {
			play(t, fmt.Sprint(code, state), func(t *testing.T, s *scene) {
				s.storeLong(code)
				var deleted atomic.Bool
				s.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
					return "b/k", !deleted.Load(), nil
				}
				damaged := []int{0, 1, 2}[:code.M+1]
				for _, i := range damaged {
					s.Disks[i].DamageCell(s.x.Key(i), 1)
				}
				s.SetLastResort(state, damaged...)
				s.try(damaged...)
				once := len(s.Calls(memdisks.Read))
				for range 60 {
					sleep(time.Minute)
					if got := s.q.Stats(); !slices.Equal(got.Objects, []string{"b/k"}) {
						t.Fatalf("%+v", got)
					}
				}
				if reads := len(s.Calls(memdisks.Read)); reads > 8*once || len(s.Calls(memdisks.Append, memdisks.Delete)) > 0 {
					t.Errorf("%d reads in an hour, %d in an attempt, and %v", reads, once, s.Calls(memdisks.Append, memdisks.Delete))
				}
				deleted.Store(true)
				sleep(3 * pauseMax)
				if got := s.q.Stats(); got.Unreadable+got.Queued > 0 {
					t.Errorf("after the delete: %+v", got)
				}
			})
		}
	}
}

func TestReadOnlyDisksAreOnlySources(t *testing.T) {
	play(t, "they are not read while others suffice", func(t *testing.T, s *scene) {
		s.storeLong(ashlar.Code{K: 4, M: 2})
		s.SetLastResort(topology.DiskOut, 0)
		s.SetLastResort(topology.DiskUp, 1)
		s.Move(0, 0, 6)
		s.try(0)
		s.wantPiece(0)
		if reads := s.Calls(memdisks.Read); slices.ContainsFunc(reads, func(c memdisks.Call) bool { return c.Disk < 2 }) {
			t.Errorf("reads: %v", reads)
		}
	})
	play(t, "their damaged pieces wait", func(t *testing.T, s *scene) {
		s.storeLong(ashlar.Code{K: 1, M: 2})
		for i := range 3 {
			s.Disks[i].DamageCell(s.x.Key(i), i)
		}
		s.SetLastResort(topology.DiskFailed, 0, 1, 2)
		s.try(0, 1, 2)
		sleep(time.Minute)
		s.want("without another disk", Stats{Queued: 3})
	})
	play(t, "what was deleted does not return", func(t *testing.T, s *scene) {
		s.storeLong(ashlar.Code{K: 1})
		s.cfg.Refers = rows(false, nil)
		s.SetLastResort(topology.DiskOut, 0)
		s.Move(0, 0, 6)
		s.try(0)
		s.want("afterwards", dropped)
	})
}

func TestASalvagedPieceIsWrittenAgainIfItReadsBackDamaged(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.storeLong(ashlar.Code{K: 1, M: 1})
		s.Disks[0].DamageCell(s.x.Key(0), 0)
		s.Disks[1].DamageCell(s.x.Key(1), 1)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Read && len(s.Calls(memdisks.Append)) == 1 {
				s.Disks[0].DamageCell(s.x.Key(0), 1)
			}
			return nil
		})
		s.try(0)
		sleep(time.Minute)
		s.wantPiece(0)
		s.wantPiece(1)
	})
}

func TestPiecesOnReadOnlyHandoffDisksAreNotGone(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1}, {K: 1, M: 2}, {K: 4, M: 2}} {
		play(t, fmt.Sprint(code), func(t *testing.T, s *scene) {
			s.storeLong(code)
			s.x.ID = ashlar.NewStripeID(s.x.Owner.Bucket, "handed off", 0, 0, 2)
			s.Store(s.x, []int{6, 7, 8, 3, 4, 5}[:code.Pieces()]...)
			s.SetLastResort(topology.DiskOut, 6, 7, 8)
			s.try([]int{0, 1, 2}[:code.M+1]...)
			sleep(time.Minute)
			for i := range code.Pieces() {
				s.wantPiece(i)
			}
		})
	}
}
