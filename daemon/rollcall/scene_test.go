package rollcall

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/placement/topology"
)

// scene is the consistency check of disk 0 among disks in memory, in virtual time. Its four
// placement groups are all on disks 0 to 2, and its stripes are three copies.
type scene struct {
	*memdisks.Cluster
	t *testing.T
	r *Roll

	mu       sync.Mutex
	reported []stripe.Missed
}

func play(t *testing.T, name string, test func(*testing.T, *scene)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &scene{Cluster: memdisks.New(6, slices.Repeat([][]topology.DiskNum{{0, 1, 2}}, 4)...), t: t}
			s.r = New(Config{
				Dir: "state", FS: vfs.NewMem(), Maps: s.Map, Dial: s.Dial, LastDataCheck: func(context.Context) time.Time { return time.Now() },
				Missing: func(m stripe.Missed) bool {
					s.mu.Lock()
					defer s.mu.Unlock()
					s.reported = append(s.reported, m)
					return true
				},
			})
			s.r.Add(s.Disks[0].ID, s.Disks[0])
			test(t, s)
		})
	})
}

// store puts stripe n of a group on some disks.
func (s *scene) store(group, n byte, age time.Duration, disks ...int) memdisks.Stripe {
	x := memdisks.Stripe{ID: ashlar.StripeID{group << 6, n}, Code: ashlar.Code{K: 1, M: 2}, Bytes: 64, Owner: ashlar.Owner{Key: "k"}, Written: time.Now().Add(-age)}
	s.Store(x, disks...)
	return x
}

// want checks what was reported since the last call: the group, the stripe and the position of each piece.
func (s *scene) want(when string, want ...[3]byte) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	var got [][3]byte
	for _, m := range s.reported {
		got = append(got, [3]byte{m.Stripe[0] >> 6, m.Stripe[1], m.Index})
	}
	s.reported = nil
	if !slices.Equal(got, want) {
		s.t.Errorf("%s: reported %v, want %v", when, got, want)
	}
}

func (s *scene) compareFills() { s.r.compareFills(s.t.Context(), s.Map(), time.Now()) }

func noneWaits(ashlar.GroupID, int) bool { return false }

func (s *scene) wantCompared(when string, positions int) {
	s.t.Helper()
	if got, epoch := s.r.Compared(noneWaits); len(got) != positions || epoch != s.Map().Epoch {
		s.t.Errorf("%s: %v is compared at epoch %d, want %d positions", when, got, epoch, positions)
	}
}

// compareAll compares every settled stripe.
func (s *scene) compareAll() *comparison {
	c := s.r.newComparison(scope{m: s.Map(), settled: time.Now().Add(-DefaultSettle)})
	c.compareIndexes(s.t.Context(), time.Time{}, func(int) {})
	return c
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
