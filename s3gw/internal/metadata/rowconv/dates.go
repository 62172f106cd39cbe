package rowconv

import (
	"math"
	"time"

	"ashlar/s3gw/store/row"
)

// Dates that 64 bits of nanoseconds cannot hold. The section "Far dates" of package row
// has the format.

// LastDate is the last instant that S3's date formats can express.
var LastDate = time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)

const (
	// nearDaysMax is the most days that versions 1 and 2 can add to the present without overflow.
	nearDaysMax = 200 * 365
	// lockBeforeWriteMax bounds how long before its version was written a retention can end:
	// clocks differ, and a multipart upload gets its retention when it starts.
	lockBeforeWriteMax = 365 * 24 * time.Hour
)

func rowInstant(t time.Time) *row.Instant {
	return &row.Instant{Seconds: t.Unix(), Nanos: uint32(t.Nanosecond())}
}

func instant(m *row.Instant) time.Time { return time.Unix(m.Seconds, int64(m.Nanos)).UTC() }

// SaturatedNS is t.UnixNano, or the nearest value where that would overflow.
func SaturatedNS(t time.Time) int64 { return int64(t.Sub(time.Unix(0, 0))) }

// unwrapNS finds the date up to LastDate whose UnixNano overflowed to ns and whose fraction
// of a second is plausible. Each overflow shifts the fraction, so at most one candidate is a
// whole number of microseconds.
func unwrapNS(ns int64, plausible func(nanos int) bool) (time.Time, bool) {
	const lastZone = 24 * time.Hour // a date in 9999 may be in 10000 in UTC
	for t := FromNS(ns); ; {
		t = t.Add(math.MaxInt64).Add(math.MaxInt64).Add(2)
		switch {
		case t.After(LastDate.Add(lastZone)):
			return time.Time{}, false
		case !plausible(t.Nanosecond()):
		case t.After(LastDate):
			return LastDate, true
		default:
			return t, true
		}
	}
}

func SetRetainUntil(m *row.Lock, t time.Time) {
	m.UntilNs, m.Until = SaturatedNS(t), rowInstant(t)
}

// RetainUntil returns the end of the retention of a version or upload that was written at writtenNS.
func RetainUntil(m *row.Lock, writtenNS int64) time.Time {
	ns := m.UntilNs
	if m.Until != nil && SaturatedNS(instant(m.Until)) == ns {
		return instant(m.Until)
	}
	t, forever := FromNS(ns), LastDate.Truncate(time.Second)
	switch {
	case ns == math.MaxInt64: // an older gateway copied a far date without the exact field
		return forever
	case ns > 0 && ns%1e6 == 0:
		return t
	case ns < writtenNS-int64(lockBeforeWriteMax):
		if far, ok := unwrapNS(ns, func(nanos int) bool { return nanos%1e3 == 0 || endOfSecond(nanos) }); ok {
			return far
		}
		return forever
	case (ns-writtenNS)%int64(24*time.Hour) == 0: // a default retention has the fraction of the gateway's clock
		return t.Truncate(time.Millisecond)
	case ns%1e3 == 0:
		return t
	}
	// This may be a near date in nanoseconds. One in 70 of those has a candidate of whole
	// microseconds, so only milliseconds count as evidence.
	if far, ok := unwrapNS(ns, func(nanos int) bool { return nanos%1e6 == 0 || endOfSecond(nanos) }); ok {
		return far
	}
	return t
}

// endOfSecond reports whether a fraction is that of "the greatest date" in some language.
func endOfSecond(nanos int) bool {
	return nanos == 999_999_000 || nanos == 999_999_900 || nanos == 999_999_999
}

func setRuleDate(m *row.LifecycleRule, t time.Time) {
	if ns := SaturatedNS(t); ns != 0 && ns%1e9 == 0 {
		m.DateNs = ns
	} else if !t.IsZero() {
		m.FarDate = rowInstant(t)
	}
}

// ruleDate returns the expiration date of a rule, zero if it has none. S3 accepts only
// midnights, so a stored fraction of a second is an overflow.
func ruleDate(m *row.LifecycleRule) time.Time {
	switch {
	case m.FarDate != nil:
		return instant(m.FarDate)
	case m.DateNs == 0:
		return time.Time{}
	case m.DateNs%1e9 == 0:
		return FromNS(m.DateNs)
	}
	if far, ok := unwrapNS(m.DateNs, func(nanos int) bool { return nanos == 0 }); ok && far.Before(LastDate) {
		return far
	}
	return LastDate.Truncate(24 * time.Hour)
}

// splitDays puts a number of days into the field that every version reads, or into the far one.
func splitDays(days int) (near uint32, far uint64) {
	if days > nearDaysMax {
		return 0, uint64(days)
	}
	return uint32(max(days, 0)), 0
}

func joinDays(near uint32, far uint64) int { return int(max(uint64(near), far)) }
