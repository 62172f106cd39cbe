package journal

import (
	"reflect"
	"slices"

	"ashlar/placement/topology"
)

// SameLayout reports whether two maps have the same shards, storage classes and revocations, and look for
// rows and pieces in the same places. If not, one is no substitute for the other in a recovery.
func SameLayout(a, b *topology.Map) bool {
	if len(a.Shards) != len(b.Shards) || a.TableCount() != b.TableCount() || a.PartitionsMoved != b.PartitionsMoved {
		return false
	}
	if !slices.EqualFunc(a.Revoked, b.Revoked, func(x, y topology.Revocation) bool {
		return x.Role == y.Role && x.Name == y.Name && x.Until.Equal(y.Until)
	}) {
		return false
	}
	for t := range a.TableCount() {
		x, y := a.Table(t), b.Table(t)
		x.Former, y.Former = nil, nil
		if !reflect.DeepEqual(x, y) {
			return false
		}
	}
	return slices.EqualFunc(a.Groups, b.Groups, func(x, y topology.Group) bool { return slices.Equal(x.Disks, y.Disks) })
}
