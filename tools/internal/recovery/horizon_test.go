package recovery

import (
	"testing"

	"ashlar/placement/topology"
)

func TestRecoveryWarnsOfAnOlderRelease(t *testing.T) {
	quorumOnly := &Findings{Map: &topology.Map{Level: topology.Level4}}
	quorumOnly.warnOfOlderRelease()
	if len(quorumOnly.Warnings) > 0 {
		t.Errorf("without a shard to recover: %q", quorumOnly.Warnings)
	}
	for level, want := range map[topology.Level]int{topology.Level4: 1, topology.Level5: 0} {
		f := &Findings{Map: &topology.Map{Level: level}, Shards: []Shard{{}}}
		f.warnOfOlderRelease()
		if len(f.Warnings) != want {
			t.Errorf("level %d: %q", level, f.Warnings)
		}
	}
}
