package health

import (
	"ashlar"
	"ashlar/placement/topology"
)

// These fit rebuilds and moves on the model of a hard disk with 8 ms and 200 MB/s. The tests in
// daemon/internal/rebuildtest keep them true.
const (
	// HardDiskRate is the Effort that an idle hard disk receives in a second.
	HardDiskRate = 170e6
	// pieceEffort is what each piece costs besides its bytes.
	pieceEffort = 40 * ashlar.KiB
)

// Work is an amount of data to rebuild or move.
type Work struct{ Bytes, Pieces uint64 }

// Effort returns the bytes of very long pieces that would take the same time.
func (w Work) Effort() uint64 { return w.Bytes + w.Pieces*pieceEffort }

// Plus returns the sum.
func (w Work) Plus(v Work) Work { return Work{w.Bytes + v.Bytes, w.Pieces + v.Pieces} }

// Minus returns the difference, whose counts stop at zero.
func (w Work) Minus(v Work) Work {
	return Work{w.Bytes - min(v.Bytes, w.Bytes), w.Pieces - min(v.Pieces, w.Pieces)}
}

// Listed is the remaining work that hosts have counted piece by piece. Only estimates use it.
type Listed struct {
	// Positions were counted. Hosts that share the rebuild of one each report their fraction.
	Positions float64
	Left      Work
	// Disks has each position twice: for its previous disk, and for its new one.
	Disks map[topology.DiskNum]DiskListed
}

// DiskListed is the part of Listed that leaves a disk or arrives on it.
type DiskListed struct {
	Positions float64
	Bytes     uint64
}

// Count adds a fraction of a position, and work that is left for it. The map may be newer than the count.
func (l *Listed) Count(m *topology.Map, group ashlar.GroupID, position uint8, fraction float64, left Work) {
	l.Add(Listed{Positions: fraction, Left: left})
	part := DiskListed{fraction, left.Bytes}
	if part == (DiskListed{}) || int(group) >= len(m.Groups) {
		return
	}
	if f := m.Groups[group].Fill(int(position)); f != nil {
		l.addDisk(f.From, part)
		l.addDisk(m.Groups[group].Disks[position], part)
	}
}

// Add adds another count.
func (l *Listed) Add(other Listed) {
	l.Positions += other.Positions
	l.Left = l.Left.Plus(other.Left)
	for n, part := range other.Disks {
		l.addDisk(n, part)
	}
}

func (l *Listed) addDisk(n topology.DiskNum, part DiskListed) {
	if l.Disks == nil {
		l.Disks = map[topology.DiskNum]DiskListed{}
	}
	sum := l.Disks[n]
	l.Disks[n] = DiskListed{sum.Positions + part.Positions, sum.Bytes + part.Bytes}
}
