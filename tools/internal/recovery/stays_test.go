package recovery

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
	"ashlar/tools/internal/recovery/journalread"
)

func discardRow(meta.Row) error { return nil }

// searchMoves returns what a repair would save of the journals.
func (c *cluster) searchMoves(f *Findings) (p *repair, rows []movedRow) {
	p = &repair{}
	must(c.T, f.findMoved(c.Context(), p, func(found rowSource) error {
		return found(func(r meta.Row) error {
			moved, err := cutMoved(r)
			rows = append(rows, moved)
			return err
		})
	}))
	return p, rows
}

func TestWhatARepairLearnsOfASlot(t *testing.T) {
	split := func(source, logged, spare uint64) *row.Relocation {
		return &row.Relocation{Source: &row.Partition{Guard: source}, LoggedGuard: logged, SpareGuard: spare}
	}
	merge := func(successor, spare, joined uint64) *row.Relocation {
		op := split(1, spare-1, spare)
		op.Successor, op.SuccessorGuard = &row.Partition{Guard: successor}, joined
		return op
	}
	for name, test := range map[string]struct {
		words string
		split *row.Relocation
		want  repairSlot
		// saved is the number of versions that may have left the slot.
		saved int
	}{
		"it serves":                           {"g5 o", nil, repairSlot{Whole: []uint64{5}, Guard: 5}, 0},
		"it is the source of a split":         {"g5 o", split(5, 6, 7), repairSlot{Whole: []uint64{5, 6, 7}, Guard: 5}, 0},
		"another slot is":                     {"g5 o", split(4, 6, 7), repairSlot{Whole: []uint64{5}, Guard: 5}, 0},
		"the guards of the split do not grow": {"g5 o", split(5, 5, 7), repairSlot{Whole: []uint64{5}, Guard: 5}, 0},
		"it is the successor of a merge":      {"g5 o", merge(5, 7, 8), repairSlot{Whole: []uint64{5, 7, 8}, Guard: 5}, 0},
		"the guards of the merge do not grow": {"g5 o", merge(5, 5, 8), repairSlot{Whole: []uint64{5}, Guard: 5}, 0},
		"it is retired":                       {"g5 o r5", nil, repairSlot{Whole: []uint64{5}, Guard: 6, Purged: true}, 1},
		"it is purged":                        {"g5 o r5 -o -r5", nil, repairSlot{Whole: []uint64{5}, Guard: 6, Purged: true}, 1},
		"a client deletes the object":         {"g5 o -o n r5", nil, repairSlot{Whole: []uint64{5}, Guard: 6, Purged: true}, 0},
		"it is written after a gap":           {"g5 o gap n", nil, repairSlot{Whole: []uint64{5}, Guard: 5, Leftovers: true}, 1},
		"it is written between two gaps":      {"g5 gap o gap n", nil, repairSlot{Whole: []uint64{5}, Guard: unknownGuard, Leftovers: true}, 1},
		"its journal has lost its end":        {"g5 o n damage", nil, repairSlot{Whole: []uint64{5}, Guard: 5, Leftovers: true}, 1},
		"it is emptied after a gap":           {"g5 o gap -o", nil, repairSlot{Whole: []uint64{5}, Guard: 5, Leftovers: true, Purged: true}, 1},
		"a copy into it is cancelled":         {"c5 o r5 -o", nil, repairSlot{Guard: 5, Purged: true}, 0},
	} {
		withCluster(t, name, func(c *cluster) {
			c.objects.put("a").changeSlot(test.words)
			if test.split != nil {
				c.directory.putSplit(test.split)
			}
			p, rows := c.searchMoves(c.examineDisks())
			test.want.place = place{1, splitSlot}
			if !reflect.DeepEqual(p.Slots, []repairSlot{test.want}) || !p.HasRows || len(rows) != test.saved {
				c.Errorf("the repair is %+v with %d versions, want %+v with %d", p, len(rows), test.want, test.saved)
			}
		})
	}
	withCluster(t, "no bucket has moved", func(c *cluster) {
		c.objects.changeSlot("o gap n")
		if p, _ := c.searchMoves(c.examineDisks()); p.HasRows || len(p.Slots) > 0 {
			c.Errorf("the repair is %+v", p)
		}
	})
	withCluster(t, "only the record shows the move", func(c *cluster) {
		c.directory.putBucket("m", movedBucket(0))
		c.objects.changeSlot("o gap n")
		if _, rows := c.searchMoves(c.examineDisks()); len(rows) != 1 {
			c.Errorf("it saves %+v", rows)
		}
	})
	withCluster(t, "a row has no version", func(c *cluster) {
		c.objects.changeSlot("g5 o").putMessage(splitSlot.Object("other"), &row.Object{Format: row.Format}).changeSlot("r5")
		if _, rows := c.searchMoves(c.examineDisks()); len(rows) != 1 {
			c.Errorf("it saves %+v", rows)
		}
	})
}

