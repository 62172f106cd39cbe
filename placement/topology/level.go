package topology

// Level is the number of a release. A peer is of this release or of the previous one.
//
// Map.Level says which formats may be written: it is the lowest level of all services, and a format of
// this release asks Map.Supports. A rollback lowers it, and the map follows with a delay. So a feature
// asks each time, and stored state that the previous release would misread still needs a format version.
type Level uint32

const (
	// Level6 is the previous release.
	Level6 Level = 6
	// Level7 keeps sealed keys on the data disks, and hides names there.
	Level7 Level = 7

	// LevelMin is the oldest release that may be a peer. A map below it has yet to be migrated.
	LevelMin = Level6
)

// UpgradeAdvice is the remedy for a peer below LevelMin.
const UpgradeAdvice = "stop all services on all servers, install this release on each, and start them again"

// CurrentLevel returns the level of this build.
func CurrentLevel() Level { return Level7 }

// Supports reports whether all placement members, all hosts that are not marked out, and all
// running gateways are known to have at least this level. A nil map supports nothing.
func (m *Map) Supports(l Level) bool { return m != nil && m.Level >= l }

// AwaitsMigration reports whether a release before LevelMin has left this map, or takes part in its cluster.
// No service may act on such a map. A new cluster of version 6 has no level until it has a host.
func (m *Map) AwaitsMigration() bool { return m.Level < LevelMin && len(m.Hosts) > 0 }
