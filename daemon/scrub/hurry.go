package scrub

import (
	"context"
	"sync"
	"time"

	"ashlar"
)

// Hurry starts a pass over a disk now, which only the budget slows down: after a rebuild, and after
// damage, which seldom comes alone.
// Calls during such a pass have no effect, because its own findings cause them. The next one waits
// as long as the last one took. Hurry does not wait for the pass.
func (s *Scrubber) Hurry(id ashlar.DiskID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.mu.disks[id]; r != nil {
		r.d.hurry.request()
	}
}

// hurry passes requests for a hurried pass to the goroutine of a disk.
type hurry struct {
	mu        sync.Mutex
	requested bool
	rebuild   rebuildState
	command   Command
	wake      context.CancelFunc // ends the pause after the current step
}

func (h *hurry) request() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.requested = true
	if h.wake != nil {
		h.wake()
	}
}

// take reports whether there was a request since the last call.
func (h *hurry) take() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	requested := h.requested
	h.requested = false
	return requested
}

// untilRequest returns a context that ends with the next request.
func (h *hurry) untilRequest(ctx context.Context) (context.Context, context.CancelFunc) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ctx, h.wake = context.WithCancel(ctx)
	return ctx, h.wake
}

// hurryIfRequested replaces a regular pass with a hurried one.
func (d *disk) hurryIfRequested(now time.Time) {
	p := d.pos
	if !d.hurry.take() || p.Hurried {
		return
	}
	if now.Before(d.rested) {
		now = d.rested
	}
	p.Hurried, p.Pass = true, now.UTC().Round(0)
	p.Next, p.Hole, d.tries = 0, false, 0
	p.HurriedFrom = p.Bytes
	d.log.Info("scrub: the whole disk is checked early, after damage, a rebuild or a command")
	d.publish()
	d.save()
}

// percent estimates the progress of a hurried pass by bytes, because empty segments take no time.
func (d *disk) percent() uint32 {
	p := d.pos
	if !p.Hurried || p.Bytes <= p.HurriedFrom {
		return 0
	}
	used := uint64(max(d.disk.Log.Usage().Used, 1))
	return uint32(min(100*(p.Bytes-p.HurriedFrom)/used, 99))
}

// endHurry follows the end of a hurried pass that began at that time.
func (d *disk) endHurry(began, now time.Time) {
	d.pos.Hurried, d.pos.Verifying, d.pos.VerifyingGroups = false, false, ""
	d.rested = now.Add(min(max(now.Sub(began), d.rest()), d.cfg.Period/2))
	if !d.cfg.AtOnce { // otherwise the last segment would wait for two periods
		d.pos.Pass = now.UTC().Round(0)
	}
}
