package placement

import "testing"

func TestGroupsFollowUnlessConfigured(t *testing.T) {
	unset, set := Config{}, Config{New: NewCluster{Groups: 4096}}
	unset.fillDefaults()
	set.fillDefaults()
	if unset.groupsFollow < 1<<16 || set.groupsFollow != 0 {
		t.Errorf("groups follow up to %d by default, and up to %d if they are configured", unset.groupsFollow, set.groupsFollow)
	}
}