// The row in question was written under guard 5. The journal of the other place has one gap, and one change of the key.
func TestWhichChangesOfAnotherPlaceSettleAVersion(t *testing.T) {
	written := time.Unix(100, 0)
	idAt := func(d time.Duration) row.VersionID { return row.NewVersionID(written.Add(d)) }
	id, older, newer := idAt(0), idAt(-1), idAt(1)
	value := func(id row.VersionID, lock *row.Lock) []byte {
		b, err := row.Encode(&row.Object{Format: row.Format, Version: id[:], Lock: lock})
		must(t, err)
		return b
	}
	current := splitSlot.Object("k")
	same, deleted := meta.Row{Key: current, Value: value(id, nil)}, meta.Row{Key: current}
	for name, test := range map[string]struct {
		change            meta.Row
		in                span
		beforeGap, purged bool
		// ends is the end of the journal, from when the version was written.
		ends    time.Duration
		settles bool
	}{
		"it is written after the gap":           {change: same, settles: true},
		"by a copy that has not served":         {change: same, in: span{guard: 6, unserved: true}},
		"it is written before the gap":          {change: same, beforeGap: true, in: span{guard: 6}, settles: true},
		"under the same guard":                  {change: same, beforeGap: true, in: span{guard: 5}},
		"under a guard that is guessed":         {change: same, beforeGap: true, in: span{guard: 6, guessed: true}},
		"with another lock":                     {change: meta.Row{Key: current, Value: value(id, &row.Lock{Hold: row.Lock_ON})}, beforeGap: true, in: span{guard: 6}},
		"the key is deleted":                    {change: deleted, settles: true},
		"before the gap":                        {change: deleted, beforeGap: true},
		"before a purge":                        {change: deleted, purged: true},
		"in a journal that ends a second early": {change: deleted, ends: -time.Second, settles: true},
		"in a journal that ends earlier":        {change: deleted, ends: -time.Second - 1},
		"an older version is current":           {change: meta.Row{Key: current, Value: value(older, nil)}, settles: true},
		"a newer version is current":            {change: meta.Row{Key: current, Value: value(newer, nil)}},
		"the current row cannot be read":        {change: meta.Row{Key: current, Value: []byte{0xff}}},
		"it is deleted as an older version":     {change: meta.Row{Key: splitSlot.OldObject("k", id)}, settles: true},
		"another older version is deleted":      {change: meta.Row{Key: splitSlot.OldObject("k", older)}},
		"another older version is written":      {change: meta.Row{Key: splitSlot.OldObject("k", older), Value: value(older, nil)}},
	} {
		s := &stay{at: place{1, splitSlot}, history: &slotHistory{spans: []span{test.in}}, changes: []rowChange{{Row: test.change, gaps: 1}},
			journal: movedJournal{Shard: &journalread.Shard{Last: written.Add(test.ends)}, gaps: 1}}
		if test.beforeGap {
			s.changes[0].gaps = 0
		}
		if test.purged {
			s.end = &purge{}
		}
		if got := s.settles(same, 5); got != test.settles {
			t.Errorf("%s: settled: %t", name, got)
		}
	}
}

// A split has copied to a target with guard 7, while its source had guard 5.
func TestHowLateTheRowsOfASlotAre(t *testing.T) {
	v := &movedVersions{copiedUnder: map[bucketGuard]uint64{{splitSlot.Bucket, 7}: 5}}
	for name, test := range map[string]struct {
		in        span
		dismissed bool
		guard     uint64
		sure      bool
	}{
		"the target has served":    {span{guard: 7}, false, 7, true},
		"its guard is a guess":     {span{guard: 7, guessed: true}, false, 7, false},
		"a recovery has closed it": {span{guard: 7}, true, 7, false},
		"it has not served":        {span{guard: 7, unserved: true}, false, 5, true},
		"its split is unknown":     {span{guard: 9, unserved: true}, false, 9, false},
	} {
		s := &stay{at: place{1, splitSlot}, history: &slotHistory{spans: []span{test.in}, dismissed: test.dismissed}}
		if got := v.rank(s, rowChange{}); got.guard != test.guard || got.sure != test.sure {
			t.Errorf("%s: the guard is %d, and sure: %t", name, got.guard, got.sure)
		}
	}
}

// A row that a gap may have left in its slot is saved even if it is not to be added.
func TestASettledRowIsSavedOnlyIfItMayBeLeftOver(t *testing.T) {
	for words, saved := range map[string]int{"g3 o gap n": 1, "g3 o gap -o": 0, "g3 o r3": 0} {
		withCluster(t, words, func(c *cluster) {
			c.objects.changeSlot(words)
			c.directory.changeSlot("g5 -o")
			_, rows := c.searchMoves(c.examineDisks())
			if len(rows) != saved || slices.ContainsFunc(rows, func(r movedRow) bool { return !r.settled }) {
				c.Errorf("it saves %+v, want %d settled rows", rows, saved)
			}
		})
	}
}

