package health

import "time"

// flight holds the I/Os that have begun and not ended. Slots are reused, so the
// memory is that of the greatest depth seen.
type flight struct {
	slots []slot
	free  []Ticket
}

type slot struct {
	op    Op
	began time.Time     // zero = free
	work  time.Duration // slowness.work when it began
}

func (f *flight) len() int { return len(f.slots) - len(f.free) }

func (f *flight) add(s slot) Ticket {
	if n := len(f.free); n > 0 {
		t := f.free[n-1]
		f.free = f.free[:n-1]
		f.slots[t] = s
		return t
	}
	f.slots = append(f.slots, s)
	return Ticket(len(f.slots) - 1)
}

func (f *flight) remove(t Ticket) slot {
	s := f.slots[t]
	if s.began.IsZero() {
		panic("health: an I/O ended twice")
	}
	f.slots[t] = slot{}
	f.free = append(f.free, t)
	return s
}

func (f *flight) oldest() (op Op, began time.Time, ok bool) {
	for _, s := range f.slots {
		if !s.began.IsZero() && (!ok || s.began.Before(began)) {
			op, began, ok = s.op, s.began, true
		}
	}
	return op, began, ok
}
