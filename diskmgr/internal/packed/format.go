package packed

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/ncw/directio"
)

// ChunkBytes is the unit in which a file grows and shrinks.
const ChunkBytes = 1 << 20

const (
	blockBytes = 4096
	copyBytes  = ChunkBytes / 2
	lengthAt   = blockBytes
	entriesAt  = 2 * blockBytes
	entryBytes = 8
	// A page is a block of entries.
	pageSlots  = blockBytes / entryBytes
	groupSlots = (copyBytes - entriesAt) / entryBytes
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	copies     = [2]int64{0, copyBytes}
)

func offsetOf(slot int) int64 { return int64(slot) * ChunkBytes }

func isTable(slot int) bool { return slot%groupSlots == 0 }

// entryOffset is that of the first copy.
func entryOffset(slot int) int64 {
	inGroup := slot % groupSlots
	return offsetOf(slot-inGroup) + entriesAt + int64(inGroup)*entryBytes
}

func putEntry(p []byte, slot int, value uint32) {
	le.PutUint32(p, value)
	le.PutUint32(p[4:], crc32.Update(uint32(slot), castagnoli, p[:4]))
}

// unknown stands for an entry that is not valid. Its slot may hold data, and so is never freed.
const unknown = math.MaxUint32

// entry returns the value with which p begins, or 0 and false.
func entry(p []byte, slot int) (value uint32, valid bool) {
	if le.Uint32(p[4:]) != crc32.Update(uint32(slot), castagnoli, p[:4]) {
		return 0, false
	}
	return le.Uint32(p), true
}

// slotCount returns the value of a length, or 0 if it is not valid.
func slotCount(p []byte) int {
	count, _ := entry(p, 0)
	if count == unknown { // erased flash reads as all ones, which is their own CRC
		return 0
	}
	return int(count)
}

// encodePage takes the values of all slots. Those beyond them are free.
func encodePage(page int, values []uint32) []byte {
	p := directio.AlignedBlock(blockBytes)
	for i := range pageSlots {
		slot, value := page*pageSlots+i, uint32(0)
		if slot < len(values) {
			value = values[slot]
		}
		putEntry(p[i*entryBytes:], slot, value)
	}
	return p
}

func header(deviceBytes int64) []byte {
	p := directio.AlignedBlock(blockBytes)
	copy(p, "ASHLARdk")
	le.PutUint32(p[8:], 2)
	le.PutUint32(p[12:], blockBytes)
	copy(p[24:], "packed01")
	le.PutUint64(p[32:], uint64(deviceBytes))
	le.PutUint32(p[16:], crc32.Update(crc32.Checksum(p[:16], castagnoli), castagnoli, p[24:]))
	return p
}

// readHeaders returns the device's size by each copy, or 0 for one that is not valid.
func readHeaders(b Backing) (sizes [2]int64) {
	p := directio.AlignedBlock(blockBytes)
	for i, at := range copies {
		_, err := b.ReadAt(p, at)
		if size := int64(le.Uint64(p[32:])); err == nil && bytes.Equal(p, header(size)) {
			sizes[i] = size
		}
	}
	return sizes
}

// Empty returns the content of a new file for a device of that size.
func Empty(deviceBytes int64) []byte {
	p := make([]byte, ChunkBytes)
	for _, at := range copies {
		copy(p[at:], header(deviceBytes))
		putEntry(p[at+lengthAt:], 0, 1)
		copy(p[at+entriesAt:], encodePage(0, nil))
	}
	return p
}

// Resize sets the size that the device has from its next Open. Another process may be using the file.
func Resize(b Backing, deviceBytes int64) error {
	order := copies
	if sizes := readHeaders(b); sizes[1] < sizes[0] { // the better copy is overwritten last
		slices.Reverse(order[:])
	}
	for _, at := range order {
		if _, err := b.WriteAt(header(deviceBytes), at); err != nil {
			return err
		}
		if err := b.Flush(); err != nil {
			return err
		}
	}
	return nil
}
