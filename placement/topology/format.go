package topology

import "slices"

// The formats of a map. A map has the lowest one that can express it, so that a cluster at
// rest can be rolled back.
const (
	// FormatFirst is understood by every release.
	FormatFirst = 1
	// FormatMoves adds positions that are being filled, drains, and the pause and budget of
	// moves. Version 1 does not know them.
	FormatMoves = 2
	// FormatMaintenance adds hosts in maintenance, which versions 1 and 2 do not know.
	FormatMaintenance = 3
	// FormatRecovery adds shards that are being recovered.
	FormatRecovery = 4
	// FormatClasses adds storage classes, former erasure codes and bucket partitions that have
	// moved. Hosts must know it too.
	FormatClasses = 5
	// FormatGeneration adds Map.Generation. Only the leader of the quorum must know it. A map with
	// Map.Stored has it too, because a leader of versions 1 to 3 would misreport the cluster.
	FormatGeneration = 6
	// FormatStored is that of a map whose Map.Stored rules out version 4. A leader of that
	// version would drop the field, and admit them.
	FormatStored = 7
	// FormatKeys is that of a map whose Map.Stored rules out version 6, which would drop Map.Keys.
	FormatKeys = 8
)

// LeaderFormat returns the format that a placement member must know to change this map.
func (m *Map) LeaderFormat() int {
	if m.Stored.GatewayLevelMin() >= Level7 {
		return FormatKeys
	}
	if m.Stored.GatewayLevelMin() >= Level5 {
		return FormatStored
	}
	if m.Generation != 0 || m.Stored != 0 {
		return FormatGeneration
	}
	return m.Format()
}

// Format is LeaderFormat without the formats from FormatGeneration on, which say nothing about other features.
func (m *Map) Format() int {
	switch {
	case m.usesFormat5():
		return FormatClasses
	case slices.ContainsFunc(m.Shards, func(s Shard) bool { return !s.Import.IsZero() || s.Survivor != 0 }):
		return FormatRecovery
	case slices.ContainsFunc(m.Hosts, func(h Host) bool { return !h.Maintenance.IsZero() }):
		return FormatMaintenance
	case m.Settings.MovesPaused, m.Settings.MoveBytes != 0, m.Filling(),
		slices.ContainsFunc(m.Disks, func(d Disk) bool { return d.Drain && m.Host(d.Host) != nil }):
		return FormatMoves
	}
	return FormatFirst
}

func (m *Map) usesFormat5() bool {
	return len(m.Tables) > 0 || m.PartitionsMoved || slices.ContainsFunc(m.Disks, func(d Disk) bool { return d.MediumSet })
}

// Filling reports whether any position is being filled. A release that does not know
// FormatMoves would look for its pieces on the wrong disk.
func (m *Map) Filling() bool {
	return slices.ContainsFunc(m.Groups, func(g Group) bool { return len(g.Fills) > 0 })
}
