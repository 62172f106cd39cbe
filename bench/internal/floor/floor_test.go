package floor

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/ncw/directio"
)

// The disks must hold what the package comment says: pieces from which the stripe can be rebuilt,
// flushed, and without the content if that is encrypted. Package installed tests the requests.
func TestStripesOnTheDisks(t *testing.T) {
	for _, encryption := range []string{"", "AES256"} {
		s, err := openStore(Options{Dir: t.TempDir(), Data: 4, Parity: 2, SmallMax: 128 << 10, Encryption: encryption})
		if err != nil {
			t.Fatal(err)
		}
		defer s.close()
		for size, pieces := range map[int]int{64: 3, 128 << 10: 3, 128<<10 + 1: 6, 4<<20 + 70_000: 6} {
			c, content := &session{}, make([]byte, size)
			rand.NewChaCha8([32]byte{}).Read(content)
			stripes, err := s.receive(c, bytes.NewReader(content), int64(size))
			if err != nil || len(stripes[0].pieces) != pieces {
				t.Fatalf("%d bytes: %v, %+v", size, err, stripes)
			}
			var got bytes.Buffer
			for _, st := range stripes {
				err = errors.Join(err, s.read(c, st, &got))
			}
			if err != nil || !bytes.Equal(got.Bytes(), content) {
				t.Errorf("%d bytes were not read back: %v", size, err)
			}
			shards := readPieces(t, s, stripes[0])
			if bytes.Contains(shards[0], content[:64]) != (encryption == "") {
				t.Errorf("%d bytes: the first piece does not match the encryption %q", size, encryption)
			}
			redundant := bytes.Equal(shards[0], shards[1]) && bytes.Equal(shards[0], shards[2])
			if pieces > copies {
				redundant, _ = s.coder.Verify(shards)
			}
			if !redundant {
				t.Errorf("%d bytes: the copies or the parity are wrong", size)
			}
			first := stripes[0].pieces[0]
			shards[0][9] ^= 1
			if _, err := first.disk.file.WriteAt(shards[0], first.offset); err != nil {
				t.Fatal(err)
			}
			if err := s.read(c, stripes[0], io.Discard); !errors.Is(err, errDamaged) {
				t.Errorf("%d bytes with a flipped bit: %v", size, err)
			}
		}
	}
}

func readPieces(t *testing.T, s *store, st *stripe) (shards [][]byte) {
	_, _, length := s.layout(st)
	disks := map[*disk]bool{}
	for _, p := range st.pieces {
		shard := directio.AlignedBlock(length)
		if _, err := p.disk.file.ReadAt(shard, p.offset); err != nil || p.disk.mu.flushed < p.write || disks[p.disk] {
			t.Fatalf("a piece is unreadable, not flushed, or shares its disk: %v", err)
		}
		shards, disks[p.disk] = append(shards, shard), true
	}
	return shards
}
