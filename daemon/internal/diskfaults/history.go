// Package diskfaults keeps the history of one disk's faults, and derives the disk's state from it.
//
// The daemon tells it of each fault that the monitor or the log has met. The history is a JSON file in the
// state directory, because the disk itself may not accept writes. If that file is lost, the counts begin
// again and no data is affected. The package does no I/O on the disk, and does not know whether the disk
// is in service. docs/internals/disk-states.md has the table of the states.
package diskfaults

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
)

// A disk is failing when it reaches one of these limits.
const (
	badAreasMax       = 10
	corruptRecordsMax = 10
	otherErrorsMax    = 100 // one reset of a link can fail an entire queue of requests
	outagesMax        = 3   // within outageWindow
	slowMax           = time.Hour
)

const (
	// areaBytes groups bad blocks, because one scratch spoils many that are adjacent.
	areaBytes    = ashlar.MiB
	outageWindow = 24 * time.Hour
	// corruptKept bounds the places that are remembered so that each counts once.
	corruptKept = 1024
)

// Counts are the totals since the history was last cleared.
type Counts struct {
	// Errors are the failed reads, writes and flushes, in the order of health.Op.
	Errors         [3]uint64 `json:"errors"`
	BadBlocks      uint64    `json:"bad_blocks"`
	CorruptRecords uint64    `json:"corrupt_records"`
	// OtherErrors failed on a working device, and left no bad block.
	OtherErrors uint64 `json:"other_errors"`
	Outages     uint64 `json:"outages"`
}

// record is the stored form. Fields are only ever added.
type record struct {
	Counts
	Cleared       time.Time   `json:"cleared,omitzero"`
	Unreadable    []int64     `json:"unreadable,omitempty"` // offsets of the blocks that are still bad
	Suspected     [][2]int64  `json:"suspected,omitempty"`  // ranges that were skipped instead of searched
	BadAreas      []int64     `json:"bad_areas,omitempty"`
	CorruptAt     []int64     `json:"corrupt_at,omitempty"`
	RecentOutages []time.Time `json:"recent_outages,omitempty"`
	Flapping      bool        `json:"flapping,omitempty"`
	Slow          string      `json:"slow,omitempty"`
	SlowSince     time.Time   `json:"slow_since,omitzero"`
	SlowForLong   bool        `json:"slow_for_long,omitempty"`
	Overwritten   string      `json:"overwritten,omitempty"`
	Erased        bool        `json:"erased,omitempty"`
	Refilling     bool        `json:"refilling,omitempty"`
	Drive         string      `json:"drive,omitempty"`
	Bay           string      `json:"bay,omitempty"`
	Run           uint64      `json:"run,omitempty,string"`
	SetBack       bool        `json:"set_back,omitempty"`

	Stamps [kinds]string `json:"stamps,omitzero"` // see clear.go

	// These end with the next opening, and are not stored.
	lostRecords uint64
	otherOwner  bool
}

// History is that of one disk. The zero value is empty. It is safe for concurrent use, and only Load and
// Save do I/O.
type History struct {
	mu      sync.Mutex
	path    string
	r       record
	unsaved bool
}

func (h *History) change(edit func(r *record)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	edit(&h.r)
	h.unsaved = true
}

// note is change for a new fault.
func (h *History) note(k kind, edit func(r *record)) {
	h.change(func(r *record) {
		edit(r)
		r.stamp(k)
	})
}

// snapshot returns the record. Its slices are only appended to or replaced, so they may be read.
func (h *History) snapshot() record {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.r
}

// Counts returns the totals.
func (h *History) Counts() Counts { return h.snapshot().Counts }

// AddErrors counts failed requests, whatever their cause.
func (h *History) AddErrors(op int, n uint64) {
	if n > 0 {
		h.note(failedRequests, func(r *record) { r.Errors[op] += n })
	}
}

