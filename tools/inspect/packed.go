package inspect

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"
)

// The layout of a packed file, from the comment of package diskmgr/internal/packed.
const (
	chunkBytes     = 1 << 20
	tableCopyBytes = chunkBytes / 2
	tableEntriesAt = 8192
	tableSlots     = (tableCopyBytes - tableEntriesAt) / 8
)

// unpacked reads the device in a packed file.
type unpacked struct {
	file  io.ReaderAt
	bytes int64
	slots map[uint32]uint32 // by chunk
}

func (u unpacked) ReadAt(p []byte, at int64) (n int, err error) {
	for n < len(p) {
		if at < 0 || at >= u.bytes {
			return n, io.EOF
		}
		part := p[n:min(len(p), n+int(chunkBytes-at%chunkBytes))]
		if slot, ok := u.slots[uint32(at/chunkBytes)]; !ok {
			clear(part)
		} else if _, err := u.file.ReadAt(part, int64(slot)*chunkBytes+at%chunkBytes); err != nil {
			return n, err
		}
		n += len(part)
		at += int64(len(part))
	}
	return n, nil
}

func packedSum(start uint32, p []byte) uint32 {
	return crc32.Update(start, crc32.MakeTable(crc32.Castagnoli), p)
}

// packedBytes returns the size of the device in a packed file, and 0 for any other file.
func packedBytes(file io.ReaderAt) (bytes int64) {
	p := make([]byte, 4096)
	for _, at := range []int64{0, tableCopyBytes} {
		_, err := file.ReadAt(p, at)
		if err == nil && string(p[:12]) == "ASHLARdk\x02\x00\x00\x00" && string(p[24:32]) == "packed01" &&
			binary.LittleEndian.Uint32(p[16:]) == packedSum(packedSum(0, p[:16]), p[24:]) {
			bytes = max(bytes, int64(binary.LittleEndian.Uint64(p[32:])))
		}
	}
	return bytes
}

// tableEntry returns the first valid copy's value, or 0. All ones are no value.
func tableEntry(table []byte, at, slot int64) uint32 {
	for _, p := range [][]byte{table[at:], table[tableCopyBytes+at:]} {
		if value := binary.LittleEndian.Uint32(p); value != 0 && value != math.MaxUint32 && binary.LittleEndian.Uint32(p[4:]) == packedSum(uint32(slot), p[:4]) {
			return value
		}
	}
	return 0
}

// unpack returns the device in a packed file, and any other file as it is.
func (m *medium) unpack() (*medium, error) {
	bytes := packedBytes(m.direct)
	if bytes == 0 {
		return m, nil
	}
	slots, table := map[uint32]uint32{}, make([]byte, chunkBytes)
	count := (m.bytes + chunkBytes - 1) / chunkBytes
	for slot := int64(0); slot < count; slot++ {
		if slot%tableSlots != 0 {
			if value := tableEntry(table, tableEntriesAt+slot%tableSlots*8, slot); value != 0 && slots[value-1] == 0 {
				slots[value-1] = uint32(slot)
			}
			continue
		}
		if _, err := m.ReadAt(table, slot*chunkBytes); err != nil {
			return nil, fmt.Errorf("the table of the packed file: %w", err)
		}
		if length := tableEntry(table, 4096, 0); slot == 0 && length != 0 {
			count = int64(length)
		}
		if m.bytes < count*chunkBytes {
			return nil, fmt.Errorf("the file is an incomplete copy, with %d of %d bytes", m.bytes, count*chunkBytes)
		}
	}
	return &medium{cached: unpacked{m.cached, bytes, slots}, direct: unpacked{m.direct, bytes, slots}, bytes: bytes}, nil
}
