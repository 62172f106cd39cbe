package journalread

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/extsort"
)

func TestTheLastChangeCounts(t *testing.T) {
	for _, limit := range []int{1, 5000, runBytes} {
		r, model := rand.New(rand.NewPCG(1, uint64(limit))), map[string][]byte{}
		var base []byte
		for i := 0; i < 400; i += 2 {
			key := fmt.Sprintf("%03d", i)
			model[key], base = []byte("base"), journal.AppendRow(base, []byte(key), []byte("base"))
		}
		s := Sorter{extsort.NewSorter(extsort.Temp{Dir: t.TempDir()}, limit)}
		defer s.Close()
		for i := range 700 {
			key, value := fmt.Sprintf("%03d", r.IntN(420)), [][]byte{nil, {}, fmt.Append(nil, i)}[r.IntN(3)]
			model[key] = value
			if value == nil {
				delete(model, key)
			}
			if err := s.Add([]byte(key), value); err != nil {
				t.Fatal(err)
			}
		}
		var keys []string
		err := s.merge(bytes.NewReader(base), func(row meta.Row) error {
			keys = append(keys, string(row.Key))
			if row.Value == nil || !bytes.Equal(row.Value, model[string(row.Key)]) {
				return fmt.Errorf("%s is %q", row.Key, row.Value)
			}
			return nil
		})
		if err != nil || !slices.Equal(keys, slices.Sorted(maps.Keys(model))) {
			t.Errorf("runs of %d bytes: %d of %d rows, %v", limit, len(keys), len(model), err)
		}
	}
}
