package health

import "time"

// timeOctaves are the binary logarithms of the bounds of Times, in microseconds.
var timeOctaves = [...]int{8, 10, 12, 14, 16, 18, 20, 22, 24}

// Times is a histogram of the durations of the successful I/O of one kind since the disk was opened.
type Times struct {
	Count uint64
	Sum   time.Duration
	// AtMost counts the requests that took at most each bound, from 256 µs to 17 s.
	AtMost map[time.Duration]uint64
}

// Times returns the histogram of one kind of I/O.
func (m *Machine) Times(op Op) Times {
	h := &m.total[op]
	t := Times{Count: h.Count(), Sum: h.Sum(), AtMost: map[time.Duration]uint64{}}
	for _, octave := range timeOctaves {
		bound := time.Microsecond << octave
		t.AtMost[bound] = h.Below(bound)
	}
	return t
}
