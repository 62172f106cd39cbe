package daemon

import (
	"testing"

	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
)

func TestOnlyHostsOfHardDisksKeepTheirBudget(t *testing.T) {
	hard, solid := &slot{disk: &diskmgr.Disk{}, label: label.Label{Rotating: true}}, &slot{disk: &diskmgr.Disk{}}
	for name, c := range map[string]struct {
		slots []*slot
		want  bool
	}{"none": {nil, false}, "mixed": {[]*slot{hard, solid}, false}, "hard, and one failed": {[]*slot{hard, {}}, true}} {
		if got := (&disks{cfg: &Config{}, slots: c.slots}).rotate(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
