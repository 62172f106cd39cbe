package extsort

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

type record struct{ key, value string }

func readAll(s *Sorter) (all []record, err error) {
	r := s.Sorted()
	key, value, err := r.Next()
	for ; err == nil; key, value, err = r.Next() {
		all = append(all, record{string(key), string(value)})
	}
	return all, err
}

func TestEveryAcceptedRecordComesBackInStableOrder(t *testing.T) {
	dir := t.TempDir()
	for count := range 100 {
		random := rand.New(rand.NewPCG(1, uint64(count)))
		space := func() error {
			if random.IntN(3) == 0 {
				return errors.New("full")
			}
			return nil
		}
		memory, padding := 1+count%7*100, 200
		if count%10 == 9 { // a run takes several writes, so it can fail halfway
			memory, padding = 2*writeBytes, writeBytes/2
		}
		s := NewSorter(Temp{dir, space}, memory)
		var want []record
		for i := range count {
			r := record{strings.Repeat(fmt.Sprint(random.IntN(4)), random.IntN(3)), fmt.Sprint(i) + strings.Repeat(" ", random.IntN(padding))}
			if s.Add([]byte(r.key), []byte(r.value)) == nil {
				want = append(want, r)
			}
		}
		slices.SortStableFunc(want, func(a, b record) int { return strings.Compare(a.key, b.key) })
		for pass := range 2 {
			if got, err := readAll(s); err != io.EOF || !slices.Equal(got, want) || len(got) < count/3 {
				t.Fatalf("%d records, pass %d: %v after %d of %d, or their order is wrong", count, pass, err, len(got), len(want))
			}
		}
		if count > 50 && len(s.runs) < 2 {
			t.Fatalf("%d records took only %d runs", count, len(s.runs))
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Fatalf("a crash would leave %v", files)
		}
		s.Close()
	}
}

func TestADamagedRunIsNoticed(t *testing.T) {
	intact := appendRecord(nil, []byte("k"), []byte("v"))
	for _, damaged := range [][]byte{nil, intact[:1], intact[:3], appendRecord(nil, []byte("k"), []byte("w")), bytes.Repeat([]byte{0x7F}, 4)} {
		s := NewSorter(Temp{Dir: t.TempDir()}, 1)
		defer s.Close()
		if err := errors.Join(s.Add([]byte("k"), []byte("v")), s.Add([]byte("l"), nil), s.file.file.Truncate(0)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.file.file.WriteAt(damaged, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := readAll(s); !errors.Is(err, errDamaged) {
			t.Errorf("%q: %v", damaged, err)
		}
	}
}
