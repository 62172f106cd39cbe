package journal

import (
	"reflect"
	"slices"

	"ashlar/placement/topology"
)

// SameLayout reports whether two maps have the same shards and storage classes, and look for pieces
// on the same disks. If not, one is no substitute for the other in a recovery.
func SameLayout(a, b *topology.Map) bool {
	if len(a.Shards) != len(b.Shards) || a.TableCount() != b.TableCount() {
		return false
	}
	for t := range a.TableCount() {
		x, y := a.Table(t), b.Table(t)
		if x.Former, y.Former = nil, nil; !reflect.DeepEqual(x, y) {
			return false
		}
	}
	return slices.EqualFunc(a.Groups, b.Groups, func(x, y topology.Group) bool { return slices.Equal(x.Disks, y.Disks) })
}
