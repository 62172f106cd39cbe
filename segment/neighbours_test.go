package segment

import (
	"slices"
	"strings"
	"testing"

	"ashlar/segment/format"
)

func TestAnUnreadableBlockHidesOnlyItsOwnRecord(t *testing.T) {
	for _, keyBytes := range []int{0, 500, format.KeyBytesMax} { // headers of one to three blocks
		d := newDisk(t)
		before := crashRecord(1, 1, 10)
		before.Owner.Key = strings.Repeat("k", keyBytes)
		if err := d.log.Append(t.Context(), before); err != nil {
			t.Fatal(err)
		}
		hidden, after := d.put(2, 1, 3000), d.put(3, 1, 10)
		d.reopen()
		d.failReadsAt(d.place(hidden))
		if report, err := d.log.Verify(t.Context(), 0); err != nil || !slices.Equal(report.Bad, []Key{hidden.Key}) {
			t.Errorf("a key of %d bytes: %+v, %v", keyBytes, report, err)
		}
		d.opt.Rebuild = RebuildFromRecords
		d.loseIndex()
		d.want(before)
		d.want(after)
	}
}
