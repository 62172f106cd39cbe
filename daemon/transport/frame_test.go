package transport

import (
	"bytes"
	"io"
	"testing"
)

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
