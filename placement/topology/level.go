package topology

// Level is a feature level: the release whose features a service understands. The map holds the
// lowest one of the cluster, and a feature that needs every service upgraded asks Map.Supports.
//
// A rollback lowers the level, and the map follows with a delay. So a feature asks each time, and
// stored state that an older release would misread still needs a format version.
type Level uint32

// The feature levels. The zero Level is unknown, and supports nothing.
const (
	// Level1 is version 1.
	Level1 Level = 1
	// Level2 adds data that moves between disks, and change feeds.
	Level2 Level = 2
	// Level3 adds the metadata journal, the data check, storage classes and partitions that move.
	Level3 Level = 3
	// Level4 is the first level that services report.
	Level4 Level = 4
	// Level5 recognizes parts that were restored from a snapshot.
	Level5 Level = 5
	// Level6 reports the state of each disk, and reads from failed disks that still respond.
	Level6 Level = 6
	// Level7 keeps sealed keys on the data disks, and hides names there.
	Level7 Level = 7
)

// CurrentLevel returns the level of this build.
func CurrentLevel() Level { return Level7 }

// Supports reports whether all placement members, all hosts that are not marked out, and all
// running gateways are known to have at least this level.
func (m *Map) Supports(l Level) bool { return m.FeatureLevel() >= l }

// FeatureLevel returns Map.Level or, after an older leader has dropped it, what the map still proves.
// A nil map has level 0.
func (m *Map) FeatureLevel() Level {
	switch {
	case m == nil:
		return 0
	case m.Level != 0:
		return m.Level
	case m.PartitionsMove || m.usesFormat5():
		return Level3
	}
	return 0
}

// MemberLevelMin returns the level that a placement member needs to lead with this map.
func (m *Map) MemberLevelMin() Level {
	switch m.LeaderFormat() {
	case FormatFirst:
		return Level1
	case FormatMoves:
		return Level2
	case FormatMaintenance, FormatRecovery, FormatClasses:
		return Level3
	case FormatGeneration:
		return Level4
	case FormatStored:
		return Level5
	}
	return Level7
}

// HostLevelMin returns the level below which a host is rejected.
func (m *Map) HostLevelMin() Level {
	level := m.Stored.HostLevelMin()
	switch {
	case m.usesFormat5():
		return max(level, Level3)
	case m.Filling():
		return max(level, Level2)
	}
	return level
}

// GatewayLevelMin returns the level below which a gateway gets no map.
func (m *Map) GatewayLevelMin() Level {
	level := m.Stored.GatewayLevelMin()
	if m.usesFormat5() {
		return max(level, Level3)
	}
	return level
}
