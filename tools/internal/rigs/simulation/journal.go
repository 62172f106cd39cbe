package simulation

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/recovery/journalread"
)

// journal returns what a recovery would find on the disks that exist, but for some.
func (w *world) journal(without ...*disk) *journalread.Set {
	w.mu.Lock()
	defer w.mu.Unlock()
	set := journalread.NewSet(w.namesKeyLocked())
	for _, d := range w.disks {
		if d.destroyed || slices.Contains(without, d) {
			continue
		}
		for _, r := range d.pieces {
			set.Add(journalread.Piece{
				Stripe: r.Stripe, Index: r.Piece, Code: r.Code, StripeBytes: r.StripeBytes, Owner: r.Owner,
				Read: func(context.Context) ([]byte, error) { return r.Data, nil },
			})
		}
	}
	return set
}

// weakestStripe returns the disks of the readable journal stripe that lacks the most pieces, if one lacks any.
func (w *world) weakestStripe() (weakest []*disk) {
	w.mu.Lock()
	defer w.mu.Unlock()
	holders, codes := map[ashlar.StripeID][]*disk{}, map[ashlar.StripeID]ashlar.Code{}
	for _, d := range w.disks {
		for key, r := range d.pieces {
			if key.Stripe.IsJournal() && !d.destroyed && !slices.Contains(holders[key.Stripe], d) {
				holders[key.Stripe], codes[key.Stripe] = append(holders[key.Stripe], d), r.Code
			}
		}
	}
	most := 0
	for id, disks := range holders {
		if lacks := codes[id].Pieces() - len(disks); lacks > most && lacks <= int(codes[id].M) {
			weakest, most = disks, lacks
		}
	}
	return weakest
}

// disasterEvery is how many seeds have one that ends with the loss of all metadata.
const disasterEvery = 4

// loseAllMetadata cuts the power of a healthy cluster, erases every state directory and the placement
// quorum, and recovers from the journal on all disks but m. Every response must still be true.
func (w *world) loseAllMetadata() {
	m := w.operator.Map()
	if !w.restorable() {
		return
	}
	w.setPace(fullPace, time.Time{})
	r := w.fork()
	w.requests(r, 4, time.Second)
	w.clients.Wait()
	// The last pieces land meanwhile. The tests of the journal check shards that have no lag.
	time.Sleep(journalLagMax)
	w.awaitSplitters()
	w.note("all metadata is lost")
	w.change(func() { w.count("loss of all metadata", nil) })
	w.eraseQuorum()
	for _, h := range w.hosts {
		w.change(func() { h.eraseState() })
	}
	missing := w.weakestStripe()
	for _, i := range r.Perm(len(w.disks)) {
		if !slices.Contains(missing, w.disks[i]) {
			missing = append(missing, w.disks[i])
		}
	}
	missing = missing[:m.Settings.Large.M]
	ctx, cancel := context.WithTimeout(w.ctx, 2*searchLag)
	defer cancel()
	var stream bytes.Buffer
	found, err := recovery.Examine(ctx, w.journal(missing...), recovery.Options{FS: vfs.NewMem()})
	if err == nil && len(found.Losses) > 0 {
		err = errors.New(strings.Join(found.Losses, "; "))
	}
	if err == nil {
		err = found.WriteBackup(ctx, &stream)
	}
	if err == nil {
		err = w.restore(ctx, stream.Bytes())
	}
	if err != nil {
		w.fail(Disaster, "without %v: %v", missing, err)
	}
	w.insistOnRows()
	for _, o := range w.model.objects {
		if !w.failed() {
			w.insist(Disaster, "GET "+o.String(), func() error { return w.get(o) })
		}
	}
}
