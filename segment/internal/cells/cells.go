// Package cells copies the data of stored cells and computes its checksums in the same pass.
//
// A device delivers cells to memory, not to the CPU's cache, and reading them from there costs more
// than the CRC-32C does. So they are read once, three cells at a time, which also hides the latency of
// the CRC instruction. The result for a cell is independent of any seed: it serves both the cell's
// stored checksum and the checksum of the entire range. Package segment calls it.
package cells

import (
	"hash/crc32"

	"ashlar/segment/format"
)

const (
	// Batch is the number of cells that Copy takes.
	Batch = 3
	// DataBytes and CodedBytes are the length of a batch without and with its checksums.
	DataBytes  = Batch * format.CellBytes
	CodedBytes = Batch * codedCell

	codedCell = format.CellBytes + format.SumBytes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Remainder is the CRC-32C register after a full cell's data, starting from zero.
type Remainder uint32

// Copy copies the data of a batch of full cells to dst, and returns their remainders.
func Copy(dst *[DataBytes]byte, coded *[CodedBytes]byte) (r [Batch]Remainder) {
	copyBatch(dst, coded, &r)
	return r
}

func copyPortable(dst *[DataBytes]byte, coded *[CodedBytes]byte, r *[Batch]Remainder) {
	for i := range r {
		data := dst[i*format.CellBytes:][:format.CellBytes]
		copy(data, coded[i*codedCell:])
		r[i] = Remainder(^crc32.Update(^uint32(0), castagnoli, data))
	}
}

// Extend returns what crc32.Update returns for sum and the cell's data. A CRC is linear, so that
// is the remainder plus the effect of a cell of zeros on the register.
func (r Remainder) Extend(sum uint32) uint32 {
	register := uint32(r)
	for bit, effect := range &afterZeros {
		register ^= effect & -(^sum >> bit & 1)
	}
	return ^register
}

// afterZeros holds what a cell of zeros makes of each bit of the register.
var afterZeros = func() (effects [32]uint32) {
	zeros := make([]byte, format.CellBytes)
	for bit := range effects {
		effects[bit] = ^crc32.Update(^(uint32(1) << bit), castagnoli, zeros)
	}
	return effects
}()
