package journaling

// A session's background tasks: checkpoints, the cluster map, and deleting what those replace.

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/internal/namekey"
	"ashlar/placement/topology"
)

const (
	// A checkpoint is due when the weight of the changes reaches the size of the last one, and at least
	// weightMin. The weight of a stripe is its length, but at least stripeWeight.
	stripeWeight = 8 * ashlar.KiB
	weightMin    = ashlar.MiB
	// It is also due after sessionsMax sessions, because the head lists each, and at checkpointAge, so that
	// no damage stays unnoticed for longer.
	sessionsMax   = 64
	checkpointAge = 7 * 24 * time.Hour
	// A recovery needs memory and a seek for each stripe, so one is due after stripesMax stripes of changes too.
	// That waits for stripesAge, or a large shard with a stripe for every request would do little else.
	stripesMax = 16384
	stripesAge = 4 * time.Hour
	// mapEvery is the least time between two maps with the same layout.
	mapEvery = 2 * time.Second
	// retryMax bounds the pause after a task that failed.
	retryMax = 5 * time.Minute
	// extentTries is how often a stripe of a checkpoint or a map is tried.
	extentTries = 4
	// Each attempt at a checkpoint begins with a stripe of changes, which uses up the reserve of full disks. So
	// after fullTries failures, the next attempt waits until the cluster has space, or until the shard has
	// written fullStripes stripes for other reasons.
	fullTries   = 4
	fullStripes = 32
	// deletesMax is the number of stripes of changes that are deleted in one call.
	deletesMax = 512
)

var taskBackoff = ashlar.Backoff{Min: time.Second, Max: retryMax}

// task is the state of one kind of background work. At most one job of each kind runs at a time.
type task struct {
	busy      bool
	notBefore time.Time
	failures  int   // in a row
	err       error // of the last one
}

// ended records the outcome of a job, and delays the next one after a failure.
func (c *task) ended(ctx context.Context, err error) {
	c.busy, c.err = false, err
	if err != nil {
		c.failures++
	} else {
		c.failures = 0
	}
	pause := c.pause()
	if pause == retryMax { // it polls for the end of a lasting fault, such as full disks
		pause = ashlar.PollPause(ctx, pause)
	}
	c.notBefore = time.Now().Add(pause)
}

func (c *task) pause() time.Duration {
	if c.failures == 0 {
		return 0
	}
	return taskBackoff.Pause(c.failures - 1)
}

// tasks is the part of a session's state that concerns its background work.
type tasks struct {
	// Verification runs as the checkpoint task too: a concurrent checkpoint would make its result outdated.
	checkpoint, mapping, trimming task
	// checkpointReady: the session holds a token of Writer.checkpoints, and needs a state to write.
	checkpointReady bool
	releaseToken    func()
	lastAttempt     uint32       // the session's next stripe when the last checkpoint began
	epoch           ashlar.Epoch // of the last map that this session wrote
	attempted       *extent      // a map whose write has failed, and that may be on the disks in part
	// The first oldChanges and oldExtents of the head's old ones are listed in a committed head, and may be deleted.
	oldChanges, oldExtents int
	verified               verification
	seenMap                *topology.Map
	seenDisks, seenBoots   uint64        // the fingerprints of seenMap
	writtenMap             *topology.Map // the last one of this session
	layoutRecord           recordState
}

// recordState tracks the two steps that follow the write of a map with another layout: a commit of the
// head, and then a record of changes with the log index of that commit. They make a state directory from
// before the map count as older than the journal, even if shard 0 is idle. Otherwise its outdated map
// could replace the new one.
type recordState uint8

const (
	recordNone recordState = iota
	recordAfterCommit
	recordDue
)

// start runs a job. What it returns runs on the session's goroutine, unless the session has ended.
func (s *session) start(ctx context.Context, c *task, job func() func()) {
	c.busy = true
	s.jobs.Go(func() {
		select {
		case s.done <- job():
		case <-ctx.Done():
		}
	})
}

// startTasks starts the background work that is due, and sets wake for the rest.
func (s *session) startTasks(ctx context.Context, wake *alarm) {
	m, h := s.w.cfg.Maps(), &s.head
	if m != s.seenMap {
		before := s.seenDisks
		s.seenBoots = boots(m)
		if s.newLayout(m) && s.mapping.err == nil {
			s.mapping.notBefore = time.Time{} // a recovery needs this map to find the pieces
		}
		s.seenMap, s.seenDisks = m, fingerprint(m)
		if s.seenDisks != before { // what failed may succeed now
			soon := time.Now().Add(mapEvery)
			for _, c := range []*task{&s.checkpoint, &s.mapping} {
				if c.notBefore.After(soon) {
					c.notBefore = soon
				}
			}
		}
	}
	switch {
	case s.checkpoint.busy:
	case (h.checkpointDue() || s.hasFormerCode() || s.showsNames(m)) && wake.due(s.checkpoint.notBefore):
		s.queueCheckpoint(ctx)
	case h.usable() && wake.due(s.verifyAt()):
		s.startVerify(ctx)
	}
	if s.l.Shard() == 0 && !s.mapping.busy && m.Epoch != s.epoch && !h.savedMap().newerThan(m) && wake.due(s.mapping.notBefore) {
		s.startMap(ctx, m)
	}
	if !s.trimming.busy && s.oldChanges+s.oldExtents > 0 {
		s.startTrim(ctx)
	}
}

