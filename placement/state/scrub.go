package state

import (
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// scrubPauseMax makes a pause end, even if it is forgotten.
const scrubPauseMax = 30 * 24 * time.Hour

// SetScrub pauses the scrub of disks, or resumes it if pause is 0. With start, it also requests a pass at full speed.
func (s *Machine) SetScrub(now time.Time, disks []topology.DiskNum, start bool, pause time.Duration) error {
	const op = "placement: scrub"
	switch {
	case slices.ContainsFunc(disks, func(n topology.DiskNum) bool { return int(n) >= len(s.Map().Disks) }):
		return ashlar.E(op, "", ashlar.Invalid, errors.New("there is no such disk"))
	case pause < 0 || pause > scrubPauseMax:
		return ashlar.E(op, "", ashlar.Invalid, errors.New("a pause lasts up to 30d: to scrub less often, raise scrub-period in daemon.toml"))
	case s.awaitsRecovery():
		return ashlar.E(op, "", ashlar.Denied, errOutdated)
	}
	var until time.Time
	if pause > 0 {
		until = now.Add(pause).Round(0)
	}
	for _, n := range disks {
		set(s, func(m *topology.Map) *time.Time { return &m.Disks[n].ScrubPausedUntil }, until)
		if start {
			s.edit().Disks[n].ScrubRequested = now.Round(0)
		}
	}
	return nil
}
