package simulation

// Disks that fail in part: they turn read-only, or have pieces with damaged cells. Both faults are simulated
// above the log, and only in a scenario WithAgedDisks.

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
	"ashlar/segment"
	"ashlar/segment/format"
)

const (
	// agedStream is a random stream that nothing else draws from.
	agedStream = 0x61676564
	// longCells is the length of the pieces of a full stripe in a shape with LongStripes.
	longCells = 3
)

var (
	errReadOnly = ashlar.E("disk", "", ashlar.Unavailable, errors.New("the device is read-only"))
	errBadCell  = ashlar.E("disk", "", ashlar.Corrupt, errors.New("a sector cannot be read"))
)

// WithAgedDisks adds damaged pieces at the beginning, and disks that are read-only during other events.
func (s Scenario) WithAgedDisks() Scenario {
	r := rand.New(rand.NewPCG(s.Seed, agedStream))
	s.Events = slices.Clone(s.Events)
	readOnly := Event{Kind: "disk-read-only", After: randomSpan(r), For: randomSpan(r), Count: 1 + r.IntN(3), Pick: r.Uint64(), Requests: 4}
	s.insert(r.IntN(len(s.Events)), readOnly)
	if !s.Shape.RealLogs { // whose segments are too short for such pieces
		s.Shape.LongStripes = true
		s.insert(0, Event{Kind: "pieces-damaged", After: searchLag, Count: 1, Pick: r.Uint64()})
	}
	return s
}

// stripeSize is the length of a full stripe.
func (s Shape) stripeSize() int {
	if s.LongStripes {
		return int(s.Large.K) * longCells * format.CellBytes
	}
	return stripeBytes
}

// segmentSize is what the disks report as the length of a segment, which a piece must fit.
func (s Shape) segmentSize() int64 { return max(segmentBytes, 2*int64(s.stripeSize())) }

func (w *world) diskReadOnly(c choice) string {
	return temporary(w, c.For, w.chooseDisks(c), w.makeReadOnly)
}

// makeReadOnly begins (by 1) or ends (by -1) a time in which a disk rejects writes.
func (w *world) makeReadOnly(d *disk, by int) { w.editDisk(d, func() { d.readOnly += by }) }

// syncReadOnly tells a daemon which of its open disks have turned read-only, or writable again.
func (w *world) syncReadOnly(h *host) {
	var calls []func()
	w.mu.Lock()
	for _, d := range h.disks {
		log := d.log
		if log == nil || log.suspended || log.readOnly == (d.readOnly > 0) {
			continue
		}
		set := h.run.disks
		log.readOnly = d.readOnly > 0
		if log.readOnly {
			calls = append(calls, func() { set.KeepForReads(d.id) })
		} else {
			calls = append(calls, func() { set.Add(d.id, log) })
		}
	}
	w.mu.Unlock()
	for _, call := range calls {
		call()
	}
}

// piecesDamaged writes an object and damages more than m of its pieces, in different cells. The model counts
// only complete pieces, so the event lasts until they are repaired.
func (w *world) piecesDamaged(c choice) string {
	w.check()
	if w.status.Verdict != health.Healthy || !w.intact() {
		return ""
	}
	o := w.putLong(c.Rand)
	if o == nil {
		return ""
	}
	var disks []*disk
	w.change(func() {
		s := o.stripes[0]
		for i, holders := range w.locate((*disk).serves)[s][:min(s.Code.Pieces(), longCells*int(s.Code.M))] {
			for _, d := range holders {
				d.badCells[segment.Key{Stripe: s.ID, Piece: uint8(i)}] = i % longCells
				disks = append(disks, d)
			}
		}
	})
	w.insist(Readable, "GET of partly damaged pieces", func() error { return w.get(o) })
	w.release(o)
	w.insist(Recovery, "the repair of partly damaged pieces", w.reportBadCells)
	return names(disks)
}

// putLong writes an object that fills a stripe, and acquires it. It returns nil if the request fails.
func (w *world) putLong(r *rand.Rand) *object {
	content := make([]byte, w.shape.stripeSize())
	for i := range content {
		content[i] = byte(r.Uint32())
	}
	req := write{method: "PUT", content: content, send: func(ctx context.Context, key string) (store.Object, error) {
		return w.gateways[0].PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(content))
	}}
	w.change(func() { req.key = w.newKey() })
	if w.write(req) != nil {
		return nil
	}
	w.pass(reportLag) // for the pieces beyond the quorum
	w.mu.Lock()
	defer w.mu.Unlock()
	o := w.model.writes[req.key][0]
	if o.busy || !o.live() {
		return nil
	}
	o.busy = true
	return o
}

// reportBadCells has the daemons queue the pieces with damaged cells. It fails if there are any.
func (w *world) reportBadCells() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range w.disks {
		for key := range d.badCells {
			if d.serves() {
				d.log.lost = append(d.log.lost, infoOf(d.pieces[key]))
			}
			err = errBadCell
		}
	}
	return err
}

// meetsBadCell reports whether a read touches a damaged cell.
func (l *diskLog) meetsBadCell(key segment.Key, off, n int) bool {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	cell, damaged := l.d.badCells[key]
	return damaged && off/format.CellBytes <= cell && cell*format.CellBytes < off+n
}
