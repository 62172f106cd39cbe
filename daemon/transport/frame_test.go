package transport

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
)

// idleReader returns nothing so many times, and then ends.
type idleReader int

func (r *idleReader) Read([]byte) (int, error) {
	*r--
	if *r < 0 {
		return 0, io.EOF
	}
	return 0, nil
}

func TestBodyThatPausesIsOneFrameOrAnError(t *testing.T) {
	for pause := range idleReader(3 * emptyReadsMax) {
		body := io.MultiReader(strings.NewReader("first"), new(pause), strings.NewReader("second"))
		frames, err := newFramedBody(body, 11, "test", func() {}).readAll(new(bytes.Buffer))
		if errors.Is(err, io.ErrNoProgress) && pause >= emptyReadsMax-1 {
			continue
		}
		if err != nil || string(frames[frameHeader:][:11]) != "firstsecond" {
			t.Fatalf("after %d empty reads: %q, %v", pause, frames, err)
		}
	}
}

func FuzzFrames(f *testing.F) {
	var b bytes.Buffer
	w := frameWriter{w: &b}
	w.Write([]byte("hello"))
	w.end(nil)
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		r := &frameReader{r: bytes.NewReader(b), op: "fuzz"}
		got, err := io.ReadAll(r)
		if len(got) > len(b) {
			t.Fatal("bytes out of nothing")
		}
		if err == nil && !bytes.Contains(b, make([]byte, frameHeader)) {
			t.Fatal("an end without an end frame")
		}
	})
}
