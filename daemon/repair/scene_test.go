package repair

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const pieceBytes = 1024

// scene is a queue and one 4+2 stripe, in virtual time. Disks 0 to 5 are its positions.
type scene struct {
	*memdisks.Cluster
	t    *testing.T
	x    memdisks.Stripe
	cfg  Config
	pool *buffer.Pool
	q    *Queue

	mu  sync.Mutex
	log strings.Builder
}

func play(t *testing.T, name string, test func(*testing.T, *scene)) { playOn(t, name, disks, test) }

func playOn(t *testing.T, name string, disks int, test func(*testing.T, *scene)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, inScene(disks, test)) })
}

func inScene(disks int, test func(*testing.T, *scene)) func(*testing.T) {
	return func(t *testing.T) {
		s := &scene{Cluster: memdisks.New(disks, []topology.DiskNum{0, 1, 2, 3, 4, 5}), t: t, pool: buffer.NewPool()}
		s.x = memdisks.Stripe{ID: ashlar.StripeID{1}, Code: ashlar.Code{K: 4, M: 2}, Bytes: 4 * pieceBytes, Owner: ashlar.Owner{Bucket: ashlar.BucketID{7}, Key: "k"}, Written: time.Now()}
		s.cfg = Config{Dir: "repair", FS: vfs.NewMem(), Maps: s.Map, Dial: s.Dial, Memory: s.pool.Share(4 * ashlar.MiB), Log: slog.New(slog.NewTextHandler(s, nil))}
		defer s.pool.Close()
		defer s.close()
		test(t, s)
	}
}

func (s *scene) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

// logged counts a string in the log.
func (s *scene) logged(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.log.String(), text)
}

// open opens the queue, or closes and reopens it. The worker is then in the gap after its first round.
func (s *scene) open() {
	s.t.Helper()
	s.close()
	var err error
	if s.q, err = Open(s.cfg); err != nil {
		s.t.Fatal(err)
	}
	synctest.Wait()
}

func (s *scene) close() {
	if s.q == nil {
		return
	}
	if err := s.q.Close(); err != nil || s.cfg.Memory.Used() != 0 {
		s.t.Errorf("%d bytes of buffers are in use after Close: %v", s.cfg.Memory.Used(), err)
	}
}

// age sets how old the stripe is at the attempt that try waits for.
func (s *scene) age(d time.Duration) { s.x.Written = time.Now().Add(gapMin - d) }

// missed is a report of the consistency check, which has no owner.
func (s *scene) missed(i int) stripe.Missed {
	return stripe.Missed{PieceID: wire.PieceID{Stripe: s.x.ID, Index: uint8(i)}, Code: s.x.Code, StripeBytes: s.x.Bytes, Written: s.x.Written}
}

// owned is a report of a coordinator.
func (s *scene) owned(i int) stripe.Missed {
	miss := s.missed(i)
	miss.Owner = s.x.Owner
	return miss
}

// try opens the queue, reports pieces, and waits for the first attempt.
func (s *scene) try(pieces ...int) {
	s.open()
	for _, i := range pieces {
		s.q.Add(s.missed(i))
	}
	sleep(gapMin)
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// The outcomes of an attempt at one piece.
var (
	repaired   = Stats{Repaired: 1, Bytes: pieceBytes}
	dropped    = Stats{Gone: 1}
	failed     = Stats{Queued: 1, Failed: 1}
	unreadable = Stats{Queued: 1, Failed: 1, Unreadable: 1, Objects: []string{"b/k"}}
)

func (s *scene) want(when string, want Stats) {
	s.t.Helper()
	got := s.q.Stats()
	if len(got.UnreadableIDs) == int(got.Unreadable) && (got.Survives == nil) == (got.Queued == 0) {
		got.UnreadableIDs, got.Survives = nil, nil
	}
	if !reflect.DeepEqual(got, want) {
		s.t.Errorf("%s:\n got %+v\nwant %+v", when, got, want)
	}
}

// wantPiece checks that piece i is intact at its position.
func (s *scene) wantPiece(i int) {
	s.t.Helper()
	got := s.Disks[s.Map().Groups[0].Disks[i]].Record(s.x.Key(i))
	if !bytes.Equal(got.Data, s.x.Pieces()[i]) || got.Owner != s.x.Owner || !got.Written.Equal(s.x.Written) {
		s.t.Errorf("piece %d has %d bytes, owner %v and time %v, or wrong bytes", i, len(got.Data), got.Owner, got.Written)
	}
}

type lookup = func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error)

func rows(refer bool, err error) lookup {
	return func(_ context.Context, _ ashlar.StripeID, o ashlar.Owner) (string, bool, error) {
		return "b/" + cmp.Or(o.Key, "?"), refer, err
	}
}

func keepAll(context.Context, ashlar.BucketID, string) error { return memdisks.ErrInjected }
