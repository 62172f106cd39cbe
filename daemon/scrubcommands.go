package daemon

import (
	"ashlar"
	"ashlar/daemon/scrub"
	"ashlar/placement/topology"
)

// scrubCommands returns what "ashlar scrub" has recorded in a map.
func scrubCommands(m *topology.Map) map[ashlar.DiskID]scrub.Command {
	commands := map[ashlar.DiskID]scrub.Command{}
	for i := range m.Disks {
		if d := &m.Disks[i]; !d.ScrubRequested.IsZero() || !d.ScrubPausedUntil.IsZero() {
			commands[d.ID] = scrub.Command{Requested: d.ScrubRequested, PausedUntil: d.ScrubPausedUntil}
		}
	}
	return commands
}