// newLayout reports whether the map in the journal is no substitute for m in a recovery.
func (s *session) newLayout(m *topology.Map) bool {
	if s.head.Map != nil && s.head.MapMark != m.Mark() {
		return true
	}
	return s.writtenMap != nil && (!journal.SameLayout(s.writtenMap, m) || s.writtenMap.HidesNames() != m.HidesNames())
}

func (h *head) checkpointDue() bool {
	if !h.usable() {
		return true
	}
	age, stripes := time.Since(h.Checkpoint.Written), uint64(0)
	for _, c := range h.Changes {
		stripes += uint64(c.End - c.From)
	}
	return h.Weight >= max(h.Checkpoint.Extent.Bytes, weightMin) || len(h.Changes) > sessionsMax ||
		age > checkpointAge || age > stripesAge && stripes >= stripesMax
}

// hasFormerCode reports whether the journal depends on stripes that an earlier layout has written.
func (s *session) hasFormerCode() bool {
	x, want := s.head.Checkpoint.Extent, s.layout.extent
	return x.Large != want.Large || x.Small != want.Small || slices.ContainsFunc(s.head.Changes, func(c span) bool { return c.Code != s.layout.copies })
}

// queueCheckpoint waits in the background for one of the host's tokens, and holds it until the checkpoint has
// ended. The checkpoint itself starts in writeChanges, so that it continues exactly where the changes end.
func (s *session) queueCheckpoint(ctx context.Context) {
	s.checkpoint.busy = true
	needsSpace := ashlar.Is(s.checkpoint.err, ashlar.Full) && s.checkpoint.failures >= fullTries && s.next-s.lastAttempt < fullStripes
	s.jobs.Go(func() {
		if needsSpace && !s.w.cfg.HasSpace(ctx) {
			select {
			case s.done <- func() { s.checkpoint.ended(ctx, s.checkpoint.err) }:
			case <-ctx.Done():
			}
			return
		}
		select {
		case s.w.checkpoints <- struct{}{}:
		case <-ctx.Done():
			return
		}
		held, release := context.WithCancel(ctx)
		defer release()
		select {
		case s.done <- func() { s.checkpointReady, s.releaseToken = true, release }:
		case <-ctx.Done():
		}
		<-held.Done()
		<-s.w.checkpoints
	})
}

// startCheckpoint writes all rows of a view, and closes it. The changes must have been written up to that view.
func (s *session) startCheckpoint(ctx context.Context, view *replica.View, names *namekey.Key) {
	s.checkpointReady, s.lastAttempt = false, s.next
	s.names.sinceCheckpoint = names.ID()
	stream := journal.Stream{Kind: journal.Checkpoint, Shard: s.l.Shard(), Session: s.id, Number: uint64(s.next)}
	header, weight, release := s.header, s.head.Weight, s.releaseToken
	header.From = view.Index
	header.To = view.Index
	header.Time = view.Time
	s.start(ctx, &s.checkpoint, func() func() {
		defer release()
		defer view.Close()
		x, err := s.writeExtent(ctx, stream, header, names, view.All())
		var holders []ashlar.DiskID
		if err == nil {
			holders = s.w.holders(ctx, &x)
		}
		return func() {
			s.checkpoint.ended(ctx, err)
			if err != nil {
				s.log.Warn("journal: a checkpoint failed, will retry", "after", s.checkpoint.pause(), "error", err)
				s.head.OldExtents = append(s.head.OldExtents, x) // to delete what it has written
			} else {
				s.replaceCheckpoint(x, weight)
				s.head.Holders, s.verified.latest = holders, s.verified.earliest
			}
			s.touch(true)
		}
	})
}

// replaceCheckpoint leaves the journal of a copy's older disks to the orphan search. It has the only rows of the
// content on those disks, to which a recovery can return the keys whose newer content is missing.
func (s *session) replaceCheckpoint(x extent, weight uint64) {
	before := s.head
	s.head.replace(x, weight)
	s.head.NamesKey = s.names.sinceCheckpoint
	if before.Broken && s.w.cfg.Copied {
		s.head.OldChanges, s.head.OldExtents = before.OldChanges, before.OldExtents
	}
}

