package simulation

// Some blocks of a device cannot be read when its log opens, for a while or until they are written. The
// log may then hide pieces and show deleted ones, but only if the quorum can see that it was set back.

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/segment/format"
)

const (
	// unreadableStream is the random stream that nothing else draws from.
	unreadableStream = 0x756e72656164
	// olderSeeds keep the schedules with which they have found planted bugs.
	olderSeeds = 100
	// asideMessage is what Open logs for a segment that it sets aside.
	asideMessage = "segment: a segment cannot be read completely and is left alone until the next start"
)

// addUnreadableBlocks leaves out the scenarios with snapshots, whose images lack the state of the blocks.
func addUnreadableBlocks(s *Scenario) {
	if s.Seed <= olderSeeds || !s.Shape.RealLogs || slices.ContainsFunc(s.Events, func(e Event) bool { return e.Kind == "snapshot" }) {
		return
	}
	r := rand.New(rand.NewPCG(s.Seed, unreadableStream))
	for range oneOf(r, 1, 1, 2) {
		e := Event{Kind: "blocks-unreadable", After: randomSpan(r) % reportLag, For: randomSpan(r), Count: 1, Pick: r.Uint64(), Requests: oneOf(r, 0, 4, 8)}
		s.insert(oneOf(r, 0, 0, r.IntN(len(s.Events)+1)), e) // mostly early, while the cluster is healthy
	}
}

// badBlocks has the offsets of the blocks that cannot be read. A write makes one readable, as a drive
// replaces the sector.
type badBlocks struct {
	// reopened says that the operator has tried a restart.
	reopened bool

	mu      sync.Mutex
	offsets []int64
}

func (b *badBlocks) add(from, to, block int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for off := from &^ (block - 1); off < to; off += block {
		b.offsets = append(b.offsets, off)
	}
}

func (b *badBlocks) anyIn(from, to int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.offsets, func(off int64) bool { return from <= off && off < to })
}

func (b *badBlocks) remove(from, to int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.offsets = slices.DeleteFunc(b.offsets, func(off int64) bool { return from <= off && off < to })
}

// blocksUnreadable restarts a host with bad blocks in the segment of a disk's newest piece, which is
// mostly open. If the damage passes, the host restarts again.
func (w *world) blocksUnreadable(c choice) string {
	w.check()
	if w.status.Verdict != health.Healthy || w.status.Reads.Disks == 0 || !w.intact() {
		return ""
	}
	d := w.chooseDisks(c)[0]
	l, newest := w.newestPiece(d)
	if newest == nil {
		return ""
	}
	at := l.real.Position(newest.Key)
	if at == 0 {
		return ""
	}
	front := at - (at-format.SegmentOffset(0, format.SegmentBytesMin))%format.SegmentBytesMin
	end := front + format.SegmentBytesMin
	from, to := oneOf(c.Rand, at, at, front), oneOf(c.Rand, at+1, at+1, end)
	var bad *badBlocks
	how := w.restartAround(c, d, func() {
		if d.device.bad == nil {
			d.device.bad = &badBlocks{}
		}
		bad = d.device.bad
		bad.add(from, to, int64(d.device.medium.BlockBytes()))
	})
	if c.IntN(2) == 0 {
		w.after(c.For, func() {
			w.note("%s is readable again: %s", d.name, w.restartAround(c, d, func() { bad.remove(front, end) }))
		})
	}
	return fmt.Sprintf("%s, bytes %d to %d of a segment: %s", d.name, from-front, to-front, how)
}

// hasUnreadableJournal reports whether bad blocks have hit a piece of the journal whose stripe cannot be read
// without it. The caller holds mu.
func (w *world) hasUnreadableJournal(d *disk, e *evidence) bool {
	if d.device == nil || d.device.bad == nil {
		return false
	}
	for key := range d.device.missing {
		if j := w.model.journal[key.Stripe]; j != nil && w.countPieces(j.Stripe, e.has) < int(j.Code.K) {
			return true
		}
	}
	return false
}

// restartAround calls edit, with mu held, while the disk's daemon does not run. The disk may lose its index.
func (w *world) restartAround(c choice, d *disk, edit func()) string {
	how := oneOf(c.Rand, "a kill", "a kill", "a power cut", "a stop")
	switch how {
	case "a kill":
		w.crash(d.host, 100)
	case "a power cut":
		w.crash(d.host, 0)
	default:
		w.stop(d.host)
	}
	w.change(func() {
		edit()
		if c.IntN(2) == 0 {
			d.device.index = vfs.NewCrashableMem()
			how += ", and the index is lost"
		}
	})
	w.start(d.host)
	return how
}

// unreadablePieces does the work of a scrub: it returns the pieces that a log lists and cannot read.
func unreadablePieces(log *segment.Log) (map[segment.Key]segment.Info, error) {
	ctx, all := context.Background(), map[segment.Key]segment.Info{}
	err := log.EachFrom(ctx, ashlar.StripeID{}, func(i segment.Info) bool {
		all[i.Key] = i
		return true
	})
	for _, key := range slices.SortedFunc(maps.Keys(all), compareKeys) {
		if log.ReadAt(ctx, key, make([]byte, all[key].Bytes), 0) == nil {
			delete(all, key)
		}
	}
	return all, err
}

// followBadBlocks adapts the record of a disk to a log that has just opened. The pieces that it lists may
// differ from that record only if it counts as set back: checkIndex finds the others. The caller holds mu.
func (l *diskLog) followBadBlocks(listed map[segment.Key]bool, unreadable map[segment.Key]segment.Info) {
	d := l.d
	setBack := l.setBackFrom > l.real.Sequence() || l.real.Sequence() < d.device.sequence
	for _, i := range l.real.Lost() {
		unreadable[i.Key] = i
	}
	for key := range d.pieces {
		if _, is := unreadable[key]; is || setBack && !listed[key] {
			d.lost[key] = time.Now()
			d.drop(key)
		}
	}
	for key := range listed {
		_, isUnreadable := unreadable[key]
		_, wasUnreadable := d.device.missing[key]
		if r := d.appended[key]; r != nil && !isUnreadable && (setBack || wasUnreadable) {
			d.put(r)
		}
	}
	maps.Copy(d.device.missing, unreadable)
}
