package extsort

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

func TestEveryAcceptedRecordComesBackInOrder(t *testing.T) {
	dir := t.TempDir()
	for count := range 100 {
		random := rand.New(rand.NewPCG(1, uint64(count)))
		space := func() error {
			if random.IntN(3) == 0 {
				return errors.New("full")
			}
			return nil
		}
		s := NewSorter(Temp{dir, space}, 2, 1+count%7)
		var want, got []string
		for range count {
			record := []byte{byte(random.IntN(4)), byte(random.IntN(256))}
			if s.Add(record) == nil {
				want = append(want, string(record))
			}
		}
		record := make([]byte, 2)
		err := s.Next(record)
		for ; err == nil; err = s.Next(record) {
			got = append(got, string(record))
		}
		slices.Sort(want)
		if err != io.EOF || !slices.Equal(got, want) || len(got) < count/3 {
			t.Fatalf("of %d records: got %q and %v, want %q", count, got, err, want)
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Fatalf("a crash would leave %v", files)
		}
		s.Close()
	}
}
