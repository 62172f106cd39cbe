package segment

// The longer a segment waits, the more of it dies, and the less compaction copies for each byte that it frees.
// So it waits until somebody wants the space: the log's own writers, or other users of its file system.

const (
	// freeShareLow of the log is kept free for bursts of writes, if dead space allows.
	freeShareLow = 0.10
	// shrunkShare of a file's data must be deleted and not replaced for the file to give space back.
	shrunkShare = 0.10
)

// peak is the most that a log has held lately. Each byte that is appended lowers it by one, down to what the log
// holds, so deletes leave a gap below it and overwrites do not.
type peak struct {
	known    bool
	bytes    int64
	appended uint64
}

// wantsSpace reports whether segments are worth copying although that is not cheap.
func (c *compactor) wantsSpace() bool {
	l := c.log
	low := c.short() || float64(l.freeSegments()-l.reserve()) < freeShareLow*float64(len(l.table))
	if l.opt.Space == nil {
		return low
	}
	live, written, free := l.live.Load(), l.writtenBytes(), l.space.pieces.Load()
	crowded := float64(free) < freeShareLow*float64(written+free)
	return c.hasShrunk(live, written) || low || crowded || written > 2*live
}

// hasShrunk reports whether a file holds clearly less than it did. After a start, all its dead space counts as deleted.
func (c *compactor) hasShrunk(live, written int64) bool {
	p, appended := &c.peak, c.log.stats.bytesAppended.Load()
	if !p.known {
		*p = peak{true, written, appended}
	}
	p.bytes, p.appended = max(live, p.bytes-int64(appended-p.appended)), appended
	return float64(live) < (1-shrunkShare)*float64(p.bytes)
}

// deferredSegments returns how many segments compaction will free once space is wanted.
func (l *Log) deferredSegments() int {
	capacity := l.segBytes - l.overhead()
	var inHalfDead, deleted int64
	for i := range l.table {
		s := &l.table[i]
		live := s.live.Load()
		if !s.is(segSealed) || s.marked(markQuarantined) || s.marked(markBadBlock) || s.broken.Load() != nil || s.stuck.Load() == live {
			continue
		}
		deleted += max(0, int64(s.end.Load())-l.packed(s)) // without its unwritten end, which the copy may have too
		if float64(live) <= utilizationWanted*float64(capacity) {
			inHalfDead += max(0, l.gain(s))
		}
	}
	tolerated := int64(deadShareMax * float64(int64(len(l.table))*capacity))
	return int(max(inHalfDead, deleted-tolerated) / l.segBytes)
}
