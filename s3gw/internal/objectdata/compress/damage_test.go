package compress

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
)

var le = binary.LittleEndian

// sample has frames of both kinds, two of them with equal content.
func sample(t testing.TB) (content, stream []byte, l Layout) {
	content = append(bytes.Repeat(text(1, 64), 3*BlockBytes/64), noise(1, 50)...)
	copy(content, "the first block differs")
	stream, l = encode(t, content)
	return content, stream, l
}

// checkDamaged requires the right bytes, or ErrDamaged after some of them.
func checkDamaged(t *testing.T, content, stream []byte, l Layout, off, length uint64) error {
	t.Helper()
	got, err := decode(stream, l, off, length)
	want := content[off : off+length]
	if err == nil && !bytes.Equal(got, want) || err != nil && (!errors.Is(err, ErrDamaged) || !bytes.HasPrefix(want, got)) {
		t.Fatalf("%d bytes at %d of %+v: got %d bytes, %v", length, off, l, len(got), err)
	}
	return err
}

func TestNoChangedByteGivesWrongContent(t *testing.T) {
	content, stream, l := sample(t)
	r := rand.New(rand.NewPCG(1, 2))
	detected := 0
	for i := range stream {
		changed := slices.Clone(stream)
		changed[i] ^= 1 << r.IntN(8)
		off, length := someRange(r, len(content))
		if uint64(i) >= l.indexStart() { // a range that uses this entry
			off, length = (uint64(i)-l.indexStart())/entryBytes*BlockBytes+BlockBytes, 1
		}
		if checkDamaged(t, content, changed, l, off, length) != nil {
			detected++
		}
	}
	if detected < len(stream)/3 {
		t.Errorf("only %d of %d changes were in the way of a read", detected, len(stream))
	}
}

func TestAnIndexThatNamesAnotherFrameIsDetected(t *testing.T) {
	content, stream, l := sample(t)
	index := stream[l.indexStart():]
	copy(index, index[entryBytes:]) // frame 2 in place of frame 1
	if checkDamaged(t, content, stream, l, BlockBytes, 10) == nil {
		t.Error("no error")
	}
}

func TestAWrongLayoutIsDetected(t *testing.T) {
	content, stream, l := sample(t)
	content, stream = append(content, make([]byte, BlockBytes)...), append(stream, 0)
	for _, wrong := range []Layout{
		{l.Bytes - 1, 0, l.Stored}, {l.Bytes + 1, 0, l.Stored}, {l.Bytes - 50, 0, l.Stored}, {l.Bytes + BlockBytes, 0, l.Stored},
		{l.Bytes, 0, l.Stored - 1}, {l.Bytes, 0, l.Stored + 1}, {l.Bytes, 0, 3}, {l.Bytes, 0, math.MaxUint64},
		{l.Bytes, 1, l.Stored}, {l.Bytes, BlockBytes, l.Stored}, {l.Bytes, l.Bytes, l.Stored}, {l.Bytes, l.Bytes + 1, l.Stored},
	} {
		if checkDamaged(t, content, stream, wrong, 0, wrong.Bytes) == nil {
			t.Errorf("%+v was read", wrong)
		}
	}
	if (Layout{Bytes: math.MaxUint64, Stored: 100}).Check() == nil {
		t.Error("a length that overflows passed")
	}
}

func TestABlockDoesNotExpandPastItsSize(t *testing.T) {
	for name, stated := range map[string]int64{"with its size": 8 << 20, "without a size": -1} {
		var bomb bytes.Buffer
		z, _ := zstd.NewWriter(nil, zstd.WithWindowSize(BlockBytes), zstd.WithEncoderLevel(zstd.SpeedFastest))
		z.ResetContentSize(&bomb, stated)
		if _, err := z.Write(make([]byte, 8<<20)); err != nil || z.Close() != nil {
			t.Fatal(err)
		}
		stream := append(le.AppendUint64(nil, uint64(bomb.Len())<<8|kindZstd), bomb.Bytes()...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, err := decode(stream, Layout{Bytes: BlockBytes, Stored: uint64(len(stream))}, 0, BlockBytes)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; len(got) > 0 || !errors.Is(err, ErrDamaged) || taken > 2<<20 {
			t.Errorf("%s: %d bytes, %v, with %d bytes allocated", name, len(got), err, taken)
		}
	}
}

func FuzzDecoder(f *testing.F) {
	content, stream, l := sample(f)
	f.Add(stream, uint32(0), uint32(l.Bytes-1))
	f.Add(stream, uint32(BlockBytes), uint32(5))
	f.Add(stream[:100], uint32(3*BlockBytes), uint32(0))
	f.Fuzz(func(t *testing.T, stream []byte, from, more uint32) {
		off := uint64(from) % l.Bytes
		_ = checkDamaged(t, content, stream, Layout{Bytes: l.Bytes, Stored: uint64(len(stream))}, off, 1+uint64(more)%(l.Bytes-off))
	})
}

func FuzzRoundTrip(f *testing.F) {
	f.Add(text(1, 300), uint16(1000))
	f.Add(noise(1, 70), uint16(0))
	f.Fuzz(func(t *testing.T, unit []byte, more uint16) {
		if len(unit) == 0 {
			return
		}
		content := bytes.Repeat(unit, 1+min(int(more), 3*BlockBytes/len(unit)))
		stream, l := encode(t, content)
		if got, err := decode(stream, l, 0, l.Bytes); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("%+v: %v", l, err)
		}
	})
}
