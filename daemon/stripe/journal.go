package stripe

import (
	"context"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/placement/topology"
)

// WriteJournal stores one stripe of the metadata journal with the given memory, which no upload
// competes for. It waits for a quorum of the pieces, or for one on each disk if fewer are up: deletes
// must not need more disks than the data has left. Then it gives the other pieces a moment.
//
// A failed write removes nothing, so that it can be repeated with the same bytes.
func (c *Coordinator) WriteJournal(ctx context.Context, s ashlar.Stripe, owner ashlar.Owner, data []byte, memory *buffer.Share) error {
	m, err := c.formed("stripe: write")
	if err != nil {
		return err
	}
	live := 0
	for n := 0; n < len(m.Disks) && live < s.Code.Quorum(); n++ {
		if m.Live(topology.DiskNum(n)) {
			live++
		}
	}
	u := &upload{c: c, verdict: make(chan struct{}), need: max(live, int(s.Code.K))}
	if err := canReach(m, s, u.need); err != nil {
		return err
	}
	lease, err := memory.Lease(ctx, weight(s.Code, len(data)))
	if err != nil {
		return err
	}
	defer lease.Close()
	p, err := newPieces(s, lease)
	if err != nil {
		return err
	}
	defer p.release()
	if err := p.read(&source{r: &sliceReader{data}, got: new(atomic.Int64)}); err != nil {
		return err
	}
	f, err := c.launch(m, s, owner, p, u)
	if err != nil {
		return err
	}
	u.flights = []*flight{f}
	err = u.settle(ctx, 0)
	u.kept = err == nil
	close(u.verdict)
	if u.kept {
		c.linger(ctx, f)
	}
	return err
}

const (
	// The pieces beyond the quorum get lingerMin, and twice as long again as the quorum took.
	lingerMin = 100 * time.Millisecond
	// lingerPause is how long nothing waits for them after one was too late.
	lingerPause = 10 * time.Second
)

// lingerFor is called at the quorum.
func lingerFor(f *flight) time.Duration { return lingerMin + 2*time.Since(f.written) }

// linger waits for the remaining pieces, unless a disk is slow. A write is acknowledged right after
// its journal stripe, which survives m lost disks only once all have arrived.
func (c *Coordinator) linger(ctx context.Context, f *flight) {
	if late := c.journalLate.Load(); late != nil && time.Since(*late) < lingerPause {
		return
	}
	timer := time.NewTimer(lingerFor(f))
	defer timer.Stop()
	select {
	case <-f.done:
	case <-ctx.Done():
	case <-timer.C:
		c.journalLate.Store(new(time.Now()))
	}
}
