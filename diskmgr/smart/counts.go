package smart

import (
	"maps"
	"math"
	"time"
)

const (
	// stableAfter is the default period of the scrub. A count that has not grown for that long has
	// outlasted a read of all data.
	stableAfter = 14 * 24 * time.Hour
	// saturatedCount is where a counter of 16 bits stops, however many errors follow.
	saturatedCount = 1<<16 - 1
)

// counts are what the sources say of one kind of error.
type counts map[source]int64

func (c counts) set(from source, count int64) {
	if count != Unknown {
		c[from] = count
	}
}

// credible leaves out the statistic of an SSD that has the attribute: some have thousands there, and no error
// by their attributes. A hard disk may maintain only one of the two.
func (c counts) credible(ssd bool) counts {
	c = maps.Clone(c)
	if _, hasAttribute := c[fromPrimary]; hasAttribute && ssd {
		delete(c, fromStatistics)
	}
	return c
}

// total returns Unknown if there is no source.
func (c counts) total() int64 {
	if len(c) == 0 {
		return Unknown
	}
	var sum int64
	for _, log := range scsiErrorLogs {
		sum = min(sum, math.MaxInt64-c[log]) + c[log]
	}
	return max(sum, c[fromPrimary], c[fromOfflineScan], c[fromStatistics])
}

// sharedWith leaves out the sources that other lacks.
func (c counts) sharedWith(other counts) counts {
	shared := counts{}
	for from, count := range c {
		if _, has := other[from]; has {
			shared[from] = count
		}
	}
	return shared
}

// ComparableWith returns f with the counts of only those sources that other has too, so that a source
// that one of them could not read does not look like growth.
func (f *Facts) ComparableWith(other *Facts) *Facts {
	r, o, shared := f.reading, other.reading, *f
	if r != nil && o != nil {
		total := func(own, others counts) int64 { return own.credible(r.ssd).sharedWith(others.credible(o.ssd)).total() }
		shared.Reallocated, shared.Pending = total(r.reallocated, o.reallocated), total(r.pending, o.pending)
		shared.Uncorrectable, shared.LinkCRC = total(r.uncorrectable, o.uncorrectable), total(r.linkCRC, o.linkCRC)
	}
	return &shared
}

// trend is the last known value of a count, and for how long it has not grown.
type trend struct {
	Count int64         `json:"count"`
	Quiet time.Duration `json:"quiet_ns"`
}

func (t trend) after(count int64, elapsed time.Duration) trend {
	if count > t.Count || count == saturatedCount {
		return trend{Count: count}
	}
	return trend{Count: count, Quiet: min(t.Quiet+elapsed, stableAfter)}
}

func (t trend) stable() bool { return t.Quiet >= stableAfter }

// trends has one for each source, because their total would fall with an unreadable source, and hide the growth
// of the smaller ones.
type trends map[source]trend

// observe adds a reading, in which a missing source keeps its count and does not age. The total is Unknown
// if nothing was read, unless a warning needs it.
func (all trends) observe(read counts, ssd bool, elapsed time.Duration) (total int64, stable bool) {
	for from, count := range read {
		all[from] = all[from].after(count, elapsed)
	}
	known := counts{}
	for from, t := range all {
		known[from] = t.Count
	}
	known = known.credible(ssd)
	var current, growing bool
	for from, count := range known {
		_, wasRead := read[from]
		current = current || wasRead
		stable = stable || all[from].stable()
		growing = growing || count > 0 && !all[from].stable()
	}
	if !current && !growing {
		return Unknown, stable
	}
	return known.total(), stable && !growing
}

// inherit divides the trends of version 6 among the sources, when these are first read. That version had no
// statistics, and kept the greater and the lesser of two attributes, or the sum of the SCSI logs.
func (all trends) inherit(read counts, greater, lesser trend) {
	read = maps.Clone(read)
	delete(read, fromStatistics)
	for from, count := range read {
		switch _, seen := all[from]; {
		case seen:
		case count < max(read[fromPrimary], read[fromOfflineScan]):
			all[from] = lesser
		case read.total() <= greater.Count:
			all[from] = greater
		}
	}
}
