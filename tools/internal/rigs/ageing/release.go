package ageing

import (
	"fmt"
	"slices"
)

// A Releaser is a Cluster that has `ashlar disk release`.
type Releaser interface {
	// Release reports false if the command rejects the disk.
	Release(*Drive) (bool, error)
}

// releaseEarly is an operator who tries to release replaced drives without reading the status. The command must
// reject those that are needed. Every other drive is left to be pulled without it.
func (r *run) releaseEarly() {
	cluster, ok := r.Cluster.(Releaser)
	for _, d := range slices.Clone(r.drives) {
		if !ok || !d.replaced || d.impaired() || d.Number%2 == 1 {
			continue
		}
		released, err := cluster.Release(d)
		r.must(err)
		if !released {
			continue
		}
		r.Logf("  ashlar disk release %s", d.Name)
		r.paths.reach(pathReleased)
		if !r.survivable(d, wholeDrive) {
			r.must(fmt.Errorf("%s was released, although an object needs it", d.Name))
		}
		r.pull(d)
	}
}
