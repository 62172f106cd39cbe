package health

import "ashlar/placement/topology"

// pieceOverhead is a typical record header, with its share of padding and of the journal.
const pieceOverhead = 512

// storedBytes is for disks that do not report their content. It converts their bytes in use into user
// bytes, by the mix of erasure codes and stripe sizes that the last data check has found in a table, whose
// view m is. That mix stands for up to twice the data that it was taken from. The rest is assumed to have
// the large code.
func storedBytes(m *topology.Map, table int, used uint64, counted []Stored) uint64 {
	var user, raw float64
	for _, x := range counted {
		if int(x.Table) == table && x.Code.K > 0 {
			user += float64(x.Bytes)
			raw += (float64(x.Bytes)/float64(x.Code.K) + float64(x.Stripes)*pieceOverhead) * float64(x.Code.Pieces())
		}
	}
	large, mixed := m.Settings.Large, uint64(min(float64(used), 2*raw))
	stored := (used - min(used, mixed)) * uint64(large.K) / uint64(large.Pieces())
	if raw > 0 {
		stored += uint64(float64(mixed) / raw * user)
	}
	return stored
}
