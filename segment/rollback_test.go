package segment

import (
	"errors"
	"slices"
	"testing"

	"ashlar"
)

// The snapshot is taken while the log is open, and the index does not go back with it.
func TestAFileThatWasRolledBack(t *testing.T) {
	for n := range 2 * 12 {
		later, killed := uint8(n/2), n%2 == 1
		d, space := newDisk(t), &sparseFile{}
		space.free.Store(ashlar.GiB)
		d.opt.Space = space
		d.reopen()
		size := int(d.log.segBytes / 4)
		kept := d.put(0, 1, size/4)
		snapshot := d.dev.Medium()
		var newer []*Record
		for k := range later { // the overwrites let compaction move the first record
			newer = append(newer, d.put(1+k/4, uint64(k)+2, size))
			if err := d.log.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if killed {
			d.log.fence("test", errors.New("no clean close"))
		}
		d.log.Close()
		if _, err := d.dev.WriteAt(append(aligned(len(snapshot), 512)[:0], snapshot...), 0); err != nil {
			t.Fatal(err)
		}
		d.reopen()
		for _, r := range newer {
			if d.log.Has(r.Key) && !slices.ContainsFunc(d.log.Lost(), func(i Info) bool { return i.Key == r.Key }) {
				t.Errorf("%d later records, killed %t: the log claims a piece that the file lacks", later, killed)
				break
			}
		}
		d.want(kept)
	}
}

func TestACurrentFileKeepsItsIndex(t *testing.T) {
	d, space := newDisk(t), &sparseFile{}
	space.free.Store(ashlar.GiB)
	d.opt.Space, d.opt.Progress = space, func(int, int) { t.Error("the index is rebuilt") }
	for run := range 16 {
		d.reopen()
		for version := range run / 2 {
			d.put(1, uint64(version)+1, int(d.log.segBytes/4))
		}
		if err := d.log.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		if run%2 == 1 {
			d.log.fence("test", errors.New("no clean close"))
		}
	}
}
