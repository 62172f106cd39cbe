package expected

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"ashlar"
	"ashlar/internal/extsort"
)

func extent(n int) ashlar.Extent {
	return ashlar.Extent{
		Write: ashlar.WriteID(n + 1), Part: uint32(n % 3), Bytes: uint64(n%7) * 700, StripeBytes: 1000, SmallMax: 500,
		Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2},
	}
}

// tiny returns a table that spills after a few stripes.
func tiny(t *testing.T, dir string, space func() error) *Table {
	table := New(dir, space)
	table.runs = extsort.NewSorter(table.sorted.file.Temp, 100*RecordBytes)
	table.sorted.memoryMax, table.owners.memoryMax = 1000, 1000
	t.Cleanup(table.Close)
	return table
}

func TestEveryStripeIsListedOnceInOrder(t *testing.T) {
	dir := t.TempDir()
	for name, table := range map[string]*Table{"in memory": New("no such directory", nil), "in files": tiny(t, dir, nil)} {
		type entry struct {
			ashlar.Stripe
			owner ashlar.Owner
			trash bool
		}
		want := map[ashlar.StripeID]entry{}
		for _, trash := range []bool{true, false} {
			for n := range 1000 {
				if trash && n%5 > 1 || !trash && n%5 == 0 { // a fifth is in the trash, a fifth in both
					continue
				}
				bucket, key, x := ashlar.BucketID{byte(n)}, fmt.Sprint("key", n), extent(n)
				if err := table.Add(bucket, key, x, trash); err != nil {
					t.Fatal(err)
				}
				for s := range x.Stripes(bucket, key, 0, x.Bytes) {
					want[s.ID] = entry{s, ashlar.Owner{Bucket: bucket, Key: key, Part: x.Part, Offset: s.Offset}, trash}
				}
			}
		}
		if err := table.Seal(t.Context()); err != nil || table.Len() != len(want) {
			t.Fatalf("%s: %d of %d stripes, %v", name, table.Len(), len(want), err)
		}
		var last ashlar.StripeID
		for _, r := range [][2]ashlar.StripeID{{{}, {0x80}}, {{0x80}, {}}} {
			for from, more := r[0], true; more; {
				page, cut, err := table.Page(from, r[1], 64)
				list, bad := Decode(page)
				if err != nil || bad != nil {
					t.Fatal(err, bad)
				}
				if more = cut; more {
					from, list = list[63].ID, list[:63]
				}
				for _, s := range list {
					owner, err := table.Owner(s.Ref, s.Ordinal)
					w := want[s.ID]
					if err != nil || owner != w.owner || s.Code != w.Code || s.Bytes != w.Bytes || s.Trash != w.trash || bytes.Compare(s.ID[:], last[:]) <= 0 {
						t.Fatalf("%s: %+v of %+v (%v), want %+v", name, s, owner, err, w)
					}
					last = s.ID
					delete(want, s.ID)
				}
			}
		}
		if len(want) > 0 {
			t.Errorf("%s: %d stripes were not listed", name, len(want))
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("a crash would leave %v (%v)", files, err)
	}
}

func TestFilesDoNotGrowWithoutSpace(t *testing.T) {
	full := errors.New("full")
	table := tiny(t, t.TempDir(), func() error { return full })
	var err error
	for n := 0; n < 1000 && err == nil; n++ {
		err = table.Add(ashlar.BucketID{}, "key", extent(n), false)
	}
	if err != full {
		t.Errorf("adding ended with %v", err)
	}
}
