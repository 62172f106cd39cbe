package measure

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Wakeups has the voluntary context switches of threads, by the path of their status.
type Wakeups map[string]int64

// ProcessesWakeups reads them for all threads of some processes.
func ProcessesWakeups(pids []int) (Wakeups, error) {
	all := Wakeups{}
	for _, pid := range pids {
		paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // a valid pattern
		if len(paths) == 0 {
			return nil, fmt.Errorf("process %d does not run", pid)
		}
		for _, path := range paths {
			raw, err := os.ReadFile(path)
			if err != nil {
				continue // the thread has ended meanwhile
			}
			_, text, _ := strings.Cut(string(raw), "\nvoluntary_ctxt_switches:")
			text, _, _ = strings.Cut(text, "\n")
			if all[path], err = strconv.ParseInt(strings.TrimSpace(text), 10, 64); err != nil {
				return nil, fmt.Errorf("%s: voluntary context switches: %w", path, err)
			}
		}
	}
	return all, nil
}

// Since returns how many were added. Those of a thread that has ended meanwhile are unknown, and left out.
func (w Wakeups) Since(before Wakeups) (sum int64) {
	for thread, n := range w {
		sum += n - before[thread]
	}
	return sum
}
