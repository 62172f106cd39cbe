package rebuildtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/internal/clocktest"
	"ashlar/internal/extsort"
	"ashlar/internal/integrationtest"
	"ashlar/internal/seedtest"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/simdev"
)

var seeds = flag.Uint64("seeds", 6, "seeds of TestFaultsWithinABatchLoseNothing")

func (r *rig) replaceDrive(n int) {
	r.drives[n].log.Close()
	r.open(n, simdev.New(r.drives[n].Bytes(), 4096, 1), nil)
}

// cutPower keeps a random part of what the new disk and its index had not flushed.
func (r *rig) cutPower() {
	d := r.drives[6]
	index := d.index.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: r.random.IntN(101), RNG: r.random})
	d.Kill()
	r.stop()
	d.log.Close()
	r.open(6, d.Reboot(r.random.IntN(101)), index)
}

func TestFaultsWithinABatchLoseNothing(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		for n := range *seeds {
			faultsWithinABatch(t, seedtest.Seed(t)+n)
		}
	})
}

func faultsWithinABatch(t *testing.T, seed uint64) {
	t.Log("seed", seed)
	r := newServer(t, seed, 4*ashlar.MiB)
	defer r.close()
	r.fill(30, copies, 3000, true)
	r.fill(30, coded, 20_000, true)
	r.reassign([]topology.DiskState{topology.DiskOut, topology.DiskUp}[seed%2])
	r.start()
	r.await(1 + r.random.IntN(20))
	for flushes := r.drives[6].model.Counts().Flushes; r.drives[6].model.Counts().Flushes == flushes; {
		time.Sleep(time.Millisecond) // until a batch is written, and its flush has not ended
	}
	if seed/2%3 != 0 {
		second := r.random.IntN(6)
		r.drives[second].Kill()
		r.SetState(topology.DiskFailed, second)
	}
	if seed/2%3 != 1 {
		r.cutPower()
		for _, a := range r.await(0) {
			if !r.logs[6].Has(segment.Key{Stripe: a.Stripe, Piece: a.Index}) {
				t.Fatalf("%v was acknowledged, and is lost", a.PieceID)
			}
		}
		r.start()
	}
	time.Sleep(15 * time.Second)
	r.verify()
}

func TestEndangeredDataComesFirstAndTrashLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each = 100
		r := newRig(t, 1, 7, 6, 7, 16)
		r.fill(2*each, copies, 10, true)
		r.fill(each, ashlar.Code{K: 1, M: 1}, 10, true)
		r.trash = map[ashlar.WriteID]time.Time{}
		for _, s := range r.stripes[:each] {
			r.trash[s.ID.Write()] = time.Now().Add(time.Hour)
		}
		r.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append {
				time.Sleep(600 * time.Millisecond) // so that four are written at a time
			}
			return nil
		})
		r.reassign(topology.DiskOut)
		r.start()
		for n, a := range r.await(3 * each) {
			if written := slices.IndexFunc(r.stripes, func(s stored) bool { return s.ID == a.Stripe }); written/each != 2-n/each {
				t.Fatalf("stripe %d was rebuilt as number %d", written, n)
			}
		}
	})
}

func TestMorePiecesThanAListHoldsInMemory(t *testing.T) {
	integrationtest.Slow(t, "moves many pieces")
	for _, state := range []topology.DiskState{topology.DiskOut, topology.DiskUp} {
		for _, space := range []error{nil, errors.New("full")} {
			t.Run(fmt.Sprint(state, space), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					const pieces = extsort.ListMemoryLen + 500
					r := newRig(t, 1, 7, 6, 7, 8)
					asked := false
					r.tempSpace = func() error {
						asked = true
						return space
					}
					r.fill(pieces, ashlar.Code{K: 1, M: 1}, 10, true)
					r.reassign(state)
					r.start()
					r.await(pieces)
					r.verify()
					if !asked {
						t.Error("no list needed a file")
					}
				})
			})
		}
	}
}
