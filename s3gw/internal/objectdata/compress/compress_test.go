package compress

import (
	"bytes"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"ashlar/s3gw/sse"
)

var update = flag.Bool("update", false, "write the golden file of a new version")

func noise(seed uint64, n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return b
}

func text(seed uint64, n int) []byte {
	var b []byte
	for r := rand.New(rand.NewPCG(seed, 0)); len(b) < n; {
		b = fmt.Appendf(b, "level=info request=%d status=200 path=/bucket/key-%d\n", r.Uint32(), r.IntN(50))
	}
	return b[:n]
}

// mixture returns runs of noise, text and zeros. Most lengths are near a multiple of the block size.
func mixture(r *rand.Rand) (content []byte) {
	for range r.IntN(5) {
		n := []int{r.IntN(100), r.IntN(BlockBytes), BlockBytes, BlockBytes, BlockBytes - 1 + r.IntN(3), 2 * BlockBytes}[r.IntN(6)]
		switch r.IntN(5) {
		case 0, 1:
			content = append(content, noise(r.Uint64(), n)...)
		case 2, 3:
			content = append(content, text(r.Uint64(), n)...)
		default:
			content = append(content, make([]byte, n)...)
		}
	}
	return content
}

func encode(t testing.TB, content []byte) ([]byte, Layout) {
	t.Helper()
	e := NewEncoder(bytes.NewReader(content), int64(len(content)))
	stream, err := io.ReadAll(e)
	if err != nil {
		t.Fatal(err)
	}
	return stream, e.Layout()
}

// open reads a range as a store would. The source is the rest of the stream from the span on.
func open(stream []byte, l Layout, off, length uint64) (*Decoder, *bytes.Reader, error) {
	at, n := l.IndexRange(off, length)
	s, err := l.Locate(off, length, stream[at:at+n])
	if err != nil {
		return nil, nil, err
	}
	src := bytes.NewReader(stream[s.Off:])
	return NewDecoder(src, s), src, nil
}

func decode(stream []byte, l Layout, off, length uint64) ([]byte, error) {
	d, _, err := open(stream, l, off, length)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	_, err = d.WriteTo(&out)
	return out.Bytes(), err
}

// someRange returns a range whose ends are often at the edge of a block or of the content.
func someRange(r *rand.Rand, size int) (off, length uint64) {
	point := func() int {
		edge := r.IntN(size/BlockBytes+1)*BlockBytes - 1 + r.IntN(3)
		return max(0, min(size-1, []int{0, size, edge, edge, r.IntN(size)}[r.IntN(5)]))
	}
	a, b := point(), point()
	return uint64(min(a, b)), uint64(max(a, b) - min(a, b) + 1)
}

func TestEveryRangeEqualsTheContent(t *testing.T) {
	for seed := range uint64(32) {
		r := rand.New(rand.NewPCG(seed, 1))
		content := mixture(r)
		size := int64(len(content))
		want, l := encode(t, content)
		if err := l.Check(); err != nil || l.Bytes != uint64(size) || l.Stored != uint64(len(want)) {
			t.Fatalf("seed %d: %+v for %d bytes in %d: %v", seed, l, size, len(want), err)
		}
		if !bytes.Equal(want[:l.Plain], content[:l.Plain]) {
			t.Fatalf("seed %d: the prefix is not the content", seed)
		}

		// The stream depends neither on the expected size nor on how bytes arrive.
		expected := []int64{size, size, -1, 0, size / 2, size + 1, 1 << 40}[r.IntN(7)]
		wrap := []func(io.Reader) io.Reader{iotest.HalfReader, iotest.DataErrReader}[r.IntN(2)]
		e := NewEncoder(wrap(bytes.NewReader(content)), expected)
		n, err := e.Length()
		if err != nil || n >= 0 && n != int64(len(want)) || n < 0 && expected == size && size <= heldBytesMax {
			t.Fatalf("seed %d: length %d, %v; want %d", seed, n, err, len(want))
		}
		if got, err := io.ReadAll(iotest.HalfReader(e)); err != nil || !bytes.Equal(got, want) || e.Layout() != l {
			t.Fatalf("seed %d: another stream with %d bytes expected: %v", seed, expected, err)
		}

		for i := 0; i < 6 && size > 0; i++ {
			off, length := someRange(r, len(content))
			d, src, err := open(want, l, off, length)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			got := make([]byte, length)
			if _, err := io.ReadFull(iotest.HalfReader(d), got); err != nil || !bytes.Equal(got, content[off:off+length]) {
				t.Fatalf("seed %d: %d bytes at %d of %+v differ: %v", seed, length, off, l, err)
			}
			if read := uint64(src.Size()) - uint64(src.Len()); read != d.span.Length {
				t.Fatalf("seed %d: read %d bytes of a span of %d", seed, read, d.span.Length)
			}
			if n, err := d.Read(got); n != 0 || err != io.EOF {
				t.Fatalf("seed %d: after the range: %d, %v", seed, n, err)
			}
		}
		if _, n := l.IndexRange(0, l.Bytes); n != 0 {
			t.Fatalf("seed %d: a whole read needs %d bytes of the index", seed, n)
		}
	}
}

func TestWhatShrinks(t *testing.T) {
	const n = 2 * BlockBytes
	for name, c := range map[string]struct {
		content []byte
		percent uint64 // the most that may remain
	}{
		"text":             {text(1, n), 25},
		"short text":       {text(1, 500), 60},
		"base64":           {base64.StdEncoding.AppendEncode(nil, noise(1, n)), 77},
		"repeated noise":   {bytes.Repeat(noise(1, 50_001), 10), 40},
		"noise, then text": {append(noise(1, 3*n), text(1, n)...), 82},
		"text, then noise": {append(text(1, n), noise(1, n)...), 63},
		"a tenth is text":  {append(noise(1, BlockBytes*9/10), text(1, BlockBytes/10)...), 96},
	} {
		if _, l := encode(t, c.content); l.Stored*100 > l.Bytes*c.percent {
			t.Errorf("%s: %+v, want at most %d %%", name, l, c.percent)
		}
	}
}

