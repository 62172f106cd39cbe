package diskmgr

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
)

// monitor is an IO that keeps the accounts of the IO below it and refuses what
// the state of health forbids.
type monitor struct {
	blockdev.IO
	subject string
	now     func() time.Time
	changed func(health.State, string)

	mediaError  func(MediaError)
	labels      [label.Copies]int64 // the offsets of the label's copies
	goodPlace   atomic.Int64        // see surfaceReadable
	searches    searches
	outOfSpace  atomic.Bool // see Disk.OutOfSpace
	underway    underway
	surfaceLost atomic.Bool   // see Disk.MostlyUnreadable
	suspicions  atomic.Uint64 // counts the calls of areas.add
	discards    atomic.Int64  // in flight; the machine does not time them

	mu struct {
		sync.Mutex
		machine    *health.Machine
		bad        badBlocks
		budget     budget
		suspected  areas
		cleared    areas // those that were suspected before RetryBadPlaces
		clearedAt  time.Time
		unrepeated time.Time // see isFirstUnrepeated
	}
}

func newMonitor(under blockdev.IO, subject string, l label.Label, o *OpenOptions) *monitor {
	m := &monitor{IO: under, subject: subject, now: o.Now, changed: o.Changed, mediaError: o.MediaError, labels: l.Places()}
	m.underway.rotating, m.underway.typical = l.Rotating, 4*seekingFrom
	b := l.Baseline
	baseline := health.Latency{health.Read: b.ReadP99, health.Write: b.FlushP99, health.Flush: b.FlushP99}
	m.mu.machine = health.New(o.Limits, baseline, o.Now())
	return m
}

// WriteAt implements blockdev.IO.
func (m *monitor) WriteAt(p []byte, off int64) (int, error) { return m.write(p, off, health.Local) }

func (m *monitor) write(p []byte, off int64, failure health.Outcome) (int, error) {
	n, err := m.run(health.Write, failure, off, len(p), func() (int, error) { return m.IO.WriteAt(p, off) })
	return n, m.checkWrite(off, len(p), err)
}

// Writes implements blockdev.Starter. A series counts as one write, from its first
// start to the end of its wait.
func (m *monitor) Writes() (start func(p []byte, off int64), wait func() error) {
	begin, end := blockdev.Writes(m.IO)
	if begin == nil {
		return nil, nil
	}
	if err := m.allowed(health.Write); err != nil {
		return func([]byte, int64) {}, func() error { return err }
	}
	var ticket health.Ticket
	var from, to int64
	var bytes int
	start = func(p []byte, off int64) {
		if bytes == 0 {
			from, ticket = off, m.begin(health.Write)
		}
		from, to = min(from, off), max(to, off+int64(len(p)))
		bytes += len(p)
		begin(p, off)
	}
	wait = func() error {
		err := end()
		if bytes > 0 {
			err = m.end(health.Write, health.Local, ticket, from, bytes, err)
			err = m.checkWrite(from, int(to-from), err)
		}
		return err
	}
	return start, wait
}

// Flush implements blockdev.IO.
func (m *monitor) Flush() error {
	_, err := m.run(health.Flush, health.Local, 0, 0, func() (int, error) { return 0, m.IO.Flush() })
	return err
}

// Discard implements blockdev.IO. A failed discard loses nothing and is not held
// against the disk.
func (m *monitor) Discard(off, length int64) error {
	m.discards.Add(1)
	defer m.discards.Add(-1)
	if err := m.allowed(health.Write); err != nil {
		return err
	}
	return m.IO.Discard(off, length)
}

func (m *monitor) run(op health.Op, failure health.Outcome, off int64, bytes int, call func() (int, error)) (int, error) {
	if err := m.allowed(op); err != nil {
		return 0, err
	}
	ticket := m.begin(op)
	n, err := call()
	return n, m.end(op, failure, ticket, off, bytes, err)
}

func (m *monitor) begin(op health.Op) health.Ticket {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.machine.Begin(op, m.now())
}

func (m *monitor) fence(why string) {
	m.apply(func(h *health.Machine) { h.Fence(why, m.now()) })
}

// end accounts for an I/O that ended with err, and returns what its caller is told. Failure is the outcome of a media error.
func (m *monitor) end(op health.Op, failure health.Outcome, ticket health.Ticket, off int64, n int, err error) error {
	if ashlar.Is(err, ashlar.Full) {
		m.outOfSpace.Store(true)
	}
	outcome := outcomeOf(op, err)
	if outcome == health.Error {
		outcome = failure // until other places fail too: see media.go
	}
	m.apply(func(h *health.Machine) { h.End(ticket, off, n, outcome, m.now()) })
	if err == nil && op != health.Read {
		return m.allowed(op) // fenced while it was under way: nobody may count on it
	}
	return err
}

// allowed returns the refusal that the state of health demands, or nil.
func (m *monitor) allowed(op health.Op) error {
	m.mu.Lock()
	state, why, _ := m.mu.machine.State()
	m.mu.Unlock()
	if state < health.Fenced || (state == health.Fenced && op == health.Read) {
		return nil
	}
	return ashlar.E("diskmgr: "+op.String(), m.subject, ashlar.Unavailable, fmt.Errorf("the disk is %v: %s", state, why))
}

// apply runs one step of the machine and tells the owner of a new state.
func (m *monitor) apply(step func(*health.Machine)) {
	m.mu.Lock()
	before, _, _ := m.mu.machine.State()
	step(m.mu.machine)
	after, why, _ := m.mu.machine.State()
	m.mu.Unlock()
	if after != before && m.changed != nil {
		m.changed(after, why)
	}
}

func outcomeOf(op health.Op, err error) health.Outcome {
	switch {
	case err == nil:
		return health.OK
	case errors.Is(err, unix.ENXIO), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENOMEDIUM):
		return health.Gone
	case op != health.Read && (errors.Is(err, unix.EROFS) || errors.Is(err, unix.EPERM)):
		return health.ReadOnly
	case op != health.Flush && (ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.Full)):
		return health.Ignored
	default:
		return health.Error
	}
}
