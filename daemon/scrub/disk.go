package scrub

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/segment"
)

// disk is the scrub of one disk. Its goroutine owns everything but status and hurry.
type disk struct {
	cfg    *Config
	disk   Disk
	log    *slog.Logger
	pos    *position
	status atomic.Pointer[Status]
	buf    []byte    // what pieces are read again into
	free   time.Time // when the budget allows the next read
	worked time.Time // since when it has read without a pause, in the pass after a rebuild
	saved  time.Time
	looked time.Time // at the waiting pieces
	found  time.Time // the newest of them, or when this scrub began
	tries  int       // of the segment that is next
	hurry  hurry
	rested time.Time // when the next hurried pass may begin
}

// chunkBytes is how much of a piece is read at once to look at it again.
const chunkBytes = ashlar.MiB

func newDisk(cfg *Config, d Disk) *disk {
	s := &disk{cfg: cfg, disk: d, log: cfg.Log.With("disk", d.Name)}
	s.pos, s.found = s.load(), cfg.clock.now()
	s.publish()
	return s
}

// run scrubs until ctx ends.
func (d *disk) run(ctx context.Context) {
	ctx = diskstate.WithEffort(ashlar.WithIOClass(ctx, ashlar.IOScrub), diskstate.SkipSuspected) // repair is what insists
	for ctx.Err() == nil {
		pause, cancel := d.hurry.untilRequest(ctx)
		d.cfg.clock.wait(pause, d.step(ctx))
		cancel()
	}
	d.save()
}

// rest is the time between two looks where nothing is due.
func (d *disk) rest() time.Duration {
	return min(max(d.cfg.Period/64, restMin), restMax)
}

// lookPause is the time between two looks at the waiting pieces. It grows while no new one is found,
// because some are never repaired, such as the leftovers of a deleted object.
func (d *disk) lookPause() time.Duration {
	return min(max(d.looked.Sub(d.found)/64, d.rest()), 60*d.rest())
}

func (d *disk) well() bool { return d.disk.Well == nil || d.disk.Well() }

// step does what is due now and returns when to come again.
func (d *disk) step(ctx context.Context) time.Time {
	now := d.cfg.clock.now()
	command := d.hurry.lastCommand()
	d.followStart(command)
	d.followRebuild()
	d.hurryIfRequested(now)
	if !d.well() {
		return now.Add(d.rest())
	}
	if len(d.pos.Waiting) > 0 && now.Sub(d.looked) >= d.lookPause() {
		d.lookAgain(ctx)
		d.looked = d.cfg.clock.now()
	}
	if first := d.disk.First; len(first) > 0 {
		if d.segment(ctx, first[0]) {
			d.tries, d.disk.First = 0, first[1:]
			d.publish()
			return d.cfg.clock.now()
		}
		return now.Add(d.rest())
	}
	p := d.pos
	if p.Next >= p.Segments {
		d.endPass(now)
		if p.Rebuilt || p.owesPass(command) { // its pass may have waited for this one
			return now
		}
		return p.due(0, d.cfg.Period)
	}
	next := d.nextDue()
	if next.Before(command.PausedUntil) {
		next = command.PausedUntil
	}
	if now.Before(next) {
		if len(p.Waiting) > 0 {
			next = earlier(next, d.looked.Add(d.lookPause()))
		}
		d.saveNowAndThen()
		return next
	}
	if !d.segment(ctx, p.Next) {
		return now.Add(d.rest())
	}
	d.tries = 0
	p.passed(d.cfg.clock.now())
	d.publish()
	d.saveNowAndThen()
	if p.Next >= p.Segments {
		// The last read counts against the budget of this pass.
		if now = d.cfg.clock.now(); d.free.After(now) {
			return d.free
		}
		return now
	}
	return d.nextDue()
}

