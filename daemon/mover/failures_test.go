package mover

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/rollcall"
	"ashlar/placement/topology"
)

// wantStalled checks that the mover has kept its copy, and names the cause.
func (s *scene) wantStalled(x memdisks.Stripe, cause string) {
	s.t.Helper()
	if got := s.v.Moves(); !strings.Contains(got.Stalled, cause) || !s.Disks[0].Has(x.Key(0)) {
		s.t.Errorf("the piece is on %v, and the mover says %+v; want %q", s.Holders(x.Key(0)), got, cause)
	}
	s.wantDisplaced("after a failure", -1)
}

func TestAMoveSurvivesTheFailureOfAnyCall(t *testing.T) {
	for _, atDestination := range []string{"nothing", "a copy", "a damaged copy"} {
		prepare := func(s *scene) memdisks.Stripe {
			x := stripeOf(1, 1)
			s.Store(x, 0)
			if atDestination != "nothing" {
				s.Store(x, 3)
			}
			if atDestination == "a damaged copy" {
				s.Disks[3].Damage(x.Key(0), memdisks.Read)
			}
			s.v.follow(s.t.Context(), s.Map())
			s.Intercept(nil)
			return x
		}
		finish := func(s *scene, x memdisks.Stripe) {
			want := s.Disks[0].Record(x.Key(0))
			time.Sleep(backoff.Min)
			s.step()
			s.want("in the end", x, 3)
			s.wantDisplaced("in the end", 0)
			if got := s.Disks[3].Record(x.Key(0)); !slices.Equal(got.Data, x.Pieces()[0]) || want.Data != nil && got.Owner != want.Owner {
				s.t.Errorf("the position has %+v", got)
			}
		}
		var calls []memdisks.Call
		play(t, atDestination, func(t *testing.T, s *scene) {
			finish(s, prepare(s))
			calls = s.Calls()
			if slices.ContainsFunc(s.Calls(memdisks.Read), func(c memdisks.Call) bool { return c.Bytes != pieceBytes }) {
				t.Errorf("a short piece is not read at once: %v", s.Calls(memdisks.Read))
			}
		})
		for _, call := range calls {
			play(t, fmt.Sprint(atDestination, call), func(t *testing.T, s *scene) {
				x := prepare(s)
				s.Fail(call)
				s.step()
				// If the destination does not say what it has, the piece is simply copied.
				if call.Repeat > 0 || call.Op != memdisks.Dial && call.Op != memdisks.Has {
					s.wantStalled(x, memdisks.ErrInjected.Error())
				}
				finish(s, x)
			})
		}
	}
}

func TestAMoveWaitsForWhatItNeeds(t *testing.T) {
	shortMemory := func(s *scene, _ memdisks.Stripe) { s.v.cfg.Memory = buffer.NewPool().Share(1) }
	for name, c := range map[string]struct {
		prepare func(*scene, memdisks.Stripe)
		cause   string
	}{
		"the metadata": {func(s *scene, _ memdisks.Stripe) {
			s.v.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (bool, error) { return false, memdisks.ErrInjected }
		}, "injected"},
		"its budget": {func(s *scene, _ memdisks.Stripe) {
			s.v.cfg.Spend = func(_ context.Context, bytes int) error { return fmt.Errorf("no %d bytes", bytes) }
		}, "no 1024 bytes"},
		"memory for a copy":   {shortMemory, "buffer: lease"},
		"memory for a check":  {func(s *scene, x memdisks.Stripe) { shortMemory(s, x); s.Store(x, 3) }, "buffer: lease"},
		"moves to be resumed": {func(s *scene, _ memdisks.Stripe) { s.Edit(func(m *topology.Map) { m.Settings.MovesPaused = true }) }, "paused"},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			x := stripeOf(1, 1)
			s.Store(x, 0)
			c.prepare(s, x)
			s.step()
			s.wantStalled(x, c.cause)
			if len(s.Calls(memdisks.Append)) > 0 {
				t.Error("the piece was sent")
			}
		})
	}
}

func TestEveryByteOfALongCopyIsCompared(t *testing.T) {
	const size = 2*columnBytes + 4096
	for _, at := range []int{0, columnBytes, size - 1} {
		play(t, fmt.Sprint(at), func(t *testing.T, s *scene) {
			x := stripeOf(1, 1)
			x.Bytes = size
			s.Store(x, 0)
			s.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Read && call.Disk == 3 {
					changed := s.Disks[0].Record(x.Key(0))
					changed.Data[at]++
					s.Disks[3].Put(changed)
				}
				return nil
			})
			s.step()
			s.wantStalled(x, "d3 has other bytes")
		})
	}
}

func TestAVisitThatCannotListItsPiecesFillsNothing(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x := stripeOf(0, 1)
		s.Store(x, 0)
		s.Move(0, 0, 4)
		s.Fail(memdisks.Call{Op: memdisks.List, Repeat: 1})
		s.step()
		s.wantStalled(x, "injected")
		s.wantFilled("afterwards", 0)
	})
}