// AddBadBlock counts a block that was found unreadable.
func (h *History) AddBadBlock(off int64) {
	h.note(badBlocks, func(r *record) {
		r.BadBlocks++
		r.addAreas(off, off)
	})
}

// AddBadRange counts the areas between two bad blocks, which were skipped instead of read.
func (h *History) AddBadRange(first, last int64) {
	h.change(func(r *record) { r.addAreas(first, last) })
}

func (r *record) addAreas(first, last int64) {
	for area := first / areaBytes; area <= last/areaBytes && len(r.BadAreas) < badAreasMax; area++ {
		if !slices.Contains(r.BadAreas, area) {
			r.BadAreas = append(r.BadAreas, area)
		}
	}
}

// AddOtherError counts a request that failed on a working device and left no bad block.
func (h *History) AddOtherError() { h.note(otherErrors, func(r *record) { r.OtherErrors++ }) }

// AddCorruption counts wrong bytes once for each place, and reports whether it did. Damage that was known before
// the history was cleared counts again only if it is in a live piece.
func (h *History) AddCorruption(off int64, live bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if slices.Contains(h.r.CorruptAt, off) && (!live || h.r.CorruptRecords > 0) {
		return false
	}
	kept := h.r.CorruptAt[max(0, len(h.r.CorruptAt)+1-corruptKept):]
	h.r.CorruptAt = append(kept, off)
	h.r.CorruptRecords++
	h.r.stamp(corruption)
	h.unsaved = true
	return true
}

// AddCorruptLabels counts copies of the label that had wrong bytes.
func (h *History) AddCorruptLabels(n int) {
	h.note(corruption, func(r *record) { r.CorruptRecords += uint64(n) })
}

// AddOutage counts that the disk has stopped working.
func (h *History) AddOutage(now time.Time) {
	h.note(outages, func(r *record) {
		r.Outages++
		kept := r.RecentOutages[max(0, len(r.RecentOutages)+1-outagesMax):]
		r.RecentOutages = append(kept, now)
		if len(r.RecentOutages) == outagesMax && now.Sub(r.RecentOutages[0]).Abs() <= outageWindow {
			r.Flapping = true
		}
	})
}

// SetSlow says how the disk is slow, and when that was last measured. Why is empty if it is not slow.
func (h *History) SetSlow(why string, measured time.Time) {
	switch r := h.snapshot(); {
	case r.SlowForLong:
	case why != r.Slow:
		h.note(slowness, func(r *record) { r.Slow, r.SlowSince = why, measured })
	case why != "" && measured.Sub(r.SlowSince) >= slowMax:
		h.note(slowness, func(r *record) { r.SlowForLong = true })
	}
}

// Slow returns the last reason that SetSlow has kept.
func (h *History) Slow() string { return h.snapshot().Slow }

// SetOverwritten says that something else has written to the disk.
func (h *History) SetOverwritten(why string) {
	h.note(overwriting, func(r *record) { r.Overwritten = why })
}

// SetErased says that most of the disk's records are gone. It reports whether that takes the disk out of
// service, which it does unless the disk is being refilled.
func (h *History) SetErased(why string) (out bool) {
	h.note(overwriting, func(r *record) {
		out = !r.Refilling
		r.Overwritten, r.Erased = why, out
	})
	return out
}

// Erased returns the reason if SetErased has taken the disk out of service.
func (h *History) Erased() (why string, erased bool) {
	r := h.snapshot()
	return r.Overwritten, r.Erased
}

// Refilling reports whether an operator has cleared the erased disk, so that its pieces are repaired in place.
func (h *History) Refilling() bool { return h.snapshot().Refilling }

// EndRefill says that most of the disk's records are intact.
func (h *History) EndRefill() {
	if h.Refilling() {
		h.change(func(r *record) { r.Refilling = false })
	}
}

// SetUnreadable keeps the offsets of the bad blocks for the next opening. It takes over the slice.
func (h *History) SetUnreadable(offsets []int64) {
	if !slices.Equal(offsets, h.Unreadable()) {
		h.change(func(r *record) { r.Unreadable = offsets })
	}
}

