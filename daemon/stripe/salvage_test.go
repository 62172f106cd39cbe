package stripe

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/segment/format"
)

const agedCells = 10

// aged is a coordinator and one stripe on disks 0 to 5, in virtual time. Disks 6 to 11 are empty.
type aged struct {
	*memdisks.Cluster
	c      *Coordinator
	x      memdisks.Stripe
	layout ec.Layout
	extent ashlar.Extent
	data   []byte
	missed []int
}

func withAged(t *testing.T, code ashlar.Code, wide bool, test func(*testing.T, *aged)) {
	synctest.Test(t, func(t *testing.T) {
		a, pool := &aged{Cluster: memdisks.New(12, []topology.DiskNum{0, 1, 2, 3, 4, 5})}, buffer.NewPool()
		defer pool.Close()
		a.Edit(func(m *topology.Map) {
			m.Settings = topology.Settings{Large: code, Small: code, StripeBytes: 4 * ashlar.MiB, WideCells: wide}
		})
		memory := NewMemory(pool, 128*ashlar.MiB)
		a.c = New(Config{
			Maps: a.Map, Dial: a.Dial, Memory: memory,
			Missed: func(m Missed) { a.missed = append(a.missed, int(m.Index)) },
		})
		defer a.c.Close(t.Context())
		a.data = randomBytes(int(code.K)*agedCells*format.CellBytes-1000, 1)
		a.write(t)
		test(t, a)
		synctest.Wait()
		if used := memory.Read.Used() + memory.BriefRead.Used() + memory.Rebuild.Used(); used != 0 {
			t.Errorf("%d bytes of buffers have leaked", used)
		}
	})
}

func (a *aged) write(t *testing.T) {
	extent, err := a.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: int64(len(a.data))}, bytes.NewReader(a.data))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	s := extent.Stripe(ashlar.BucketID{}, "k", 0)
	a.extent, a.x, a.layout = extent, memdisks.Stripe{ID: s.ID, Code: s.Code}, ec.LayoutOf(s)
}

func (a *aged) read(t *testing.T, off, n int) error {
	body, err := a.c.ReadStripes(t.Context(), wire.ReadRequest{Key: "k", Extents: []ashlar.Extent{a.extent}, Off: uint64(off), Length: uint64(n)})
	if err != nil {
		return err
	}
	defer body.Close()
	got := make([]byte, n)
	if _, err = io.ReadFull(body, got); err == nil && !bytes.Equal(got, a.data[off:off+n]) {
		t.Fatalf("%d bytes from %d are wrong", n, off)
	}
	return err
}

// readable is the model: each byte is intact in its own piece, or its column in k pieces.
func (a *aged) readable(off, n int) bool {
	for s := range a.layout.Spans(off, n) {
		for at := s.Off - s.Off%format.CellBytes; at < s.Off+s.Bytes; at += format.CellBytes {
			if good := a.Readable(a.x, at); len(good) < int(a.x.Code.K) && !slices.Contains(good, s.Piece) {
				return false
			}
		}
	}
	return true
}

// wear damages piece i, and changes its disk and its position at random.
func (a *aged) wear(r *rand.Rand, i int) {
	key := a.x.Key(i)
	switch r.IntN(6) {
	case 0:
		a.Move(0, uint8(i), topology.DiskNum(6+i))
	case 1:
		a.Move(0, uint8(i), topology.DiskNum(6+i))
		a.Disks[6+i].Put(a.Disks[i].Record(key))
		a.Disks[6+i].DamageCell(key, r.IntN(agedCells))
	case 2: // only a search finds it
		a.Edit(func(m *topology.Map) { m.Groups[0].Disks[i] = topology.DiskNum(6 + i) })
	}
	for range r.IntN(3) {
		a.Disks[i].DamageCell(key, r.IntN(agedCells))
	}
	switch states, n := []topology.DiskState{topology.DiskUp, topology.DiskFailed, topology.DiskOut}, r.IntN(7); {
	case n < len(states):
		a.SetLastResort(states[n], i)
	case n == len(states):
		a.SetState(topology.DiskFailed, i)
	}
}

func TestARangeIsReadWheneverItsBytesAreRecoverable(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1}, {K: 1, M: 2}, {K: 2, M: 1}, {K: 4, M: 2}} {
		for seed := range racetest.Scaled(integrationtest.Scaled[uint64](t, 60, 6), 2) {
			withAged(t, code, seed%2 == 0, func(t *testing.T, a *aged) {
				r := rand.New(rand.NewPCG(seed, 0))
				for i := range code.Pieces() {
					a.wear(r, i)
				}
				off, n := 0, len(a.data)
				for range 6 {
					err, want := a.read(t, off, n), a.readable(off, n)
					if want != (err == nil) || err != nil && !ashlar.Is(err, ashlar.Unavailable) {
						t.Fatalf("%v, seed %d: %d bytes from %d are recoverable: %t; the read returns %v", code, seed, n, off, want, err)
					}
					off = r.IntN(len(a.data))
					n = 1 + r.IntN(len(a.data)-off)>>r.IntN(6)
				}
			})
		}
	}
}

func TestASalvagedReadReportsEveryDamagedPiece(t *testing.T) {
	withAged(t, ashlar.Code{K: 4, M: 2}, true, func(t *testing.T, a *aged) {
		for i := range 3 {
			a.Disks[i].DamageCell(a.x.Key(i), i)
		}
		if err := a.read(t, 0, len(a.data)); err != nil || !slices.Equal(a.missed, []int{0, 1, 2}) {
			t.Errorf("pieces %v are reported: %v", a.missed, err)
		}
	})
}

func TestALastResortIsNotReadWhileOthersSuffice(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1, M: 2}, {K: 4, M: 2}} {
		withAged(t, code, true, func(t *testing.T, a *aged) {
			a.SetLastResort(topology.DiskUp, 0)
			a.SetLastResort(topology.DiskFailed, 1)
			err := a.read(t, 0, len(a.data))
			if reads := a.Calls(memdisks.Read); err != nil || slices.ContainsFunc(reads, func(c memdisks.Call) bool { return c.Disk < 2 }) {
				t.Errorf("%v: reads %v: %v", code, reads, err)
			}
		})
	}
}

func TestSlowDisksThatAreNeededAreWaitedFor(t *testing.T) {
	for _, code := range []ashlar.Code{{K: 1}, {K: 1, M: 2}, {K: 4, M: 2}} {
		withAged(t, code, true, func(t *testing.T, a *aged) {
			a.SetLastResort(topology.DiskUp, 0, 1, 2)
			a.SetLastResort(topology.DiskFailed, 6, 7, 8, 9, 10, 11)
			a.Intercept(func(ctx context.Context, c memdisks.Call) error {
				if c.Op == memdisks.Append && c.Disk > 5 {
					t.Error("a failed disk is written to")
				}
				if c.Op != memdisks.Dial && c.Disk < 3 {
					return ashlar.Sleep(ctx, DefaultReadTimeout-time.Second)
				}
				return nil
			})
			a.write(t)
			for range 5 {
				if err := a.read(t, 0, len(a.data)); err != nil {
					t.Errorf("%v: %v", code, err)
				}
			}
		})
	}
}