func (d *disk) nextDue() time.Time {
	if d.cfg.AtOnce || d.pos.Hurried {
		return d.pos.Pass
	}
	return d.pos.due(d.pos.Next, d.cfg.Period)
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// endPass ends a pass and begins the next one, at the time it is due or now if
// that is over.
func (d *disk) endPass(now time.Time) {
	found, began, verified := d.pos.Now, d.pos.Pass, d.pos.Verifying
	d.pos.endPass(now, d.cfg.Period)
	if d.pos.Hurried {
		d.endHurry(began, now)
	}
	d.log.Info("scrub: a full pass ended", "repaired", found.Repaired, "deleted", found.Gone, "flips", found.Flips,
		"unread segments", found.Unread, "waiting", len(d.pos.Waiting))
	d.publish()
	d.save()
	if verified && d.cfg.Verified != nil {
		d.cfg.Verified()
	}
}

// segment verifies one segment and takes care of what it finds. False means
// that it must be tried again.
func (d *disk) segment(ctx context.Context, i int) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d.worked = d.cfg.clock.now()
	class := ashlar.IOScrub
	if d.servesRebuild() {
		class = ashlar.IORepair
	}
	rep, err := d.disk.Log.VerifyPaced(ashlar.WithIOClass(ctx, class), i, func(n int) {
		if d.pace(ctx, n); !d.well() {
			cancel()
		}
	})
	if ctx.Err() != nil || !d.well() {
		return false // what was read or not read on the way says nothing
	}
	if err != nil {
		return d.gaveUp(i, err)
	}
	reported := map[segment.Key]bool{}
	for _, key := range rep.Damaged {
		reported[key] = true
	}
	for _, key := range rep.Bad {
		if err := d.judge(ctx, i, key, reported[key]); ctx.Err() != nil || !d.well() {
			return false
		} else if err != nil {
			return d.gaveUp(i, err)
		}
	}
	d.pos.Bytes += uint64(rep.Bytes)
	if rep.Sealed && !rep.SumMatches && len(rep.Bad) == 0 {
		d.log.Info("scrub: a segment is damaged where nothing lives", "segment", i, "good records", rep.Records)
	}
	return true
}

// gaveUp counts a segment that could not be read often enough.
func (d *disk) gaveUp(i int, err error) bool {
	if d.tries++; d.tries < triesMax {
		return false
	}
	d.pos.Now.Unread++
	d.pos.Hole = true
	d.log.Warn("scrub: a segment could not be read", "segment", i, "tries", d.tries, "error", err)
	return true
}

// pace waits until the budget allows n more bytes.
func (d *disk) pace(ctx context.Context, n int) {
	if d.cfg.Spend != nil && d.servesRebuild() {
		d.paceAsRebuild(ctx, n)
		return
	}
	if now := d.cfg.clock.now(); d.free.After(now) {
		d.cfg.clock.wait(ctx, d.free)
	} else {
		d.free = now
	}
	d.free = d.free.Add(time.Duration(float64(n) / float64(d.cfg.BytesPerSecond) * float64(time.Second)))
}

// judge reads a piece again that Verify found bad, and reports it if it still is. One that the log has
// reported may be repaired by now.
func (d *disk) judge(ctx context.Context, i int, key segment.Key, reported bool) error {
	v, err := d.look(ctx, key)
	switch v {
	case right:
		if reported {
			d.noteFound(i, -1, key) // lookAgain counts the repair
			break
		}
		d.pos.Now.Flips++
		d.log.Info("scrub: a piece was wrong on the way only", "segment", i, "piece", key)
	case damaged:
		offset := int64(-1) // the header's is not known
		var corrupt *segment.CorruptError
		if errors.As(err, &corrupt) {
			i, offset = corrupt.Segment, corrupt.Offset
		}
		d.report(ctx, i, offset, key, err)
	case absent:
	case unclear:
		return err
	}
	return nil
}

// verdict is what a look at a piece found.
type verdict uint8

const (
	right   verdict = iota
	damaged         // changed, or a place that cannot be read
	absent
	unclear // the disk did not answer
)

// look reads a piece, header and all, until it is right or was wrong each of
// several times, or has a bad block. The error says why it is damaged or unclear.
func (d *disk) look(ctx context.Context, key segment.Key) (verdict, error) {
	var err error
	for range triesMax {
		if err = d.read(ctx, key); err == nil {
			return right, nil
		}
		if ashlar.Is(err, ashlar.NotFound) {
			return absent, nil
		}
		if ctx.Err() != nil {
			return unclear, err
		}
		if errors.Is(err, diskstate.ErrBadBlock) {
			return damaged, err
		}
	}
	if ashlar.Is(err, ashlar.Corrupt) || errors.Is(err, syscall.EIO) {
		return damaged, err
	}
	return unclear, err
}

