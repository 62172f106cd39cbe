// Package peers compares S3 servers that are already running: it loads them in turns with the same
// rows of work, and shows what each does, as a table and as a page with plots.
//
// In every round each server runs each row once, one right after the other, and the order
// is reversed from round to round. What slows the machine for a while therefore slows all
// of them. The ratio of two servers is taken in each round, and the median of these is
// shown with their noise, as package bench/report understands it.
//
// A turn is one run of package bench/s3. One that fails, ends early or reads wrong bytes
// has no figures but says why, and the others continue. A Comparison is saved as one JSON
// document without any secret, from which the table and the page can be made again.
//
// The package neither starts nor stops a server, and it does not know what a server is
// beside its endpoints, its keys and its processes.
package peers

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"ashlar/bench/report"
)

// formatVersion is written into every saved comparison; Load rejects others.
const formatVersion = 1

// Comparison is what a Run leaves behind.
type Comparison struct {
	Format  int       `json:"peers_format"`
	Started time.Time `json:"started"`
	Command string    `json:"command,omitempty"`
	// MemoryBytes is that of the machine that ran the comparison; the reports have its processor.
	MemoryBytes int64         `json:"memory_bytes"`
	Rounds      int           `json:"rounds"`
	Duration    time.Duration `json:"duration_ns"`
	Count       int           `json:"count,omitempty"`
	Warmup      time.Duration `json:"warmup_ns"`
	Servers     []Server      `json:"servers"`
	Rows        []Row         `json:"rows"`
	// Differences says in what the servers' work differs, as far as that is known.
	Differences []string `json:"differences,omitempty"`
	// Leftovers says what could not be removed, and where.
	Leftovers   []string `json:"leftovers,omitempty"`
	Interrupted bool     `json:"interrupted,omitempty"`
}

// Row is one kind of work.
type Row struct {
	Operation   string `json:"operation"` // as in package bench/s3
	ObjectBytes int64  `json:"object_bytes"`
	Concurrent  int    `json:"concurrent"`
	// Rebuild: each turn is measured while the server rebuilds a disk that it has lost.
	Rebuild bool `json:"rebuild,omitempty"`
	// Turns are by server and round. A comparison that was interrupted has empty ones.
	Turns [][]Turn `json:"turns"`
}

// Turn is one server doing one row once: it has a report or the reason why not.
type Turn struct {
	Report  *report.Report `json:"report,omitempty"`
	Failure string         `json:"failure,omitempty"`
	// Skipped says why the server cannot run the row. That is no failure.
	Skipped string `json:"skipped,omitempty"`
	// Rebuild is nil unless the row has one and the turn has figures.
	Rebuild *Rebuild `json:"rebuild,omitempty"`
	// WaitingCores is the CPU time per second of the other servers; nil if it is unknown.
	WaitingCores *float64 `json:"waiting_cores,omitempty"`
}

// Failures counts the turns without figures and the operations that failed in the others.
func (c *Comparison) Failures() (turns, operations int) {
	for _, row := range c.Rows {
		for _, t := range slices.Concat(row.Turns...) {
			if t.Failure != "" {
				turns++
			} else if t.Report != nil {
				operations += t.Report.Errors()
			}
		}
	}
	return turns, operations
}

// Save writes the comparison as JSON; an existing file is replaced.
func (c *Comparison) Save(path string) error {
	raw, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("peers: encode: %w", err)
	}
	if err := os.WriteFile(path, append(raw, '\n'), 0o644); err != nil {
		return fmt.Errorf("peers: save: %w", err)
	}
	return nil
}

// Load reads a saved comparison.
func Load(path string) (*Comparison, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("peers: load: %w", err)
	}
	var c Comparison
	if err := json.Unmarshal(raw, &c); err != nil {
		return nil, fmt.Errorf("peers: load %s: %w", path, err)
	}
	if c.Format != formatVersion {
		return nil, fmt.Errorf("peers: load %s: this is not a comparison that `ashlar bench peers --save` wrote, or one of another version", path)
	}
	for _, row := range c.Rows {
		if len(row.Turns) != len(c.Servers) {
			return nil, fmt.Errorf("peers: load %s: %s has turns of %d servers, want %d", path, row.Name(), len(row.Turns), len(c.Servers))
		}
		for _, server := range row.Turns {
			if len(server) != c.Rounds {
				return nil, fmt.Errorf("peers: load %s: %s has %d rounds, want %d", path, row.Name(), len(server), c.Rounds)
			}
			for _, t := range server {
				if t.Report != nil && len(t.Report.Rounds) != 1 {
					return nil, fmt.Errorf("peers: load %s: %s has a turn of %d rounds, want 1", path, row.Name(), len(t.Report.Rounds))
				}
			}
		}
	}
	return &c, nil
}
