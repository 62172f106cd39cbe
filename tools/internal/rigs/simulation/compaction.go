package simulation

// A bit of a stored piece flips, in a segment that compaction is about to copy. The log may then
// call that piece corrupt, but must not return other bytes for it.

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/segment"
)

const (
	// rotBytes is the start of a piece's data, by which it is found on the device.
	rotBytes = 64
	// damageMessage is what compaction logs when it meets the damage.
	damageMessage = "segment: compaction leaves a damaged record"
)

// deviceRots damages the newest piece of a disk while its daemon restarts. That seals the segment,
// which is mostly empty and so is compacted. The event ends with the piece intact: the checker has
// no notion of a piece that exists and cannot be read.
func (w *world) deviceRots(c choice) string {
	w.check()
	if w.status.Verdict != health.Healthy || !w.intact() {
		return ""
	}
	d := w.chooseDisks(c)[0]
	l, victim := w.newestPiece(d)
	if victim == nil {
		return ""
	}
	at := l.real.Position(victim.Key)
	w.stop(d.host)
	w.change(func() {
		if i := bytes.Index(d.device.medium.Medium()[at:][:stripeBytes], victim.Data[:rotBytes]); at > 0 && i >= 0 {
			d.device.medium.Rot(at+int64(i), rotBytes, false)
		}
	})
	w.start(d.host)
	time.Sleep(2 * step)
	if !w.scrub(d, victim) {
		return d.host.name + " restarts"
	}
	w.change(func() {
		if d.log != nil {
			d.log.lost = append(d.log.lost, infoOf(victim))
		}
	})
	w.readAll(0)
	time.Sleep(eventPace)
	if !w.scrub(d, victim) {
		w.reached(pathDamageRebuilt)
		return d.name
	}
	w.change(func() {
		if d.log != nil && d.pieces[victim.Key] != nil {
			_ = d.log.write(w.ctx, victim.Key, victim) // a failure ends the run
		}
	})
	return d.name
}

// newestPiece returns nil unless the disk has a real log, and a piece of an object.
func (w *world) newestPiece(d *disk) (l *diskLog, newest *segment.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d.device == nil || !d.responds() {
		return nil, nil
	}
	for _, key := range slices.SortedFunc(maps.Keys(d.pieces), compareKeys) {
		if r := d.pieces[key]; w.model.stripes[key.Stripe] != nil && len(r.Data) >= rotBytes && (newest == nil || r.Written.After(newest.Written)) {
			newest = r
		}
	}
	return d.log, newest
}

// scrub reads all pieces of a disk. It reports whether the victim is corrupt; no other may be.
func (w *world) scrub(d *disk, victim *segment.Record) (corrupt bool) {
	w.mu.Lock()
	for end := time.Now().Add(searchLag); d.log == nil && time.Now().Before(end); {
		w.await(w.ctx, step, d.serves)
	}
	l, pieces := d.log, maps.Clone(d.pieces)
	w.mu.Unlock()
	if l == nil {
		w.fail(Recovery, "%s does not serve again after a restart", d.name)
		return false
	}
	for _, key := range slices.SortedFunc(maps.Keys(pieces), compareKeys) {
		err := l.readReal(w.ctx, key, make([]byte, len(pieces[key].Data)), 0)
		if ashlar.Is(err, ashlar.Corrupt) && key != victim.Key {
			w.fail(Indexed, "piece %v on %s was not damaged: %v", key, d.name, err)
		}
		corrupt = corrupt || ashlar.Is(err, ashlar.Corrupt)
	}
	return corrupt
}