func (d *disk) read(ctx context.Context, key segment.Key) error {
	info, err := d.disk.Log.Stat(key)
	if err != nil {
		return err
	}
	if _, err := d.disk.Log.Describe(ctx, key); err != nil {
		return err
	}
	if d.buf == nil {
		d.buf = make([]byte, chunkBytes)
	}
	for off := int64(0); off < int64(info.Bytes); off += chunkBytes {
		n := min(chunkBytes, int64(info.Bytes)-off)
		d.pace(ctx, int(n))
		if err := d.disk.Log.ReadAt(ctx, key, d.buf[:n], off); err != nil {
			return err
		}
	}
	return nil
}

// report hands a damaged piece to repair and remembers it.
func (d *disk) report(ctx context.Context, i int, offset int64, key segment.Key, cause error) {
	m, owned, err := d.missed(ctx, key)
	if err != nil {
		return // deleted or replaced in between
	}
	d.noteFound(i, offset, key, "owner known", owned, "error", cause)
	if d.cfg.Report != nil {
		d.cfg.Report(m)
	}
}

// noteFound remembers a damaged piece, and logs it once.
func (d *disk) noteFound(i int, offset int64, key segment.Key, details ...any) {
	if d.pos.wait(key) {
		d.found = d.cfg.clock.now()
		d.log.With("segment", i, "offset", offset, "piece", key).Warn("scrub: a piece is not what was written", details...)
	}
}

// missed describes a piece by its header or, where that is damaged, by the
// index, which does not know the owner.
func (d *disk) missed(ctx context.Context, key segment.Key) (m stripe.Missed, owned bool, err error) {
	m.PieceID = wire.PieceID{Stripe: key.Stripe, Index: key.Piece}
	if rec, err := d.disk.Log.Describe(ctx, key); err == nil {
		m.Code, m.StripeBytes, m.Written = rec.Code, rec.StripeBytes, rec.Written
		if rec.NamesKey == 0 { // repair asks the hosts for an owner that is encrypted
			m.Owner = rec.Owner
		}
		return m, true, nil
	}
	info, err := d.disk.Log.Stat(key)
	m.Code, m.StripeBytes, m.Written = info.Code, info.StripeBytes, info.Written
	return m, false, err
}

// lookAgain looks at some of the pieces that wait, the longest waiting first.
func (d *disk) lookAgain(ctx context.Context) {
	keys := d.pos.Waiting[:min(looksMax, len(d.pos.Waiting))]
	still := make([]waiting, 0, len(keys))
	for n, w := range keys {
		key := w.key()
		v, err := d.look(ctx, key)
		if ctx.Err() != nil || !d.well() {
			still = append(still, keys[n:]...)
			break
		}
		switch v {
		case right:
			d.pos.Now.Repaired++
			d.log.Info("scrub: a piece was repaired", "piece", key)
		case absent:
			d.pos.Now.Gone++
		case damaged:
			still = append(still, w)
			d.report(ctx, 0, -1, key, err)
		case unclear:
			still = append(still, w)
		}
	}
	d.pos.Waiting = append(append([]waiting{}, d.pos.Waiting[len(keys):]...), still...)
	d.publish()
	d.save()
}

// publish shows how things stand.
func (d *disk) publish() {
	p := d.pos
	d.status.Store(&Status{
		Period: d.cfg.Period, Last: p.Last, Due: p.Pass.Add(d.cfg.Period), Oldest: p.oldest(), Bytes: p.Bytes,
		Waiting: uint64(len(p.Waiting)), Repaired: p.Now.Repaired + p.Before.Repaired, Unread: p.Now.Unread + p.Before.Unread,
		Hurried: p.Hurried, Percent: d.percent(),
		Verifying: p.Verifying || p.Rebuilt, Unverified: p.VerifyingGroups.Union(p.RebuiltGroups),
	})
}
