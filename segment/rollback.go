package segment

import "errors"

var errRolledBack = errors.New("the file lacks its newest segments: it is damaged, or a snapshot was rolled back")

// checkRollback finds a file that is a snapshot from within the last run, which its anchor does not
// show. The index would claim pieces that the file lacks, and discard segments that it still needs.
// Records that are missing only from open segments are left to type lost.
func (r *recovery) checkRollback(open []int) error {
	l := r.log
	newest, highest := -1, -1 // by generation, and by sequence number
	for i := range l.table {
		s := &l.table[i]
		if s.generation.Load() < r.anchor.GenerationMin || !s.is(segSealed) && !s.is(segFree) {
			continue
		}
		if newest < 0 || s.generation.Load() > l.table[newest].generation.Load() {
			newest = i
		}
		if s.is(segSealed) && (highest < 0 || s.top.Load() > l.table[highest].top.Load()) {
			highest = i
		}
	}
	for _, i := range append([]int{newest, highest}, open...) {
		if i < 0 {
			continue
		}
		v, err := r.examine(r.ctx, i)
		if err != nil {
			return err
		}
		switch s := &l.table[i]; {
		case v.unreadable > 0:
		case s.is(segOpen) && (v.state == segFree || v.state == segLost): // the index learns of an opening first
		case v.life.Generation < s.generation.Load(), s.is(segSealed) && v.state != segSealed:
			return errRolledBack
		}
	}
	return nil
}
