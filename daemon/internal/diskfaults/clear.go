package diskfaults

// "ashlar disk clear" can reach a daemon much later, and must remove only what the operator could have seen.
//
// So each new fault gives its kind a new stamp. Heartbeats carry the stamps, and the command returns those that
// the placement leader had. A kind that has another stamp by then keeps all its faults. Stamps are random, because
// a clock can be set back, and a counter repeats its values if the file is lost, restored or not saved.

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A kind is a set of faults that are cleared together. The numbers are stored: append only.
type kind int

const (
	failedRequests kind = iota
	badBlocks
	otherErrors
	corruption
	outages
	slowness
	overwriting
	sinceOpening
	kinds
)

func (r *record) stamp(k kind) { r.Stamps[k] = strconv.FormatUint(rand.Uint64(), 36) }

// Stamps identifies the faults so far, for Clear. A report must read it before it reads them.
func (h *History) Stamps() string {
	stamps := h.snapshot().Stamps
	return strings.TrimSpace(strings.Join(stamps[:], " "))
}

// Clear forgets each kind of fault that has not recurred since Stamps returned seen. The time only identifies the
// operator's command. Clear reports false if there is none, or if it is the same as the last.
func (h *History) Clear(at time.Time, seen string) bool {
	if at.IsZero() || at.Equal(h.snapshot().Cleared) {
		return false
	}
	h.change(func(r *record) {
		r.Cleared = at
		for k := range kinds {
			// The faults in a file of an earlier build have no stamp.
			if r.Stamps[k] == "" || slices.Contains(strings.Fields(seen), r.Stamps[k]) {
				r.forget(k)
			}
		}
	})
	return true
}

func (r *record) forget(k kind) {
	r.Stamps[k] = ""
	switch k {
	case failedRequests:
		clear(r.Errors[:])
	case badBlocks:
		r.BadBlocks, r.BadAreas = 0, nil
	case otherErrors:
		r.OtherErrors = 0
	case corruption:
		r.CorruptRecords = 0
	case outages:
		r.Outages, r.RecentOutages, r.Flapping = 0, nil, false
	case slowness:
		r.Slow, r.SlowSince, r.SlowForLong = "", time.Time{}, false
	case overwriting:
		r.Refilling = r.Refilling || r.Erased
		r.Overwritten, r.Erased = "", false
	case sinceOpening:
		r.lostRecords, r.otherOwner = 0, false
	}
}
