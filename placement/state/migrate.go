package state

import (
	"time"

	"ashlar/placement/topology"
)

// migrations bring the map of an earlier release up to date. Each runs when Map.Level first reaches its
// level, and is stored in the same map as that level. So a leader that dies leaves both or neither. After
// a rollback they run again, which changes nothing.
//
// The steps of level 6 are in the first map that a leader writes, and no service acts on an earlier one.
// Those of level 7 follow when every host that is not marked out has reported with this release.
//
// The rows have steps too. They are listed in docs/reference/upgrade.md, with the same numbers.
var migrations = []struct {
	level topology.Level
	run   func(*Machine, time.Time)
}{
	{topology.Level6, (*Machine).recordOldShards},     // step 1
	{topology.Level7, (*Machine).revokeRemoved},       // step 2
	{topology.Level7, (*Machine).allowPartitionMoves}, // step 3
	{topology.Level7, (*Machine).allowWideCells},      // step 4
}

// setLevel changes Map.Level, after the migrations that lead there.
func (s *Machine) setLevel(now time.Time, level topology.Level) {
	before := s.Map().Level
	if level == before {
		return
	}
	for _, step := range migrations {
		if before < step.level && step.level <= level {
			step.run(s, now)
		}
	}
	s.edit().Level, s.edit().LevelSince = level, s.nextEpoch()
	s.urgent = s.urgent || level < before || before < topology.LevelMin
}

// migrate lets services use a map that comes from the quorum, a backup or the data disks.
func (s *Machine) migrate(now time.Time) {
	if s.Map().AwaitsMigration() {
		s.setLevel(now, topology.LevelMin)
	}
}

// recordOldShards records the shards that took writes without waiting for recordShard. One that has lost
// all replicas would otherwise start again empty.
func (s *Machine) recordOldShards(time.Time) {
	for i, sh := range s.Map().Shards {
		if !sh.Starting {
			s.recordShard(i)
		}
	}
}

func (s *Machine) allowPartitionMoves(time.Time) { s.edit().PartitionsMove = true }

func (s *Machine) allowWideCells(time.Time) { s.edit().Settings.WideCells = true }