func TestNoiseIsStoredAsItIsWithoutZstd(t *testing.T) {
	tried := 0
	for seed := range uint64(200) {
		content := noise(seed, 1+int(seed*seed*seed)%BlockBytes)
		if mayShrink(content) {
			tried++
		}
		if stream, l := encode(t, content); l.Compressed() || !bytes.Equal(stream, content) {
			t.Fatalf("seed %d: %+v", seed, l)
		}
	}
	if tried > 0 {
		t.Errorf("the probe passed %d of 200 random blocks", tried)
	}
}

// The worst case: no frame has shrunk, and the range touches two of them.
func TestAShortRangeReadsLittle(t *testing.T) {
	const frame = headerBytes + BlockBytes
	for _, size := range []uint64{1 << 30, 5 << 30} {
		frames := size / BlockBytes
		l := Layout{Bytes: size, Stored: frames*(frame+entryBytes) - entryBytes}
		for block := uint64(1); block < frames; block++ {
			off := block*BlockBytes - 2048
			at, n := l.IndexRange(off, 4096)
			var index []byte
			for i := range n / entryBytes {
				index = le.AppendUint64(index, ((at-l.indexStart())/entryBytes+1+i)*frame)
			}
			s, err := l.Locate(off, 4096, index)
			sealed := sse.SealedBytes(l.Stored)
			if read := sse.SpanOf(sealed, at, n).Length + sse.SpanOf(sealed, s.Off, s.Length).Length; err != nil || read > 768<<10 {
				t.Fatalf("4 KiB at %d of %d read %d bytes: %v", off, size, read, err)
			}
		}
	}
}

type stalled struct{}

func (stalled) Read([]byte) (int, error) { return 0, nil }

func TestErrorsOfTheSourceArePassedOn(t *testing.T) {
	content := text(1, 3*BlockBytes)
	stream, l := encode(t, content)
	for _, want := range []error{errors.New("wrong digest"), io.ErrUnexpectedEOF} {
		for _, n := range []int{0, 100, BlockBytes, len(content)} {
			failing := func() io.Reader {
				return iotest.DataErrReader(io.MultiReader(bytes.NewReader(content[:n]), iotest.ErrReader(want)))
			}
			if _, err := NewEncoder(failing(), int64(n)).Length(); err != want {
				t.Errorf("Length after %d bytes: %v, want %v", n, err, want)
			}
			if _, err := io.ReadAll(NewEncoder(failing(), int64(n))); err != want {
				t.Errorf("Read after %d bytes: %v, want %v", n, err, want)
			}
		}
	}
	if _, err := NewEncoder(stalled{}, -1).Length(); err != io.ErrNoProgress {
		t.Errorf("a source that returns nothing: %v", err)
	}
	s, _ := l.Locate(0, l.Bytes, nil)
	for _, n := range []uint64{0, 3, headerBytes, le.Uint64(stream[l.indexStart():]), s.Length - 1} {
		got, err := io.ReadAll(NewDecoder(bytes.NewReader(stream[:n]), s))
		if err != io.ErrUnexpectedEOF || !bytes.HasPrefix(content, got) {
			t.Errorf("a stream cut at %d: %v", n, err)
		}
	}
}

func TestLengthHoldsLittle(t *testing.T) {
	for name, content := range map[string][]byte{"noise": noise(1, 4<<20), "text": bytes.Repeat(text(1, BlockBytes), 48)} {
		for _, expected := range []int64{-1, 10, int64(len(content))} {
			e := NewEncoder(bytes.NewReader(content), expected)
			if n, err := e.Length(); n != -1 || err != nil || e.held > heldBytesMax+2*BlockBytes {
				t.Errorf("%s, %d expected: length %d, %v, with %d bytes held", name, expected, n, err, e.held)
			}
		}
	}
}

// Pooled state must not belong to the virtual time in which it was first used.
func TestStateIsSharedBetweenBubbles(t *testing.T) {
	for range 3 {
		synctest.Test(t, func(t *testing.T) {
			for _, content := range [][]byte{text(1, 1000), text(1, 3*BlockBytes)} {
				stream, l := encode(t, content)
				if got, err := decode(stream, l, 0, l.Bytes); err != nil || !bytes.Equal(got, content) {
					t.Fatal(err)
				}
			}
		})
	}
}

// The golden file has a stream without its prefix: two compressed frames, a raw one and the index.
// Another release of zstd may write other bytes, but must read these.
func TestVersion1StaysReadable(t *testing.T) {
	const path = "testdata/version1.stream"
	prefix := noise(1, BlockBytes)
	content := bytes.Join([][]byte{prefix, bytes.Repeat(text(1, 1024), 256), make([]byte, BlockBytes), noise(2, 100)}, nil)
	if _, err := os.Stat(path); err != nil && *update {
		stream, _ := encode(t, content)
		if err := os.WriteFile(path, stream[BlockBytes:], 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	stream := append(prefix, golden...)
	l := Layout{Bytes: 3<<18 + 100, Plain: 1 << 18, Stored: uint64(len(stream))}
	for _, r := range [][2]uint64{{0, l.Bytes}, {1<<18 - 5, 10}, {2 << 18, 7}, {3<<18 + 1, 99}} {
		if got, err := decode(stream, l, r[0], r[1]); err != nil || !bytes.Equal(got, content[r[0]:r[0]+r[1]]) {
			t.Errorf("range %v differs: %v", r, err)
		}
	}
}
