package health

import "ashlar"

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
}

// Plus returns the sum.
func (l Listed) Plus(m Listed) Listed { return Listed{l.Positions + m.Positions, l.Left.Plus(m.Left)} }
