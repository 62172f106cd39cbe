package stripe

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// A piece counts only if a disk has it, wherever it has failed: on its disk, on the way, or in a relay.
// Each other piece of an acknowledged write is queued for repair. No disk is spare, so a full one fails the write.
func TestDirectWritesCountOnlyStoredPieces(t *testing.T) {
	const pieces = 12
	linkErrors := []ashlar.Kind{ashlar.Unavailable, ashlar.Busy, ashlar.Denied, ashlar.Stale, ashlar.Corrupt}
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withWriter(t, pieces, 8*ashlar.MiB, func(t *testing.T, k *cluster, g *writingGateway) {
				rnd, ack, needed := rand.New(rand.NewPCG(seed, 0)), wire.AckQuorum, 10
				if seed%5 == 0 {
					ack, needed = wire.AckAll, pieces
				}
				var failing []uint8
				onLink, full := map[uint8]error{}, false
				for _, i := range rnd.Perm(pieces)[:seed%4] {
					failing = append(failing, uint8(i))
					if how := rnd.IntN(len(linkErrors) + 2); how < len(linkErrors) {
						onLink[uint8(i)] = ashlar.E("link", "", linkErrors[how], nil)
					} else {
						f := []fault{{dead: true}, {full: true}}[how-len(linkErrors)]
						k.disks[i].set(f)
						k.edit(func(m *topology.Map) { m.Disks[i].NearlyFull = f.full })
						full = full || f.full
					}
				}
				slices.Sort(failing)
				g.link = func(_ context.Context, _ ashlar.HostID, p *wire.NewPiece) error {
					if p == nil {
						return nil
					}
					return onLink[p.Index]
				}

				data := randomBytes(testStripe, 1)
				ext, accepted, err := g.try(ack, len(data), bytes.NewReader(data))
				if !accepted || (err == nil) != (pieces-len(failing) >= needed && !full) {
					t.Fatalf("pieces %v fail, and %d are needed: accepted %t, %v", failing, needed, accepted, err)
				}
				if err != nil {
					return
				}
				if queued := slices.Compact(k.reported()); !slices.Equal(queued, failing) || k.stored() != pieces-len(failing) {
					t.Errorf("pieces %v fail: %d are stored, and %v queued for repair", failing, k.stored(), queued)
				}
				k.mustRead(t, "k", data, 0, len(data), ext)
			})
		})
	}
}
