package state

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// form makes the group table and the shards once the expected hosts and disks
// are up. Until then it says what is missing.
func (s *Machine) form(now time.Time) {
	m := s.Map()
	if s.layRestored() {
		return
	}
	if m.Formed() {
		s.forming = ""
		return
	}
	hosts, disks := 0, 0
	for _, h := range m.Hosts {
		if h.State == topology.HostUp {
			hosts++
		}
	}
	for i := range m.Disks {
		if m.Live(topology.DiskNum(i)) {
			disks++
		}
	}
	s.forming = fmt.Sprintf("%d of %d hosts and %d of %d disks are here", hosts, s.cfg.ExpectHosts, disks, s.cfg.ExpectDisks)
	if len(m.Hosts) == 0 && now.Sub(s.strandedAt) < reportMax {
		s.forming = health.HostsWithoutQuorum
	}
	if hosts < s.cfg.ExpectHosts || disks < s.cfg.ExpectDisks {
		return
	}
	if err := s.lay(); err != nil {
		s.forming = Reason(err)
		return
	}
	s.forming = ""
}

// FollowConfig gives a cluster that is not formed yet the configured settings, which may have
// been edited since its first map. The settings of a backup stay.
func (s *Machine) FollowConfig() {
	m := s.Map()
	if len(m.Groups) > 0 || m.Restore.Importing {
		return
	}
	want := s.cfg.Settings
	want.MoveBytes, want.MovesPaused = m.Settings.MoveBytes, m.Settings.MovesPaused
	set(s, func(m *topology.Map) *topology.Settings { return &m.Settings }, want)
	set(s, func(m *topology.Map) *string { return &m.Name }, s.cfg.Name)
}

// Reason is the innermost cause: what people need to know.
func Reason(err error) string {
	var e *ashlar.Error
	if errors.As(err, &e) && e.Err != nil {
		return Reason(e.Err)
	}
	return err.Error()
}

// lay writes the tables into the pending map.
func (s *Machine) lay() error {
	m := s.Map()
	set := m.Settings
	width := max(set.Large.Pieces(), set.Small.Pieces())
	var leaves []layout.Disk
	for _, d := range layout.Disks(m) {
		if m.Live(d.Num) {
			leaves = append(leaves, d)
		}
	}
	groups := max(1<<set.GroupBits, s.groupsFor(len(leaves), width))
	table, err := layout.Build(leaves, groups, width, set.Small.Pieces())
	if err != nil {
		return err
	}
	if err := s.layShards(s.cfg.Shards); err != nil {
		return err
	}
	m, s.urgent = s.edit(), true
	m.Settings.GroupBits = uint8(bits.Len(uint(groups)) - 1)
	m.Settings.StripeBytes = fittingStripe(m.Table(0), s.longestPiece(m, leaves))
	m.Groups = make([]topology.Group, len(table))
	for g, disks := range table {
		m.Groups[g] = topology.Group{Disks: disks, Moved: s.nextEpoch()}
	}
	if s.cfg.DefaultSmallMax && !slices.ContainsFunc(m.Disks, func(d topology.Disk) bool { return d.Medium != topology.MediumSSD }) {
		lowerSmallMax(m, 0)
	}
	return nil
}

// piecesPerSegment is what fittingStripe aims at. Pieces do not span segments, so fewer waste more.
const piecesPerSegment = 8

// fittingStripe returns the table's stripe size, or a smaller one if its pieces are longer than longest.
func fittingStripe(t topology.Table, longest uint64) uint32 {
	if uint64(t.PieceBytes()) <= longest {
		return t.StripeBytes
	}
	for t.StripeBytes/2 >= stripeBytesMin {
		// Stripes up to SmallMax would all get the code of small objects.
		if piece := uint64(t.PieceBytes()); piece <= longest/piecesPerSegment || piece <= longest && t.StripeBytes/2 <= t.SmallMax {
			break
		}
		t.StripeBytes /= 2
	}
	return t.StripeBytes
}

// layShards writes shards with new replicas on the hosts that are up.
func (s *Machine) layShards(n int) error {
	var hosts []topology.Host
	for _, h := range s.Map().Hosts {
		if h.State == topology.HostUp {
			hosts = append(hosts, h)
		}
	}
	rows, err := layout.Replicas(hosts, n, max(1, min(len(hosts), topology.ShardReplicas)))
	if err != nil {
		return err
	}
	m := s.edit()
	m.Shards = make([]topology.Shard, len(rows))
	s.laid = s.ticked
	for i, row := range rows {
		m.Shards[i].Starting = true
		for _, host := range row {
			m.Shards[i].Replicas = append(m.Shards[i].Replicas, topology.Replica{ID: m.NextReplica, Host: host})
			m.NextReplica++
		}
	}
	return nil
}
