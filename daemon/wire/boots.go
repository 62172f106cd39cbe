package wire

// A host that restarts may have gone back to a snapshot, together with its disks and the placement quorum. The cluster
// cannot tell that from an ordinary restart. So a writer says under which runs of the hosts it has last known its
// stripes to exist (meta.Options.Boots), and the shard rejects the row if those are not the present ones.

import (
	"encoding/binary"

	"ashlar"
	"ashlar/placement/topology"
)

// Boots returns a number that changes when a host starts. Unlike an epoch, it does not repeat after a restore
// of the quorum. It is zero for a nil map.
func Boots(m *topology.Map) uint64 { return BootsAt(m, 0, ashlar.BootID{}) }

// BootsAt is Boots for a host, whose map may not show its present run yet. A zero boot leaves that to the map.
func BootsAt(m *topology.Map, self ashlar.HostID, boot ashlar.BootID) uint64 {
	if m == nil {
		return 0
	}
	sum := binary.LittleEndian.Uint64(boot[:])
	for i := range m.Hosts {
		if h := &m.Hosts[i]; h.ID != self || boot == (ashlar.BootID{}) {
			sum += binary.LittleEndian.Uint64(h.Boot[:])
		}
	}
	return sum
}

// Restarted rejects a commit whose meta.Options.Boots are not those of the host. Nothing was applied. The caller
// may read its stripes back, and then repeat the commit with the host's.
type Restarted struct{ Boots uint64 }

func (e *Restarted) Error() string { return "a host has restarted since the data was stored" }

// Unwrap gives the error its kind.
func (e *Restarted) Unwrap() error { return ashlar.E("meta", "", ashlar.Stale, nil) }
