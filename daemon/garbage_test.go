package daemon

import (
	"context"
	"errors"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// told is a host whose one piece is described like this.
type told struct {
	wire.Pieces
	key string
	err error
}

func (h told) DescribePiece(context.Context, wire.PieceRange) (wire.Piece, error) {
	return wire.Piece{Owner: ashlar.Owner{Key: h.key}}, h.err
}

// TestDamagedRecordAsksTheOthers: as long as any piece can name the owner, or might, a stripe
// does not pass for one that nobody can name.
func TestDamagedRecordAsksTheOthers(t *testing.T) {
	damage := ashlar.E("describe", "", ashlar.Corrupt, errors.New("the first piece"))
	gone, bad := told{err: ashlar.E("describe", "", ashlar.NotFound, nil)}, told{err: ashlar.E("describe", "", ashlar.Corrupt, nil)}
	offline := told{err: ashlar.E("describe", "", ashlar.Unavailable, nil)}
	for name, c := range map[string]struct {
		second, third told
		down          bool
		key           string
		kind          ashlar.Kind
	}{
		"another can tell":        {gone, told{key: "k"}, false, "k", 0},
		"a host does not respond": {bad, offline, false, "", ashlar.Unavailable},
		"a disk is down":          {bad, gone, true, "", ashlar.Unavailable},
		"none can tell":           {bad, gone, false, "", ashlar.Corrupt},
	} {
		m := &topology.Map{Epoch: 1, Groups: []topology.Group{{}}}
		for i := range 3 {
			m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(i)})
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i)}, Host: ashlar.HostID(i)})
			m.Groups[0].Disks = append(m.Groups[0].Disks, topology.DiskNum(i))
		}
		if c.down {
			m.Disks[2].State = topology.DiskFailed
		}
		hosts := []told{{err: errors.New("asked again")}, c.second, c.third}
		got, err := describeOther(t.Context(), m, func(id ashlar.HostID) (wire.Pieces, error) { return hosts[id], nil }, wire.PieceID{}, damage)
		if got.Owner.Key != c.key || c.key == "" && !ashlar.Is(err, c.kind) || c.key != "" && err != nil {
			t.Errorf("%s: %q, %v", name, got.Owner.Key, err)
		}
	}
}
