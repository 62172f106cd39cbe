package inspect

import (
	"bytes"
	"errors"
	"testing"
)

// countedDevice holds a pattern, and has one bad byte.
type countedDevice struct {
	requests int
	bad      int64
}

func (d *countedDevice) ReadAt(p []byte, at int64) (int, error) {
	d.requests++
	if at <= d.bad && d.bad < at+int64(len(p)) {
		return 0, errors.New("bad sector")
	}
	for i := range p {
		p[i] = byte((at + int64(i)) % 251)
	}
	return len(p), nil
}

func TestOneRequestForEachSegment(t *testing.T) {
	const segments = 20
	l := &Log{BlockBytes: 4096, SegmentBytes: 256 << 20}
	for bad, want := range map[int64]int{0: segments + 1, l.where(5) - 40000: segments + 4} {
		dev := &countedDevice{bad: bad}
		r := &footerReader{dev: dev, log: l}
		for n := range segments {
			trailer := l.where(n+1) - l.BlockBytes
			for _, read := range [][2]int64{{l.where(n), 8192}, {trailer, 4096}, {trailer - 8000, 8000}} {
				got, stored := make([]byte, read[1]), make([]byte, read[1])
				new(countedDevice).ReadAt(stored, read[0])
				if _, err := r.ReadAt(got, read[0]); err != nil || !bytes.Equal(got, stored) {
					t.Fatalf("segment %d, %v: %v", n, read, err)
				}
			}
		}
		if dev.requests != want {
			t.Errorf("%d requests, want %d", dev.requests, want)
		}
	}
}
