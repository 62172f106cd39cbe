package health

import (
	"fmt"
	"testing"
	"time"
)

// drive serves one request at a time.
type drive struct {
	m          *Machine
	now        time.Time
	perRequest time.Duration
	hung       bool
}

func newDrive(perRequest, spinUp time.Duration) *drive {
	limits, now := DefaultLimits(), time.Unix(1000, 0)
	limits.Seek, limits.SpinUp = 15*time.Millisecond, spinUp
	return &drive{m: New(limits, Latency{}, now), now: now, perRequest: perRequest}
}

// pass lets time go by beside idle, fast peers.
func (d *drive) pass(took time.Duration) {
	d.now = d.now.Add(took)
	d.m.Tick(d.now, Latency{time.Millisecond, time.Millisecond, time.Millisecond})
	d.hung = d.hung || d.m.Hung() != ""
}

// burst queues requests, and serves them at 100 MB/s after a delay.
func (d *drive) burst(op Op, depth, bytes int, delay time.Duration) {
	var tickets []Ticket
	for range depth {
		tickets = append(tickets, d.m.Begin(op, d.now))
	}
	d.pass(delay)
	for _, ticket := range tickets {
		d.pass(d.perRequest + time.Duration(bytes)*10*time.Nanosecond)
		d.m.End(ticket, 0, bytes, OK, d.now)
	}
}

func (d *drive) slow() bool {
	why, _ := d.m.Slow()
	return why != ""
}

func TestOnlyTheDriveAndNotItsLoadIsSlow(t *testing.T) {
	const healthy = 12 * time.Millisecond
	for _, perRequest := range []time.Duration{healthy, 300 * time.Millisecond, 5 * time.Second} {
		for _, depth := range []int{1, 4, 64} {
			for _, bytes := range []int{4096, 16 << 20} {
				for _, op := range []Op{Read, Write} {
					name, d := fmt.Sprint(perRequest, depth, bytes, op), newDrive(perRequest, 0)
					for range 30 {
						d.burst(op, depth, bytes, 0)
						d.pass(2 * time.Second)
					}
					if d.slow() != (perRequest != healthy) {
						t.Errorf("%s: slow is %v", name, d.slow())
					}
					d.perRequest = healthy
					for range 400 { // only its label is read
						d.burst(Read, 4, 4096, 0)
						d.pass(5 * time.Second)
					}
					if d.slow() {
						t.Errorf("%s: it stays slow", name)
					}
				}
			}
		}
	}
}

func TestSpinningUpIsNeitherSlowNorHanging(t *testing.T) {
	for _, spinUp := range []time.Duration{0, time.Minute} {
		d := newDrive(12*time.Millisecond, spinUp)
		for range 10 {
			d.pass(20 * time.Minute)
			d.burst(Read, 8, 4096, 25*time.Second)
		}
		if unexpected := spinUp == 0; d.slow() != unexpected || d.hung != unexpected {
			t.Errorf("SpinUp %v: slow %v, hung %v", spinUp, d.slow(), d.hung)
		}
	}
}