// Unreadable returns the slice that SetUnreadable got, for reading only.
func (h *History) Unreadable() []int64 { return h.snapshot().Unreadable }

// SetSuspected keeps the suspected areas for the next opening. It takes over the slice.
func (h *History) SetSuspected(ranges [][2]int64) {
	if !slices.Equal(ranges, h.Suspected()) {
		h.change(func(r *record) { r.Suspected = ranges })
	}
}

// Suspected returns the slice that SetSuspected got, for reading only.
func (h *History) Suspected() [][2]int64 { return h.snapshot().Suspected }

// SetDrive keeps the identity of the drive on which the disk was opened.
func (h *History) SetDrive(identity string) {
	if identity != h.Drive() {
		h.change(func(r *record) { r.Drive = identity })
	}
}

// Drive returns what SetDrive has kept.
func (h *History) Drive() string { return h.snapshot().Drive }

// SetRun keeps the last run of the disk's log, and whether the quorum has yet to hear that the log was set back.
func (h *History) SetRun(run uint64, setBack bool) {
	h.change(func(r *record) { r.Run, r.SetBack = run, setBack })
}

// Run returns what SetRun has kept.
func (h *History) Run() (run uint64, setBack bool) {
	r := h.snapshot()
	return r.Run, r.SetBack
}

// SetBay keeps the drive bay in which the disk was last seen. It ignores an unknown one.
func (h *History) SetBay(bay string) {
	if bay != "" && bay != h.Bay() {
		h.change(func(r *record) { r.Bay = bay })
	}
}

// Bay returns what SetBay has kept.
func (h *History) Bay() string { return h.snapshot().Bay }

// Opened says that the disk was opened, and how many acknowledged records its log lacked.
func (h *History) Opened(lostRecords int) {
	h.change(func(r *record) {
		r.lostRecords, r.otherOwner = uint64(lostRecords), false
		if lostRecords > 0 {
			r.stamp(sinceOpening)
		}
	})
}

// LostRecords returns the number that Opened got, until it is cleared.
func (h *History) LostRecords() uint64 { return h.snapshot().lostRecords }

// SetOtherOwner says that another host has opened the disk.
func (h *History) SetOtherOwner() { h.note(sinceOpening, func(r *record) { r.otherOwner = true }) }

// HasOtherOwner is true from SetOtherOwner until the disk is cleared or opened.
func (h *History) HasOtherOwner() bool { return h.snapshot().otherOwner }

// Condition returns that of the disk while it is in service.
func (h *History) Condition() diskstate.Condition {
	r := h.snapshot()
	c := diskstate.Condition{BadBlocks: r.BadBlocks, Outages: r.Outages}
	var reasons []string
	add := func(state diskstate.State, failing bool, why string) {
		c.State, c.Failing = max(c.State, state), c.Failing || failing
		reasons = append(reasons, why)
	}
	if r.Overwritten != "" {
		add(diskstate.Overwritten, true, r.Overwritten)
	}
	if r.Flapping {
		add(diskstate.Flapping, true, fmt.Sprintf("it stopped working %d times within a day", outagesMax))
	}
	if r.Slow != "" {
		add(diskstate.Slow, r.SlowForLong, r.Slow)
	}
	if r.CorruptRecords > 0 {
		add(diskstate.Corrupting, r.CorruptRecords >= corruptRecordsMax, counted(r.CorruptRecords, "record")+" had wrong bytes")
	}
	if r.BadBlocks > 0 {
		add(diskstate.BadSectors, len(r.BadAreas) >= badAreasMax, counted(r.BadBlocks, "block")+" could not be read")
	}
	if r.OtherErrors > 0 {
		add(diskstate.BadSectors, r.OtherErrors >= otherErrorsMax, counted(r.OtherErrors, "request")+" failed and had to be repeated")
	}
	c.Why = strings.Join(reasons, "; ")
	return c
}

func counted(n uint64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