func TestJournalPiecesStayUntilTheJournalIsListed(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x, listed := stripeOf(1, 1), false
		for n := 0; !x.ID.IsJournal() || x.ID.Group(1) != 1; n++ {
			x.ID = ashlar.NewStripeID(ashlar.JournalBucket(), fmt.Sprint(n), 0, 0, ashlar.JournalWrite)
		}
		s.v.cfg.JournalListed = func(ashlar.DiskID) bool { return listed }
		s.Store(x, 0)
		s.step()
		s.wantStalled(x, "journal on d0")
		listed = true
		time.Sleep(backoff.Min)
		s.step()
		s.want("after the listing", x, 3)
	})
}

// The local piece vanishes while it is copied. The new copy may then be the only one.
func TestACopyIsTakenBackOnlyIfNoRowRefersToIt(t *testing.T) {
	for name, c := range map[string]struct {
		refers bool
		err    error
		disks  []int
	}{"no row": {}, "a row": {true, nil, []int{3}}, "no response": {false, memdisks.ErrInjected, []int{3}}} {
		play(t, name, func(t *testing.T, s *scene) {
			x := stripeOf(1, 1)
			s.Store(x, 0)
			var lookups []context.Context
			s.v.cfg.Refers = func(ctx context.Context, _ ashlar.StripeID, _ ashlar.Owner) (bool, error) {
				lookups = append(lookups, ctx)
				if s.Disks[0].Has(x.Key(0)) {
					return true, nil
				}
				return c.refers, c.err
			}
			s.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append {
					s.Disks[0].Lose(x.Key(0))
				}
				return nil
			})
			s.step()
			s.want("afterwards", x, c.disks...)
			if slices.ContainsFunc(lookups, func(ctx context.Context) bool { return ctx.Err() == nil }) {
				t.Error("the timer of a lookup is left")
			}
		})
	}
}

func TestOnlyOldPiecesWithoutARowAreLeftBehind(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		young, old := stripeOf(1, 1), stripeOf(1, 2)
		young.Written, old.Written = young.Written.Add(-DefaultYoung), old.Written.Add(-DefaultYoung-1)
		s.Store(young, 0)
		s.Store(old, 0)
		var offers [][]rollcall.Held
		s.v.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (bool, error) { return false, nil }
		s.v.cfg.Leftover = func(_ context.Context, all []rollcall.Held) { offers = append(offers, slices.Clone(all)) }
		s.step()
		s.want("young", young, 3)
		s.want("old", old, 0)
		s.wantDisplaced("with only an orphan", 0)
		want := []rollcall.Held{{Disk: s.Disks[0].ID, Code: code, Bytes: pieceBytes, Written: old.Written}}
		want[0].Stripe = old.ID
		for n, pause := range []time.Duration{leftoverPause - 1, 1} {
			time.Sleep(pause)
			s.step()
			if !reflect.DeepEqual(offers, slices.Repeat([][]rollcall.Held{want}, n+1)) {
				t.Errorf("after %v more, the orphan search was given %+v", pause, offers)
			}
		}
		s.Disks[0].Lose(old.Key(0))
		time.Sleep(leftoverPause)
		s.step()
		if len(offers) != 2 {
			t.Errorf("the orphan search was given %+v", offers[2:])
		}
	})
}

func TestLeftCountsWhatHasNotArrived(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		for n := range byte(5) {
			s.Store(stripeOf(1, n), 0)
		}
		s.Store(stripeOf(1, 1), 3)
		failing := stripeOf(1, 2).Key(0)
		var left []uint64
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			time.Sleep(time.Second) // so that one piece moves at a time
			if call.Op != memdisks.Append {
				return nil
			}
			s.wantDisplaced("during a visit", -1)
			left = append(left, s.v.Moves().Left/pieceBytes)
			if call.Key == failing {
				return memdisks.ErrInjected
			}
			return nil
		})
		s.step()
		if got := s.v.Moves(); !slices.Equal(left, []uint64{4, 3, 3, 2}) || got.Left != pieceBytes || got.Done != 3*pieceBytes {
			t.Errorf("pieces left before each copy: %v; in the end %+v", left, got)
		}
		if bytes, _ := s.v.Displaced(s.Disks[0].ID); bytes != pieceBytes {
			t.Errorf("%d bytes are displaced", bytes)
		}
	})
}

func TestFreeDeletesOnlyDisplacedPieces(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x := stripeOf(0, 1)
		s.Store(x, 0, 0)
		s.FailAll(memdisks.Delete, 0)
		if err := s.v.Free(t.Context(), x.ID, code); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("with a disk that fails: %v", err)
		}
		s.Intercept(nil)
		if err := s.v.Free(t.Context(), x.ID, code); err != nil || !s.Disks[0].Has(x.Key(0)) || s.Disks[0].Has(x.Key(1)) {
			t.Errorf("%v after %v", err, s.Calls())
		}
	})
}
