package segment

// A bad block that keeps a segment set aside may last for years. Once the cluster has been told to check the
// disk, the index notes what the search could not read. While all of that stays unreadable, another
// search would find the same, so Open neither repeats it nor counts the log as set back.

// search is what one that has failed only at bad blocks could not read.
type search struct {
	badHeaders, badTrailers int
	badBlocks               extents
}

func (s search) encode() []byte {
	p := []byte{byte(s.badHeaders), byte(s.badTrailers)}
	for _, e := range s.badBlocks {
		p = le.AppendUint32(p, uint32(e.from))
		p = le.AppendUint32(p, uint32(e.to))
	}
	return p
}

// loadSearches returns those that the index has, by segment.
func (l *Log) loadSearches() (map[int]search, error) {
	all := map[int]search{}
	return all, l.eachNote(noteAside, func(i int, p []byte) error {
		if len(p)%8 != 2 {
			return errInconsistent
		}
		s := search{badHeaders: int(p[0]), badTrailers: int(p[1])}
		for p = p[2:]; len(p) > 0; p = p[8:] {
			s.badBlocks = append(s.badBlocks, extent{int64(le.Uint32(p)), int64(le.Uint32(p[4:]))})
		}
		all[i] = s
		return nil
	})
}

// SetBackReported tells the log that the cluster has seen its sequence decrease from that number. The next
// Open then does not count the same bad blocks as another set-back. It does not block.
func (l *Log) SetBackReported(from uint64) {
	if from >= l.setBackFrom {
		l.setBackReported.Store(true)
		l.compact.wake()
	}
}

// storeSearches notes the searches of this run's Open in the index, once their set-back is reported.
func (c *compactor) storeSearches() error {
	l := c.log
	if !l.setBackReported.Load() {
		return nil
	}
	for i, s := range c.searches {
		if err := l.setNote(noteAside, i, 0, s.encode()); err != nil {
			return l.fence("index", err)
		}
	}
	clear(c.searches)
	return nil
}

// staysAside reports whether segment i was set aside and needs no new search. The index has its records then.
func (r *recovery) staysAside(i int, v verdict) (bool, error) {
	l, s := r.log, &r.log.table[i]
	if !s.wasSetAside() {
		return false, nil
	}
	last, ok := r.searches[i]
	sameEnds := v.failedReads() == 0 && v.badHeaders == last.badHeaders && v.badTrailers == last.badTrailers
	if !ok || !sameEnds || !l.window(r.ctx, i).allBad(last.badBlocks) {
		r.asideChanged = true
		return false, l.wrapIndex("open", "", l.deleteNote(noteAside, i, 0))
	}
	for _, e := range last.badBlocks {
		l.damagedAt(i, e.from, true)
	}
	l.hidden.addGaps(i, last.badBlocks)
	s.marks.Or(markUnlisted)
	r.aside = append(r.aside, i)
	return true, nil
}

// allBad reports whether a search would find each block of the ranges bad.
func (w *window) allBad(ranges extents) bool {
	for _, e := range ranges {
		for pos := e.from; pos < e.to; {
			err := w.read(w.buf[:w.block], pos)
			if !isBadBlock(err) {
				return false
			}
			pos = w.skipFailed(pos, err)
		}
	}
	return true
}
