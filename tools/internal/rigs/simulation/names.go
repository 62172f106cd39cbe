package simulation

// Hidden names: the cluster gets a names key, at its start or during an event. The model knows only contents and
// stripes, so every other property holds unchanged. The keys beside a disk's label are not part of its snapshots.

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/daemon/piece"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Unnamed is checked whenever a piece is stored.
const Unnamed Property = "(q) a disk shows no names, and a stripe keeps its owner"

// namesStream is the random stream that nothing else draws from.
const namesStream = 0x6e616d6573

// seedsWithNames are fixed seeds above olderSeeds, which were chosen for their schedules without hidden names.
var seedsWithNames = []uint64{
	125, 132, 133, 134, 144, 152, 174, 296, 441, 499, 1361, 1489, 2438, 3792, 5722, 5943, 7068, 9432, 9542, 9945, 9959,
	510467, 510682, 510736, 285604986, 651440003,
}

// simulatedKeys is what the gateways would create. Nothing opens its Sealed.
var simulatedKeys = topology.DiskKeys{Sealed: `{"format":1}`, Names: "a names key of exactly 32 bytes."}

// unlockBackup is an operator who has the keyring.
var unlockBackup = backup.WithKey([]byte(simulatedKeys.Names))

// hiding is the state of a run with hidden names. world.mu guards it.
type hiding struct {
	// keysOffered: a gateway gives the keys to a cluster map that lacks them.
	keysOffered bool
	// owners has the owner with which each stripe was first stored.
	owners    map[ashlar.StripeID]ashlar.Owner
	decrypter piece.Owners
}

func addHiddenNames(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, namesStream))
	if s.Seed <= olderSeeds || slices.Contains(seedsWithNames, s.Seed) {
		return
	}
	switch r.IntN(3) {
	case 0:
		s.Shape.HiddenNames = true
	case 1:
		e := Event{Kind: "hide-names", After: randomSpan(r) % reportLag, Count: 1, Pick: r.Uint64(), Requests: oneOf(r, 0, 4, 8)}
		s.insert(r.IntN(len(s.Events)+1), e)
	}
}

// hideNames does what the upgrade to a release with hidden names causes.
func (w *world) hideNames(choice) string {
	w.change(func() { w.keysOffered = true })
	w.wg.Go(func() {
		for w.ctx.Err() == nil {
			w.offerKeys()
			_ = ashlar.Sleep(w.ctx, w.gatewayPacer.Pause(time.Second))
		}
	})
	return "from now on"
}

// offerKeys makes one attempt, once the map lacks the names key.
func (w *world) offerKeys() {
	w.mu.Lock()
	operator, run := w.operator, w.operatorsRun
	w.mu.Unlock()
	m, err := operator.Wait(run.ctx, func(m *topology.Map) bool { return m.Formed() && m.NamesKey() == nil })
	w.mu.Lock()
	offered := w.keysOffered
	w.mu.Unlock()
	if err != nil || !offered {
		return
	}
	ctx, cancel := context.WithTimeout(run.ctx, requestTimeout)
	defer cancel()
	keys := simulatedKeys
	keys.Version = m.Keys.Version
	_ = w.watch(operator.SetDiskKeys(ctx, keys)) // it is repeated
}

// awaitHiddenNames is what a gateway of a new store does before its first write.
func (w *world) awaitHiddenNames() {
	w.hideNames(choice{})
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	for _, g := range w.gateways {
		if _, err := g.place.Wait(ctx, (*topology.Map).HidesNames); err != nil {
			w.fail(Unnamed, "a new cluster does not hide names: %v", err)
		}
	}
}

// storeKeys writes the keys of the cluster map to the disks of a host, and returns the newest that they have.
func (w *world) storeKeys(h *host, keys topology.DiskKeys) (held topology.DiskKeys) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range h.disks {
		if d.serves() {
			d.keysVersion = max(d.keysVersion, keys.Version)
			held.Version = max(held.Version, d.keysVersion)
		}
	}
	if held.Version != 0 {
		held.Stored, held.Sealed = held.Version, simulatedKeys.Sealed
	}
	return held
}

// namesKeyLocked returns what the root secret opens on the disks, or nil.
func (w *world) namesKeyLocked() []byte {
	if slices.ContainsFunc(w.disks, func(d *disk) bool { return d.keysVersion != 0 && !d.destroyed }) {
		return []byte(simulatedKeys.Names)
	}
	return nil
}

func (w *world) namesKey() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.namesKeyLocked()
}

// ownerOf returns the owner of a record, decrypted.
func (w *world) ownerOf(r *segment.Record) ashlar.Owner {
	if r.NamesKey == 0 {
		return r.Owner
	}
	owner, _ := w.decrypter.Of(&topology.Map{Keys: simulatedKeys}, r)
	return owner
}

// checkNames requires that no record has the names key, or another owner than its stripe. In a cluster that has
// always hidden names, none may show one. The caller holds mu.
func (w *world) checkNames(d *disk, r *segment.Record) {
	owner, problem := w.ownerOf(r), ""
	first, known := w.owners[r.Stripe]
	switch isMap := strings.HasPrefix(owner.Key, "map/"); {
	case bytes.Contains(r.Data, []byte(simulatedKeys.Names)):
		problem = "the names key"
	case r.NamesKey != 0 && known && (owner.Bucket != first.Bucket || owner.Key != first.Key):
		problem = fmt.Sprintf("the owner %+v instead of %+v", owner, first)
	case !w.shape.HiddenNames:
	case !r.Stripe.IsJournal() && r.NamesKey == 0 && owner != ashlar.Owner{}:
		problem = "the object key " + owner.Key
	case r.Stripe.IsJournal() && !isMap && bytes.Contains(r.Data, []byte(bucket)): // the cluster has that name too
		problem = "the name of the bucket"
	}
	if problem != "" {
		w.failLocked(Unnamed, "piece %v is written to %s with %s", r.Key, d.name, problem)
	}
	if !known && owner != (ashlar.Owner{}) {
		w.owners[r.Stripe] = owner
	}
}
