package compress

import (
	"bytes"
	"flag"
	"io"
	"os"
	"testing"
)

var corpus = flag.String("corpus", "", "a file for the benchmarks, beside generated text and noise")

func eachCorpus(b *testing.B, run func(*testing.B, []byte)) {
	b.Run("noise", func(b *testing.B) { run(b, noise(1, 4<<20)) })
	b.Run("text", func(b *testing.B) { run(b, text(1, 4<<20)) })
	if *corpus != "" {
		content, err := os.ReadFile(*corpus)
		if err != nil {
			b.Fatal(err)
		}
		b.Run("corpus", func(b *testing.B) { run(b, content) })
	}
}

func BenchmarkEncoder(b *testing.B) {
	eachCorpus(b, func(b *testing.B, content []byte) {
		b.SetBytes(int64(len(content)))
		b.ReportAllocs()
		var e *Encoder
		for b.Loop() {
			e = NewEncoder(bytes.NewReader(content), int64(len(content)))
			if _, err := io.Copy(io.Discard, e); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(100*float64(e.Layout().Stored)/float64(len(content)), "%stored")
	})
}

func BenchmarkDecoder(b *testing.B) {
	eachCorpus(b, func(b *testing.B, content []byte) {
		stream, l := encode(b, content)
		b.SetBytes(int64(len(content)))
		b.ReportAllocs()
		for b.Loop() {
			d, _, err := open(stream, l, 0, l.Bytes)
			if err == nil {
				_, err = d.WriteTo(io.Discard)
			}
			if err != nil {
				b.Fatal(err)
			}
		}
	})
}
