package simulation

// A data check whose coordinator restarts. The next leader of shard 0 continues it, and its result
// must have what both have found.

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"ashlar/daemon/census"
	"ashlar/daemon/client"
	"ashlar/placement/health"
	"ashlar/segment"
)

const (
	// slowListing makes the ranges of a check end seconds apart.
	slowListing = 2500 * time.Millisecond
	// checkMax is less than the grace of the disk that is offline meanwhile.
	checkMax = 50 * time.Second
)

// checkInterrupted makes stripes unreadable, and takes a disk offline so that a check begins. Both end with the event.
func (w *world) checkInterrupted(c choice) string {
	w.check()
	if w.shape.RealLogs || w.status.Verdict != health.Healthy || !w.intact() {
		return ""
	}
	w.clients.Wait()
	stripes, reveal := w.hideStripes()
	defer reveal()
	began, d := time.Now(), w.chooseDisks(c)[0]
	w.change(func() { w.listDelay = slowListing })
	defer w.change(func() { w.listDelay = 0 })
	w.takeOffline(d, 1)
	defer w.takeOffline(d, -1)
	var interrupted time.Time
	for ; time.Since(began) < checkMax; time.Sleep(step / 2) {
		var result struct{ Check health.Check }
		w.readCensus('c', &result)
		if !result.Check.Began.Before(began) && result.Check.Error == "" {
			w.checkFindings(result.Check, w.countUnreadable(stripes), interrupted)
			break
		}
		if !interrupted.IsZero() {
			continue
		}
		var position struct{ Began time.Time }
		w.readCensus('p', &position)
		if !position.Began.Before(began) && w.restartCoordinator() {
			interrupted = time.Now()
			w.change(func() { w.listDelay = 0 })
		}
	}
	return fmt.Sprintf("%d stripes are unreadable, and %s is offline", len(stripes), d.name)
}

// hideStripes leaves each live stripe one piece fewer than it needs, until reveal is called.
func (w *world) hideStripes() (stripes []*liveStripe, reveal func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	hidden := make([][]*segment.Record, len(w.disks))
	for _, o := range w.model.objects {
		for _, s := range o.stripes {
			stripes = append(stripes, s)
			hide := []uint8{uint8(len(client.ProbeOffsets(s.Stripe)) - 1)} // repair would do without a piece of padding
			for parity := range s.Code.M {
				hide = append(hide, s.Code.K+parity)
			}
			for _, piece := range hide {
				for i, d := range w.disks {
					if r := d.pieces[segment.Key{Stripe: s.ID, Piece: piece}]; r != nil {
						hidden[i] = append(hidden[i], r)
						d.drop(r.Key)
					}
				}
			}
		}
	}
	return stripes, func() {
		w.change(func() {
			for i, records := range hidden {
				for _, r := range records {
					w.disks[i].put(r)
				}
			}
		})
	}
}

// countUnreadable leaves out the stripes that have got a piece since: the last ones of a PUT arrive after its response.
func (w *world) countUnreadable(stripes []*liveStripe) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range stripes {
		if w.isLost(s) {
			n++
		}
	}
	return n
}

// readCensus decodes a row of the data check, and leaves into as it is if that cannot be read.
func (w *world) readCensus(which byte, into any) {
	ctx, cancel := context.WithTimeout(w.ctx, step)
	defer cancel()
	if r, err := w.rows.Get(ctx, 0, []byte{census.KindCount, which}); err == nil {
		must(json.Unmarshal(r.Value, into))
	}
}

func (w *world) restartCoordinator() bool {
	shards, err := w.operator.Shards(w.ctx)
	if err != nil || shards[0].Leader == "" {
		return false
	}
	h := w.hostNamed(shards[0].Leader)
	w.note("%s restarts during its data check", h.name)
	w.crash(h, 100)
	w.start(h)
	return true
}

// checkFindings requires that a complete check counts the stripes that were unreadable throughout.
func (w *world) checkFindings(result health.Check, stripes int, interrupted time.Time) {
	if result.Began.Before(interrupted) && result.Began.Add(result.Took).After(interrupted) {
		w.reached(pathCheckContinued)
	}
	if result.Unreadable < uint64(stripes) {
		w.fail(HonestLoss, "a complete data check has found %d unreadable stripes, not %d", result.Unreadable, stripes)
	}
}
