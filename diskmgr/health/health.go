package health

import (
	"fmt"
	"time"

	"ashlar/internal/histogram"
)

// State is how a disk feels. Higher is worse.
type State uint8

// The states. The numbers travel: append only.
const (
	Good    State = iota // reads and writes
	Suspect              // reads and writes, but better elsewhere
	Fenced               // reads only
	Failed               // neither
)

func (s State) String() string {
	return [...]string{"good", "suspect", "fenced", "failed"}[min(s, Failed)]
}

// Op is the kind of an I/O.
type Op uint8

// The kinds of I/O.
const (
	Read Op = iota
	Write
	Flush
	ops
)

func (o Op) String() string { return [...]string{"read", "write", "flush"}[min(o, Flush)] }

// Outcome is how an I/O ended.
type Outcome uint8

// The outcomes.
const (
	OK       Outcome = iota
	Error            // EIO and its like: these bytes, or this flush, failed
	Gone             // the device is no longer there
	ReadOnly         // the device refuses writes
	Ignored          // the caller's mistake or a bound above the device: says nothing of it
	Local            // like Error, but the caller tests the rest of the device itself
	Expected         // like Local, of a write that tests a place which may be bad
)

// Limits are the bounds of the rules in the package comment.
type Limits struct {
	ErrorsInRowMax, WriteErrorsMax, ReadErrorsMax int
	ErrorWindow                                   time.Duration
	// An I/O that is under way for HangAfter makes the disk hang, until it ends; after
	// GiveUpAfter the disk has failed. Between the two the kernel may abort, reset and repeat.
	HangAfter, GiveUpAfter         time.Duration
	WindowLength                   time.Duration
	WindowOpsMin                   int
	SlowWindowsMax, FastWindowsMin int
	SlowFloor                      time.Duration
	SlowBaseline, SlowPeers        int
	// Seek is how long an I/O may wait for each one that ends before it, without being slow.
	Seek time.Duration
	// SpinUp is added to HangAfter for the first I/O after a rest. It is zero if the drive never spins down.
	SpinUp time.Duration
}

// DefaultLimits are the limits that a daemon uses.
func DefaultLimits() Limits {
	return Limits{
		ErrorsInRowMax: 3, WriteErrorsMax: 3, ReadErrorsMax: 16, ErrorWindow: 10 * time.Minute,
		HangAfter: 10 * time.Second, GiveUpAfter: 10 * time.Minute,
		WindowLength: 10 * time.Second, WindowOpsMin: 16, SlowWindowsMax: 3, FastWindowsMin: 6,
		SlowFloor: 50 * time.Millisecond, SlowBaseline: 8, SlowPeers: 4,
	}
}

// Latency is one number for each kind of I/O; zero is unknown.
type Latency [ops]time.Duration

// Counters are totals since the disk was opened.
type Counters struct {
	Ops, Errors, Bytes [ops]uint64
	// P50 and P99 are of all I/O since the disk was opened, P95 is of the last
	// window that was judged, and is what peers compare.
	P50, P95, P99 Latency
	// InFlight is the number of I/Os that have begun and not ended.
	InFlight int
	// Seeks counts the reads and writes that did not continue the one that ended before.
	Seeks uint64
}

// Machine is the state of one disk. The zero value is not usable: see New. It is
// not safe for concurrent use.
type Machine struct {
	limits   Limits
	baseline Latency

	state State
	why   string
	since time.Time

	failing                []place // of the errors since the last success
	readErrors, writeFails []time.Time
	localWriteFails        int // since the last successful write
	slow                   slowness
	windowFrom             time.Time
	window, total          [ops]histogram.Histogram[histogram.Coarse]
	counters               Counters
	flight                 flight
	head                   int64  // where the last read or write ended
	hung                   string // what hangs; empty if nothing does
}

// New returns a machine in state Good. Baseline holds the 99th percentiles that
// were measured at claim.
func New(limits Limits, baseline Latency, now time.Time) *Machine {
	return &Machine{limits: limits, baseline: baseline, since: now, windowFrom: now}
}

// State returns the state, why it was entered, and when.
func (m *Machine) State() (State, string, time.Time) { return m.state, m.why, m.since }

// Counters returns the totals.
func (m *Machine) Counters() Counters {
	c := m.counters
	for op := range ops {
		c.P50[op], c.P99[op] = m.total[op].Percentile(50), m.total[op].Percentile(99)
	}
	c.InFlight = m.flight.len()
	return c
}

// nearBytes is the longest gap that passes under a disk's head without a seek.
const nearBytes = 128 << 10

// Ticket names one I/O between Begin and End.
type Ticket int

// Begin says that an I/O starts.
func (m *Machine) Begin(op Op, now time.Time) Ticket {
	m.noteBegin(now)
	return m.flight.add(slot{op, now, m.slow.work})
}

// End says how the I/O of the ticket ended. Off and bytes are its range.
func (m *Machine) End(t Ticket, off int64, bytes int, outcome Outcome, now time.Time) {
	io := m.flight.remove(t)
	op, began := io.op, io.began
	m.slow.noteEnd(now)
	if outcome != OK {
		m.slow.work += now.Sub(began) // others wait while the drive retries a sector
	}
	if outcome == Ignored {
		return
	}
	m.counters.Ops[op]++
	if outcome == OK {
		m.counters.Bytes[op] += uint64(bytes)
		if op != Flush {
			if off < m.head || off-m.head > nearBytes {
				m.counters.Seeks++
			}
			m.head = off + int64(bytes)
		}
		m.measure(io, bytes, now)
		m.total[op].Add(now.Sub(began))
		m.failing = m.failing[:0]
		if op == Write {
			m.localWriteFails = 0
		}
		return
	}
	m.counters.Errors[op]++
	m.judgeError(op, place{off, off + int64(bytes)}, outcome, now)
}

