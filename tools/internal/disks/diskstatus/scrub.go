package diskstatus

import (
	"context"
	"io"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/rebalance"
)

// Scrub is a scrub command and, after Send, its result. Without Start and Pause it resumes. Fields are only ever added.
type Scrub struct {
	Start bool          `json:"start"`
	Pause time.Duration `json:"pause_ns"`

	Epoch ashlar.Epoch `json:"epoch"`
	// Disks got the command. Those that are Offline too obey it when they return.
	Disks   []string `json:"disks"`
	Offline []string `json:"offline,omitempty"`
}

// Send gives the command to the named hosts and disks, or to all. Q has the map of a formed cluster.
func (s *Scrub) Send(ctx context.Context, q *connect.Quorum, names []string) error {
	disks, err := s.choose(q.Map(), names)
	if err != nil {
		return err
	}
	s.Epoch, err = q.SetScrub(ctx, disks, s.Start, s.Pause)
	return exit.ByKind(err)
}

func (s *Scrub) choose(m *topology.Map, names []string) (disks []topology.DiskNum, err error) {
	named, err := disksNamed(m, names)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	for i, d := range m.Disks {
		switch n, h := topology.DiskNum(i), m.Host(d.Host); {
		case h == nil, len(names) > 0 && !named[n]:
		case d.Drain && d.State != topology.DiskUp && !named[n] && d.ScrubPausedUntil.IsZero(): // it was pulled
		default:
			disks = append(disks, n)
			s.Disks = append(s.Disks, d.Name)
			if !m.Live(n) {
				s.Offline = append(s.Offline, d.Name)
			}
		}
	}
	if len(disks) == 0 {
		return nil, exit.Errorf(exit.Rejected, "no disk can follow this command: all have been pulled")
	}
	return disks, nil
}

func disksNamed(m *topology.Map, names []string) (map[topology.DiskNum]bool, error) {
	named := map[topology.DiskNum]bool{}
	for _, name := range names {
		disks, err := rebalance.DiskNamed(m, name)
		if err != nil && !strings.Contains(name, "/") {
			disks, err = rebalance.HostDisks(m, name)
		}
		if err != nil {
			return nil, err
		}
		for _, n := range disks {
			named[n] = true
		}
	}
	return named, nil
}

// Render prints the result for people.
func (s *Scrub) Render(out io.Writer) error {
	w, disks := ui.NewTable(out), ui.Count(len(s.Disks), "disk")
	if len(s.Disks) == 1 {
		disks = s.Disks[0]
	}
	switch {
	case s.Start:
		w.Line("A scrub of %s starts. `ashlar disk status` shows its progress.", disks)
	case s.Pause > 0:
		w.Line("The scrub of %s is paused for %s, or until `ashlar scrub resume`.", disks, ui.ExactDuration(s.Pause))
	default:
		w.Line("The scrub of %s continues.", disks)
	}
	if len(s.Offline) > 0 {
		w.Line("Offline disks follow when they return: %s.", ui.Some(s.Offline))
	}
	return w.Flush()
}
