package mover

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
)

func TestHandedOffPiecesAreNotReadWhileTheirPositionIsFull(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		const stripes = 100
		for n := range byte(stripes) {
			s.Store(stripeOf(1, n), 0)
		}
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append {
				return ashlar.E("test", "", ashlar.Full, nil)
			}
			return nil
		})
		s.step()
		if reads := len(s.Calls(memdisks.Read)); reads == 0 || reads > stripes/4 {
			t.Errorf("%d pieces are read", reads)
		}
		s.wantDisplaced("while it is full", -1)
		s.Intercept(func(context.Context, memdisks.Call) error { return nil })
		sleep(time.Minute)
		s.step()
		for n := range byte(stripes) {
			s.want("once it has space", stripeOf(1, n), 3)
		}
	})
}