func (m *Machine) judgeError(op Op, at place, outcome Outcome, now time.Time) {
	switch {
	case outcome == Gone:
		m.worsen(Failed, "the device is gone", now)
	case outcome == ReadOnly:
		m.worsen(Fenced, "the device rejects writes: it is read-only", now)
	case op == Flush:
		m.worsen(Fenced, "a flush failed; what was written since the last good one may be lost", now)
	case outcome == Expected:
	case outcome != Local:
		m.countError(op, at, now)
	case op == Write:
		m.localWriteFails++
		if m.localWriteFails >= localWriteFailsMax {
			m.worsen(Fenced, fmt.Sprintf("%d writes in a row failed", m.localWriteFails), now)
		}
	}
}

// localWriteFailsMax is more failed writes in a row than a log meets on its way past a bad area.
const localWriteFailsMax = 64

// place is a range of the disk that holds something bad.
type place struct{ from, to int64 }

// noteFailing adds a place to the errors in a row. Readers that insist on one
// bad sector must not condemn the disk, whatever ranges round it they read: a
// range that overlaps a failing place is the same place, narrowed down.
func (m *Machine) noteFailing(at place) {
	for i, f := range m.failing {
		if f == at || at.from < f.to && f.from < at.to {
			m.failing[i] = place{max(f.from, at.from), min(f.to, at.to)}
			return
		}
	}
	if len(m.failing) < m.limits.ErrorsInRowMax {
		m.failing = append(m.failing, at)
	}
}

func (m *Machine) countError(op Op, at place, now time.Time) {
	m.noteFailing(at)
	if op == Write {
		m.writeFails = recent(append(m.writeFails, now), now.Add(-m.limits.ErrorWindow))
		if n := len(m.writeFails); n >= m.limits.WriteErrorsMax {
			m.worsen(Fenced, fmt.Sprintf("%d writes failed within %v", n, m.limits.ErrorWindow), now)
		}
	} else {
		m.readErrors = recent(append(m.readErrors, now), now.Add(-m.limits.ErrorWindow))
		if n := len(m.readErrors); n >= m.limits.ReadErrorsMax {
			m.worsen(Suspect, fmt.Sprintf("%d reads failed within %v", n, m.limits.ErrorWindow), now)
		}
	}
	if n := len(m.failing); n >= m.limits.ErrorsInRowMax {
		m.worsen(Failed, fmt.Sprintf("%d I/Os in a row failed at different places", n), now)
	}
}

// recent drops the times before from; the list stays as short as its limit
// makes it, because the limit is judged after every addition.
func recent(times []time.Time, from time.Time) []time.Time {
	i := 0
	for i < len(times) && times[i].Before(from) {
		i++
	}
	if excess := len(times) - i - errorsKeptMax; excess > 0 {
		i += excess
	}
	return append(times[:0], times[i:]...)
}

// errorsKeptMax bounds the memory of failures; it exceeds every sensible limit.
const errorsKeptMax = 256

// Fence takes the disk out of writes for a reason that the caller knows.
func (m *Machine) Fence(why string, now time.Time) { m.worsen(Fenced, why, now) }

// Tick lets time pass: it looks for I/O that hangs and judges a window when it
// is over. Peers are the medians of the 95th percentiles of comparable disks.
func (m *Machine) Tick(now time.Time, peers Latency) {
	m.judgeHang(now)
	if now.Sub(m.windowFrom) < m.limits.WindowLength {
		return
	}
	m.windowFrom = now
	m.readErrors = recent(m.readErrors, now.Add(-m.limits.ErrorWindow))
	for op := range ops {
		m.endWindow(op, peers[op], now)
	}
	if m.slow.why != "" && now.After(m.slow.until) && m.slow.streaks[Read].fast >= m.limits.FastWindowsMin {
		m.SetSlow("", now)
	}
	if m.state == Suspect && len(m.readErrors) < m.limits.ReadErrorsMax && m.slow.why == "" {
		m.state, m.why, m.since = Good, "", now
	}
}

func (m *Machine) judgeHang(now time.Time) {
	op, began, ok := m.flight.oldest()
	waited := now.Sub(began).Round(time.Second)
	m.hung = ""
	switch {
	case !ok || now.Sub(began) <= m.limits.HangAfter:
	case (m.slow.waking || began.Before(m.slow.awake)) && now.Sub(began) <= m.limits.HangAfter+m.limits.SpinUp:
	case now.Sub(began) > m.limits.GiveUpAfter:
		m.worsen(Failed, fmt.Sprintf("a %v has hung for %v", op, waited), now)
	default:
		m.hung = fmt.Sprintf("a %v hangs for %v; the disk returns to service if it succeeds", op, waited)
	}
}

// Hung says what hangs on the disk, as of the last Tick; empty if nothing does. Such a
// disk is to be left alone until then.
func (m *Machine) Hung() string { return m.hung }

// worsen moves to a worse state; a better or an equal one changes nothing.
func (m *Machine) worsen(to State, why string, now time.Time) {
	if to > m.state {
		m.state, m.why, m.since = to, why, now
	}
}
