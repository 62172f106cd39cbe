package health

import (
	"math"

	"ashlar"
	"ashlar/placement/topology"
)

// PositionSizes says what the positions of a map hold. Tables differ, and only the first positions of a group have
// the copies of small objects.
type PositionSizes struct {
	m *topology.Map
	f Facts
	// positions counts, by table and then by disk, the positions that have each index.
	positions []map[topology.DiskNum]*[ashlar.PiecesMax]int
	// mean is by table and index, of the disks that report their content.
	mean [][ashlar.PiecesMax]size
}

type size struct{ bytes, pieces float64 }

// NewPositionSizes keeps m and f. It returns nil if no disk reports its content.
func NewPositionSizes(m *topology.Map, f Facts) *PositionSizes {
	if !f.reportsContent() {
		return nil
	}
	s := &PositionSizes{m: m, f: f, mean: make([][ashlar.PiecesMax]size, m.TableCount())}
	for t := range m.TableCount() {
		byDisk := map[topology.DiskNum]*[ashlar.PiecesMax]int{}
		for _, g := range m.View(t).Groups {
			for i, n := range g.Disks {
				if fill := g.Fill(i); fill != nil { // the previous disk keeps its pieces until the end
					n = fill.From
				}
				if byDisk[n] == nil {
					byDisk[n] = new([ashlar.PiecesMax]int)
				}
				byDisk[n][i]++
			}
		}
		s.positions = append(s.positions, byDisk)
		s.average(t)
	}
	return s
}

func (s *PositionSizes) average(table int) {
	for i := range s.m.Table(table).Width() {
		var sum size
		all := 0.0
		for n := range s.m.Disks { // in a fixed order, because floating-point sums depend on it
			if each, known := s.onDisk(table, i, topology.DiskNum(n)); known {
				count := float64(s.positions[table][topology.DiskNum(n)][i])
				sum, all = size{sum.bytes + count*each.bytes, sum.pieces + count*each.pieces}, all+count
			}
		}
		s.mean[table][i] = size{sum.bytes / max(all, 1), sum.pieces / max(all, 1)}
	}
}

// onDisk divides each kind of a disk's pieces among the positions that its code uses.
func (s *PositionSizes) onDisk(table, index int, n topology.DiskNum) (each size, known bool) {
	counts, content := s.positions[table][n], s.f.Disks[n].Content
	if counts == nil || counts[index] == 0 || len(content) == 0 {
		return size{}, false
	}
	for _, h := range content {
		if int(h.Table) != table || index >= h.Code.Pieces() {
			continue
		}
		among := 0
		for _, count := range counts[:h.Code.Pieces()] {
			among += count
		}
		each.bytes += float64(h.RecordBytes) / float64(among)
		each.pieces += float64(h.Pieces) / float64(among)
	}
	return each, true
}

// Of returns what a disk holds for a position. One that does not say counts as an average one.
func (s *PositionSizes) Of(group ashlar.GroupID, index int, n topology.DiskNum) Work {
	table := s.m.TableOf(group)
	each, known := s.onDisk(table, index, n)
	if !known {
		each = s.mean[table][index]
	}
	return Work{uint64(each.bytes), uint64(math.Round(each.pieces))}
}

// filling returns the mean of the positions that are being filled.
func (s *PositionSizes) filling() (bytes, pieces float64) {
	var sum Work
	fills := 0
	for g, group := range s.m.Groups {
		for _, fill := range group.Fills {
			sum, fills = sum.Plus(s.Of(ashlar.GroupID(g), int(fill.Position), fill.From)), fills+1
		}
	}
	return float64(sum.Bytes) / float64(max(fills, 1)), float64(sum.Pieces) / float64(max(fills, 1))
}