// startMap writes a cluster map. The name of its stripes depends only on session and epoch. So each attempt
// at one epoch must write the same bytes, or the pieces of two attempts could be mixed.
func (s *session) startMap(ctx context.Context, m *topology.Map) {
	stream := journal.Stream{Kind: journal.Map, Session: s.id, Number: uint64(m.Epoch)}
	header := s.header
	header.Time, header.Witnessed = time.Now(), false // the flag can change between two attempts
	if old := s.attempted; old != nil && old.Stream == stream {
		header.Time = old.Written
	} else if old != nil {
		s.head.OldExtents = append(s.head.OldExtents, *old)
	}
	names := s.names.keyOf(m)
	s.start(ctx, &s.mapping, func() func() {
		x := extent{Stream: stream, Written: header.Time}
		encoded, err := encodeMap(m)
		if err == nil {
			x, err = s.writeExtent(ctx, stream, header, names, func(b []byte, _ int) ([]byte, error) {
				b = append(b, encoded...)
				encoded = nil // it is returned only once
				return b, nil
			})
		}
		return func() {
			s.mapping.ended(ctx, err)
			if err != nil {
				s.attempted = &x
				return
			}
			if old := s.head.Map; old != nil && old.Stream != stream {
				s.head.OldExtents = append(s.head.OldExtents, *old)
			}
			if s.newLayout(m) {
				s.layoutRecord = recordAfterCommit
			}
			s.touch(s.head.Map == nil || s.layoutRecord == recordAfterCommit)
			s.head.MapMark = m.Mark()
			s.head.Map, s.writtenMap, s.revocations.certificates = &x, m, m.Revoked
			s.epoch, s.attempted = m.Epoch, nil
			if !s.newLayout(s.w.cfg.Maps()) {
				s.mapping.notBefore = time.Now().Add(mapEvery)
			}
		}
	})
}

// writeExtent writes a checkpoint or a map. After a failure the extent covers what may be on the disks.
//
// The first stripe is written last. A full disk cannot tell it from a stripe of changes, and would accept
// it into the reserve for those. Repeated attempts at an extent that does not fit would use that up.
func (s *session) writeExtent(ctx context.Context, stream journal.Stream, header journal.Header, names *namekey.Key, rows replica.Rows) (extent, error) {
	x := extent{Stream: stream, Extent: s.layout.extent, Written: header.Time}
	owner := func(offset uint64) ashlar.Owner {
		return ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: stream.Key(), Offset: offset}
	}
	write := func(offset uint64, data []byte) error {
		stripe := x.Extent.Stripe(ashlar.JournalBucket(), stream.Key(), uint32(offset/uint64(x.Extent.StripeBytes)))
		for try := 1; ; try++ {
			err := s.w.cfg.Stripes.WriteJournal(ctx, stripe, owner(offset), data, s.w.bulk)
			if err == nil || try == extentTries || ashlar.Is(err, ashlar.Full) || callBackoff.Sleep(ctx, 2*try) != nil {
				return err
			}
		}
	}
	var first []byte
	err := cut(rows, int(x.Extent.StripeBytes), journal.RecordAt(names), header, func(h journal.Header, data []byte) error {
		offset := x.Extent.Bytes
		h.SealWith(names, owner(offset), data)
		x.Extent.Bytes += uint64(len(data))
		if h.First {
			first = slices.Clone(data)
			return nil
		}
		return write(offset, data)
	})
	if err == nil {
		err = write(0, first)
	}
	return x, err
}

// startTrim deletes what a committed head lists as old. It does not retry: pieces that remain, such as
// those on offline disks, are left to the orphan search.
func (s *session) startTrim(ctx context.Context) {
	changes, extents := slices.Clone(s.head.OldChanges[:s.oldChanges]), slices.Clone(s.head.OldExtents[:s.oldExtents])
	s.start(ctx, &s.trimming, func() func() {
		remove := func(stream journal.Stream, all ...ashlar.Extent) {
			if err := s.w.cfg.Stripes.DeleteStripes(ctx, ashlar.JournalBucket(), stream.Key(), all); err != nil {
				s.log.Debug("journal: old pieces are left to the orphan search", "key", stream.Key(), "error", err)
			}
		}
		// Checkpoints first: one without the changes that follow it would pass for an older state.
		for _, x := range extents {
			remove(x.Stream, x.Extent)
		}
		for _, old := range changes {
			var some []ashlar.Extent
			for n := old.From; n < old.End && ctx.Err() == nil; n++ {
				some = append(some, old.extent(n))
				if len(some) == deletesMax || n+1 == old.End {
					remove(journal.Stream{Shard: s.l.Shard(), Session: old.Session}, some...)
					some = nil
				}
			}
		}
		return func() {
			s.trimming.ended(ctx, nil)
			s.head.OldChanges, s.head.OldExtents = s.head.OldChanges[len(changes):], s.head.OldExtents[len(extents):]
			s.oldChanges -= len(changes)
			s.oldExtents -= len(extents)
			s.touch(false)
		}
	})
}
