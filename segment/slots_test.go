package segment

import (
	"bytes"
	"testing"
	"unsafe"
)

func TestSlotsAreBoundedSeparateAndReused(t *testing.T) {
	var pool slotPool
	var all []*buffer
	for b := pool.get(); b != nil && len(all) <= slotsMax; b = pool.get() {
		first := uintptr(unsafe.Pointer(unsafe.SliceData(b.bytes)))
		if cap(b.bytes) != heapBytesMax || first/hugeBytes != (first+heapBytesMax-1)/hugeBytes {
			t.Fatalf("the slot of %d bytes at %#x is not within one huge page", cap(b.bytes), first)
		}
		copy(b.bytes, bytes.Repeat([]byte{byte(len(all))}, heapBytesMax))
		all = append(all, b)
	}
	if len(all) != slotsMax {
		t.Fatalf("%d slots, want %d", len(all), slotsMax)
	}
	for i, b := range all {
		if bytes.Count(b.bytes, []byte{byte(i)}) != heapBytesMax {
			t.Errorf("slot %d shares its memory", i)
		}
	}
	putBuffer(all[7])
	if again, more := pool.get(), pool.get(); again != all[7] || more != nil {
		t.Errorf("after %p was put back, the pool gave %p and %p", all[7], again, more)
	}
}

func TestMediumBuffersOutnumberTheSlots(t *testing.T) {
	seen := map[*byte]bool{}
	for range slotsMax + 2 {
		b := getBuffer(slotBytesMin + 1)
		defer putBuffer(b)
		if len(b.bytes) <= slotBytesMin || seen[&b.bytes[0]] {
			t.Fatalf("buffer %d has %d bytes, or is in use", len(seen), len(b.bytes))
		}
		seen[&b.bytes[0]] = true
	}
}
