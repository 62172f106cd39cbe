package md5lanes

import (
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"hash"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
)

// eachWidth runs a test with those numbers of lanes that this processor can have.
func eachWidth(t *testing.T, test func(t *testing.T), widths ...int) {
	own := width
	t.Cleanup(func() { width = own })
	for _, width = range widths {
		if width <= own {
			t.Run(fmt.Sprintf("%d lanes", width), test)
		}
	}
}

func content(r *rand.Rand, bytes int) []byte {
	p := make([]byte, bytes)
	rand.NewChaCha8([32]byte{byte(r.Uint32())}).Read(p)
	return p
}

func sameSum(t *testing.T, got, want hash.Hash, what string, args ...any) {
	t.Helper()
	if g, w := hex.EncodeToString(got.Sum(nil)), hex.EncodeToString(want.Sum(nil)); g != w {
		t.Errorf("%s: got %s, want %s", fmt.Sprintf(what, args...), g, w)
	}
}

// TestTogether hashes any number of streams of any lengths on the lanes.
func TestTogether(t *testing.T) {
	eachWidth(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 0))
		for streams := 1; streams <= width; streams++ {
			var batch []*digest
			var want []hash.Hash
			blocks := make([]int, streams)
			for i := range streams {
				blocks[i] = 1 + r.IntN(3*stepBytesMax/2/md5.BlockSize)
				d, h := newDigest(), md5.New()
				before, p := content(r, r.IntN(4)*md5.BlockSize), content(r, blocks[i]*md5.BlockSize)
				d.Hash.Write(before)
				h.Write(before)
				h.Write(p)
				if !d.load() {
					t.Fatal("the state of crypto/md5 has an unknown form")
				}
				d.todo = p
				batch, want = append(batch, d), append(want, h)
			}
			left := 0
			hashTogether(append([]*digest(nil), batch...), lanesMin)
			for i, d := range batch {
				<-d.done
				if len(d.todo) > 0 {
					left++
				}
				todo := d.todo
				d.store(blocks[i]*md5.BlockSize - len(todo))
				d.Hash.Write(todo)
				sameSum(t, d, want[i], "stream %d of %d, %d blocks", i, streams, blocks[i])
			}
			if left >= lanesMin {
				t.Errorf("%d of %d streams were not hashed to their end", left, streams)
			}
		}
	}, 8, 16)
}

// TestStreams writes many streams at once in pieces of any length; some are abandoned, and their hashes
// used again.
func TestStreams(t *testing.T) {
	eachWidth(t, func(t *testing.T) {
		var all sync.WaitGroup
		for seed := range uint64(40) {
			all.Go(func() {
				r := rand.New(rand.NewPCG(2, seed))
				got, want := New(), md5.New()
				for n := range 40 {
					p := content(r, r.IntN(1<<(8+r.IntN(9))))
					if written, err := got.Write(p); written != len(p) || err != nil {
						t.Errorf("seed %d, write %d: wrote %d bytes of %d: %v", seed, n, written, len(p), err)
					}
					want.Write(p)
					switch r.IntN(8) {
					case 0:
						sameSum(t, got, want, "seed %d, write %d", seed, n)
					case 1:
						got.Reset()
						want.Reset()
					}
				}
				sameSum(t, got, want, "seed %d", seed)
			})
		}
		all.Wait()
		if len(queue.digests) > 0 {
			t.Errorf("%d hashes are still queued", len(queue.digests))
		}
	}, 0, 8, 16)
}

// BenchmarkStreams says how much CPU a GB costs when so many streams are written at once.
func BenchmarkStreams(b *testing.B) {
	const size = 64 << 10
	for _, streams := range []int{1, 2, 4, 8, 16} {
		for _, h := range []struct {
			name string
			new  func() hash.Hash
		}{{"alone", md5.New}, {"lanes", New}} {
			b.Run(fmt.Sprintf("%d/%s", streams, h.name), func(b *testing.B) {
				var all sync.WaitGroup
				start := cpuSeconds(b)
				for range streams {
					all.Go(func() {
						h, p := h.new(), make([]byte, size)
						for range b.N {
							h.Write(p)
						}
						h.Sum(nil)
					})
				}
				all.Wait()
				b.ReportMetric((cpuSeconds(b)-start)/float64(b.N*streams*size)*1e9, "cpu-s/GB")
			})
		}
	}
}

func cpuSeconds(b *testing.B) float64 {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
}