func TestAVersionThatAGapHasDisplacedLeavesItsSlotAsAnOlderOne(t *testing.T) {
	first, second := versionChange(t, "c2"), versionChange(t, "c3")
	current, older := string(second.Key), string(versionChange(t, "o2").Key)
	for gaps, want := range [][]string{{current}, {current, older}} {
		s := &stay{history: newSlotHistory(), end: &purge{}, rows: map[string]rowChange{}}
		s.note(rowChange{Row: meta.Row{Key: first.Key, Value: first.Value}})
		s.note(rowChange{Row: meta.Row{Key: second.Key, Value: second.Value}, gaps: gaps})
		var got []string
		for _, r := range s.left() {
			got = append(got, string(r.Key))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("with %d gaps between the versions, %q have left", gaps, got)
		}
	}
}

// noTempDir returns options with which no sorter can write its file.
func noTempDir(t *testing.T) journalread.Options {
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	return journalread.Options{TempDir: file}
}

// fullSorter returns one that takes no further row.
func fullSorter(t *testing.T) journalread.Sorter {
	s, value := journalread.NewSorter(noTempDir(t)), make([]byte, 64*ashlar.KiB)
	for s.Add([]byte("filler"), value) == nil {
	}
	return s
}

func TestNoVersionIsDroppedForLackOfTemporarySpace(t *testing.T) {
	for name, fill := range map[string]func(*gapVersions, journalread.Sorter){
		"the changes":   func(v *gapVersions, full journalread.Sorter) { v.changes = byKey{full} },
		"the manifests": func(v *gapVersions, full journalread.Sorter) { v.byManifest = full },
		"the result":    func(v *gapVersions, full journalread.Sorter) { v.byGap = full },
	} {
		withCluster(t, name, func(c *cluster) {
			empty := func() journalread.Sorter { return journalread.NewSorter(noTempDir(c.T)) }
			v := &gapVersions{changes: byKey{empty()}, byManifest: empty(), byGap: empty(), splitting: map[row.Slot]bool{}}
			fill(v, fullSorter(c.T))
			h := c.objects.apply(versionChange(c.T, "c2")).putUnjournaled("#1").apply(versionChange(c.T, "c3"))
			expectError(c.T, v.find(c.Context(), h.journal()), "not a directory")
		})
	}
	withCluster(t, "the moved versions", func(c *cluster) {
		left := rowChange{Row: meta.Row{Key: splitSlot.Object("k"), Value: c.newRow("k").Value}}
		v := &movedVersions{found: fullSorter(c.T), slots: map[place]*slotHistory{{0, splitSlot}: newSlotHistory()},
			journals: map[ashlar.ShardID]movedJournal{0: {Shard: c.directory.journal(), gaps: 1}}}
		expectError(c.T, v.examine([]rowChange{left}), "not a directory")
	})
}

// The rows are as sensitive as a backup.
func TestTheChangesOfALargeJournalLeaveNoTemporaryFile(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		large := meta.Put{Key: splitSlot.Object("k"), Value: make([]byte, ashlar.MiB)}
		for range 17 { // more than a sorter keeps in memory
			c.objects.apply(large)
		}
		c.objects.changeSlot("gap g5")
		f := c.examineDisks()
		f.opt = Options{TempDir: c.T.TempDir() + "/sort"}
		must(c.T, f.journalRows(c.Context(), f.Shards[1].journal)(discardRow))
		c.searchMoves(f)
		if left, err := os.ReadDir(f.opt.TempDir); err != nil || len(left) > 0 {
			c.Errorf("it leaves %v: %v", left, err)
		}
	})
}

func TestASavedRowKeepsItsPlace(t *testing.T) {
	change := versionChange(t, "o2")
	from := place{3, row.Slot{Bucket: slotOf(firstBucket).Bucket, Slot: 4}}
	for _, want := range []movedRow{{guard: 5, sure: true}, {remains: true}, {guard: unknownGuard, settled: true}} {
		want.Row, want.from = meta.Row{Key: change.Key, Value: change.Value}, from
		if got, err := cutMoved(meta.Row{Key: want.key(7), Value: want.Value}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the row is %+v, want %+v: %v", got, want, err)
		}
	}
}

func TestAMovedVersionThatCannotBeAddedIsCounted(t *testing.T) {
	commits := record(t, "+a +b >1")
	withCluster(t, "", func(c *cluster) {
		c.replayCommits(commits, func(i int) bool { return commits[i].step == ">1" })
		c.interruptAt(beforeAdding)
		path := c.files("*-repair-*.rows")[0]
		var saved []meta.Row
		must(c.T, readRows(path, 0, func(r meta.Row) (err error) {
			if name, _, _ := row.UserKey(r.Key); name == "a" {
				m := object(r)
				m.Manifest = []byte("a manifest that is lost")
				r.Value, err = row.Encode(m)
			}
			saved = append(saved, r)
			return err
		}))
		must(c.T, writeRows(path, 0, listedRows(saved)))
		report := c.mustRun(command{})
		expectLines(c.T, "losses", report.Losses[1:], "2 object versions were taken from the source of a split or move whose copy may be incomplete, and 1 of them")
		c.expectVersions("b", report)
	})
}
