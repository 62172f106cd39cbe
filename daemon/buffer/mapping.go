package buffer

import (
	"unsafe"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/internal/race"
)

const hugePage = 2 * ashlar.MiB

// mapBuffer returns n bytes outside the heap. As much of them as possible is huge pages: the pieces
// of a stripe are filled side by side, and small pages cost a fault and a TLB miss every 4 KiB.
func mapBuffer(n int) ([]byte, error) {
	if race.Enabled { // the detector checks no access to a mapping
		return make([]byte, n), nil
	}
	p, err := unix.MmapPtr(-1, 0, nil, mappedBytes(n), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return nil, err
	}
	b := unsafe.Slice((*byte)(p), n)
	if n >= hugePage { // the advice ends with b, so no huge page reaches beyond it
		_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // a kernel without them has small ones
	}
	return b, nil
}

// mappedBytes rounds a long buffer up, because Linux aligns only multiples of a huge page.
func mappedBytes(n int) uintptr {
	if n < hugePage {
		return uintptr(n)
	}
	return uintptr((n + hugePage - 1) / hugePage * hugePage)
}

func unmapBuffer(b []byte) {
	if race.Enabled {
		return
	}
	_ = unix.MunmapPtr(unsafe.Pointer(unsafe.SliceData(b)), mappedBytes(len(b))) // cannot fail for a mapping of mapBuffer
}
