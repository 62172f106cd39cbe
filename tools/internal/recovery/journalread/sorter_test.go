package journalread

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

func TestTheLastChangeCounts(t *testing.T) {
	for _, limit := range []int{1, 5000, runBytes} {
		r, model := rand.New(rand.NewPCG(1, uint64(limit))), map[string][]byte{}
		var base []byte
		for i := 0; i < 400; i += 2 {
			key := fmt.Sprintf("%03d", i)
			model[key], base = []byte("base"), journal.AppendRow(base, []byte(key), []byte("base"))
		}
		s := &sorter{fs: vfs.Default, dir: t.TempDir() + "/sort", runBytes: limit}
		for i := range 700 {
			key, value := fmt.Sprintf("%03d", r.IntN(420)), [][]byte{nil, {}, fmt.Append(nil, i)}[r.IntN(3)]
			model[key] = value
			if value == nil {
				delete(model, key)
			}
			if err := s.add([]byte(key), value); err != nil || s.bytes >= limit {
				t.Fatal(s.bytes, err)
			}
		}
		var keys []string
		err := s.merge(bytes.NewReader(base), func(row meta.Row) error {
			keys = append(keys, string(row.Key))
			if !bytes.Equal(row.Value, model[string(row.Key)]) {
				return fmt.Errorf("%s is %q", row.Key, row.Value)
			}
			return nil
		})
		if err != nil || !slices.Equal(keys, slices.Sorted(maps.Keys(model))) || s.close() != nil {
			t.Errorf("runs of %d bytes: %d of %d rows, %v", limit, len(keys), len(model), err)
		}
		if _, err := os.Stat(s.dir); err == nil {
			t.Error("the runs are left behind")
		}
	}
}

func TestADamagedRunIsNoticed(t *testing.T) {
	for _, damaged := range [][]byte{nil, journal.AppendRow(nil, []byte("k"), []byte("w"))} {
		s := &sorter{fs: vfs.Default, dir: t.TempDir(), runBytes: 1}
		defer s.close()
		if err := s.add([]byte("k"), []byte("v")); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(s.dir+"/runs", damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if s.merge(bytes.NewReader(nil), func(meta.Row) error { return nil }) == nil {
			t.Errorf("%q is accepted", damaged)
		}
	}
}
