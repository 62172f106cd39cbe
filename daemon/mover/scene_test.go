package mover

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const pieceBytes = 1024

// scene is the mover of disk 0 among disks in memory, in virtual time. Group 0 is on disks 0 to 2,
// and group 1 on disks 3 to 5.
type scene struct {
	*memdisks.Cluster
	t *testing.T
	v *Mover
}

func play(t *testing.T, name string, test func(*testing.T, *scene)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, pool := &scene{Cluster: memdisks.New(hosts, []topology.DiskNum{0, 1, 2}, []topology.DiskNum{3, 4, 5}), t: t}, buffer.NewPool()
			s.v = New(Config{Maps: s.Map, Dial: s.Dial, Memory: pool.Share(4 * ashlar.MiB)})
			s.v.Add(s.Disks[0].ID, s.Disks[0])
			s.Stores[0].Stored = s.v.Stored
			t.Cleanup(func() {
				synctest.Wait()
				if s.v.cfg.Memory.Used() != 0 {
					t.Errorf("%d bytes of buffers have leaked", s.v.cfg.Memory.Used())
				}
				pool.Close()
			})
			test(t, s)
			synctest.Wait()
			if len(s.Leaked()) > 0 {
				t.Errorf("timers are left of %v", s.Leaked())
			}
		})
	})
}

// stripeOf returns stripe n of a group. Those of group 1 are displaced on disk 0.
func stripeOf(group, n byte) memdisks.Stripe {
	return memdisks.Stripe{ID: ashlar.StripeID{group<<7 | n}, Code: code, Bytes: pieceBytes, Owner: ashlar.Owner{Key: "k"}, Written: time.Now()}
}

// step makes the visits that are due.
func (s *scene) step() {
	s.v.follow(s.t.Context(), s.Map())
	for _, p := range s.v.due(time.Now()) {
		s.v.visit(s.t.Context(), p)
	}
}

// run starts the mover, and waits until it rests.
func (s *scene) run() {
	go s.v.Run(s.t.Context())
	synctest.Wait()
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// receive sends the first piece of a stripe to disk 0, as a coordinator does.
func (s *scene) receive(x memdisks.Stripe) {
	if err := s.Stores[0].PutPiece(context.Background(), &wire.Piece{
		PieceID: wire.PieceID{Stripe: x.ID}, Disk: s.Disks[0].ID, Epoch: s.Map().Epoch, Code: x.Code, StripeBytes: x.Bytes,
		Written: x.Written, Data: x.Pieces()[0],
	}); err != nil {
		s.t.Error(err)
	}
}

// want checks which disks have the first piece of a stripe.
func (s *scene) want(when string, x memdisks.Stripe, disks ...int) {
	s.t.Helper()
	if got := s.Holders(x.Key(0)); !slices.Equal(got, disks) {
		s.t.Errorf("%s: the piece is on %v, want %v; the mover says %+v", when, got, disks, s.v.Moves())
	}
}

func (s *scene) wantFilled(when string, positions int) {
	s.t.Helper()
	if got := s.v.Moves(); len(got.Filled) != positions {
		s.t.Errorf("%s: the mover says %+v, want %d filled positions", when, got, positions)
	}
}

// wantDisplaced checks what the mover says of disk 0. Bytes are -1 if it must not claim to know.
func (s *scene) wantDisplaced(when string, bytes int) {
	s.t.Helper()
	if got, known := s.v.Displaced(s.Disks[0].ID); known != (bytes >= 0) || known && got != uint64(bytes) {
		s.t.Errorf("%s: %d bytes are displaced, known %t; want %d", when, got, known, bytes)
	}
}
