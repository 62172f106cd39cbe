// Package cpuload measures how busy the CPUs are that this process can use.
//
// Other processes count too, such as the daemon on a gateway's server, unless they have a low priority.
// A container's quota does not show in the machine's figures. Go derives GOMAXPROCS from it, so the
// process is also busy if it uses that many cores itself. Only this counts where /proc/stat is hidden.
// The gateway sizes its budget of running requests by the result.
package cpuload

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Meter is for one goroutine at a time. The zero value is ready for use.
type Meter struct{ last sample }

type sample struct {
	at          time.Time
	own         time.Duration
	busy, total int64 // in the kernel's ticks
}

// Load returns two shares since its last call, from 0 to 1: what is busy, and what this process uses.
func (m *Meter) Load() (busy, own float64) {
	var usage unix.Rusage
	var allowed unix.CPUSet
	// What cannot be read stays zero, which counts as idle.
	_, _ = unix.Getrusage(unix.RUSAGE_SELF, &usage), unix.SchedGetaffinity(0, &allowed)
	stat, _ := os.ReadFile("/proc/stat")
	now := sample{at: time.Now(), own: time.Duration(usage.Utime.Nano() + usage.Stime.Nano())}
	now.busy, now.total = ticks(string(stat), allowed.IsSet)
	busy, own = now.since(m.last, runtime.GOMAXPROCS(0))
	m.last = now
	return busy, own
}

func (s sample) since(earlier sample, cores int) (busy, own float64) {
	own = float64(s.own-earlier.own) / float64(max(s.at.Sub(earlier.at), 1)) / float64(cores)
	machine := float64(s.busy-earlier.busy) / float64(max(s.total-earlier.total, 1))
	return min(max(own, machine), 1), min(own, 1)
}

// isBusy has the columns of /proc/stat: user, nice, system, idle, iowait, irq, softirq and steal.
var isBusy = [...]bool{true, false, true, false, false, true, true, true}

// ticks adds up the lines of the allowed CPUs in /proc/stat.
func ticks(stat string, allowed func(cpu int) bool) (busy, total int64) {
	for line := range strings.Lines(stat) {
		rest, isCPU := strings.CutPrefix(line, "cpu")
		if !isCPU {
			break
		}
		name, rest, _ := strings.Cut(rest, " ")
		if cpu, err := strconv.Atoi(name); err != nil || !allowed(cpu) {
			continue
		}
		for i, field := range strings.Fields(rest) {
			n, err := strconv.ParseInt(field, 10, 64)
			if err != nil || i == len(isBusy) {
				break
			}
			total += n
			if isBusy[i] {
				busy += n
			}
		}
	}
	return busy, total
}
