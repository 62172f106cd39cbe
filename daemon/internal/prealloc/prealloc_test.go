package prealloc

import (
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// countingFile notes how far it is allocated without a gap.
type countingFile struct {
	vfs.File
	allocated int64
	full      bool
}

func (f *countingFile) Write(p []byte) (int, error) {
	if f.full {
		return 0, syscall.ENOSPC
	}
	return len(p), nil
}

func (f *countingFile) Preallocate(off, length int64) error {
	if off == f.allocated {
		f.allocated += length
	}
	return nil
}

func TestALogIsAllocatedOneToTwoStepsAhead(t *testing.T) {
	const step = 100
	under := &countingFile{}
	f, err := gradualFS{stepBytes: step}.wrap(under, nil)
	if err != nil {
		t.Fatal(err)
	}
	var written int64
	write := func(n int64) {
		if _, err := f.Write(make([]byte, n)); err != nil {
			t.Fatal(err)
		}
		written += n
	}
	write(1)
	if under.allocated != 0 {
		t.Fatalf("%d bytes are allocated although Pebble has asked for none", under.allocated)
	}
	if err := f.Preallocate(0, 1000*step); err != nil {
		t.Fatal(err)
	}
	for n := range int64(3 * step) {
		under.full = true
		for range n % 4 { // failed attempts must not count
			if _, err := f.Write(make([]byte, n)); err == nil {
				t.Fatal("a write to a full volume has succeeded")
			}
		}
		under.full = false
		write(n)
		if ahead := under.allocated - written; ahead < step || ahead > 2*step {
			t.Fatalf("%d bytes are allocated beyond the %d written", ahead, written)
		}
	}
}
