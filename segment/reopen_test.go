package segment

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

func TestAnOpenThatFailsAfterItsAnchorKeepsTheIndex(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 100)
	d.kill()
	d.dev.Inject(simdev.Rule{Ops: simdev.Write, Fault: simdev.EIO, From: segmentAt(0), To: segmentAt(1), Count: 1})
	if _, err := Open(t.Context(), d.dev, d.opt); err == nil {
		t.Fatal("the footer was not written, and Open succeeds")
	}
	d.opt.Progress = func(int, int) { t.Error("the index is rebuilt") }
	d.reopen()
	d.want(r)
}

func TestASegmentThatWasOpenedButNeverWrittenIsFreeAfterAKill(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 100)
	if _, _, err := d.log.openSegment(forPieces); err != nil {
		t.Fatal(err)
	}
	d.kill()
	log := listen(&d.opt)
	for run, scanned := range []int64{2, 0} {
		d.reopen()
		if d.log.freeSegments() != crashSegments-1 || log.of("open")[run]["scanned"] != scanned {
			t.Errorf("start %d: %v", run, log.of("open")[run])
		}
	}
}

func TestAPieceIsReportedAsLostEvenIfItsSegmentLooksEmpty(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 100)
	d.kill()
	d.dev.Rot(segmentAt(0), format.SegmentBytesMin, true)
	d.opt.Progress = func(int, int) { t.Error("the index is rebuilt") }
	d.reopen()
	if len(d.log.Lost()) != 1 || !d.log.table[0].is(segSealed) {
		t.Errorf("lost: %v", d.log.Lost())
	}
	d.wantKind(ashlar.Corrupt, r)
}

// state is all that a log knows of its segments and records.
func (d *disk) state() (all []string) {
	l := d.log
	for i := range l.table {
		if s := &l.table[i]; s.is(segFree) {
			all = append(all, fmt.Sprint("free ", l.life(i), s.live.Load(), s.records.Load()))
		} else {
			all = append(all, fmt.Sprint(s.state.Load(), l.life(i), s.end.Load(), s.top.Load(), s.live.Load(), s.records.Load(), s.stuck.Load()))
		}
	}
	if err := l.index.rows(func(x *row, old bool) (bool, error) { all = append(all, fmt.Sprint(*x, old)); return true, nil }); err != nil {
		d.Fatal(err)
	}
	return append(all, fmt.Sprint(l.Usage(), l.gone.Load(), l.Lost()))
}

func TestEveryWayOfOpeningFindsWhatTheLogKnewWhenItClosed(t *testing.T) {
	d := newDisk(t)
	var all []*Record
	for key := range uint8(4) {
		all = append(all, d.put(key, 1, 100))
	}
	d.reopen()
	all = append(all, d.put(4, 1, 100))
	d.reopen()
	d.put(0, 2, 200)
	d.drop(all[1], all[4])
	d.copyRecords(all[2])
	c := &d.log.compact
	if err := errors.Join(c.seal(t.Context(), d.log.writers[0]), c.seal(t.Context(), d.log.shared()), c.free(t.Context(), 1)); err != nil {
		t.Fatal(err)
	}
	want := d.state()
	for _, way := range []struct {
		name   string
		reopen func()
	}{
		{"with the index", d.reopen},
		{"without", d.loseIndex},
		{"with the rebuilt index", d.reopen},
		{"with an index that is found wrong late", func() {
			d.setRow(&row{Entry: format.Entry{Stripe: ashlar.StripeID{255}}, segment: crashSegments})
			d.reopen()
		}},
		{"from records", func() { d.opt.Rebuild = RebuildFromRecords; d.reopen() }},
	} {
		way.reopen()
		if !slices.Equal(d.state(), want) {
			t.Errorf("%s:\n got %q\nwant %q", way.name, d.state(), want)
		}
	}
}

// A crash may come between the free header and the removal of the segment's rows.
func TestOpenDropsTheRowsOfPiecesThatAreGone(t *testing.T) {
	d := newDisk(t)
	all := []*Record{d.put(1, 1, 100), d.put(2, 1, 100)}
	d.reopen()
	d.drop(all...)
	free := format.Life{Disk: crashDisk, Generation: d.log.generation.Add(1), Salt: 7}
	if err := errors.Join(d.log.writeFree(t.Context(), 0, free), d.log.noteSegment(0, segRow{state: segFree, generation: free.Generation, salt: 7})); err != nil {
		t.Fatal(err)
	}
	d.opt.Progress = func(int, int) { t.Error("the index is rebuilt") }
	d.reopen()
	if d.rows() > 0 || d.log.gone.Load() > 0 {
		t.Errorf("%d rows and %d bytes of tombstones are left", d.rows(), d.log.gone.Load())
	}
}

func TestTheSweepFindsTheSegmentsWithPiecesAndCopies(t *testing.T) {
	d := newDisk(t)
	moved, replaced := d.put(1, 1, 100), d.put(2, 1, 100)
	d.reopen()
	d.put(replaced.Piece, 2, 100)
	d.copyRecords(moved)
	r := d.beginOpen(t.Context(), true)
	if err := r.collect(); err != nil || !slices.Equal(r.holdings[:3], []holdings{{}, {pieces: true}, {pieces: true, copies: true}}) {
		t.Errorf("%+v, %v", r.holdings, err)
	}
}

func TestAnIndexThatHasLostItsEndIsRebuilt(t *testing.T) {
	d, rebuilt := newDisk(t), false
	d.put(1, 1, 100)
	if err := d.log.index.db.Set([]byte{'o'}, make([]byte, 8), nil); err != nil {
		t.Fatal(err)
	}
	d.opt.Progress = func(int, int) { rebuilt = true }
	d.reopen()
	if !rebuilt {
		t.Error("the index is trusted")
	}
}

func TestADamagedFooterIsWrittenAgain(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 100)
	d.log.Close()
	d.dev.Rot(segmentAt(1)-1024, 512, true)
	log := listen(&d.opt)
	d.loseIndex()
	d.dev.CutKeeping(0)
	d.loseIndex()
	if len(log.of("damaged footer, scanning")) != 1 || d.log.Usage().Records != 1 {
		t.Errorf("logged: %v", log.all)
	}
}

func TestACleanStartFlushesBeforeAndAfterItsAnchor(t *testing.T) {
	d := newDisk(t)
	d.log.Close()
	before := d.dev.Counts().Flushes
	d.reopen()
	if d.dev.Counts().Flushes-before != 2 {
		t.Errorf("%d flushes", d.dev.Counts().Flushes-before)
	}
}

// The last record is a delete of which the index keeps no row.
func TestTheSequenceSurvivesEveryRestart(t *testing.T) {
	for name, restart := range map[string]func(*disk){
		"clean":                     (*disk).reopen,
		"without the index":         (*disk).loseIndex,
		"killed":                    func(d *disk) { d.kill(); d.reopen() },
		"killed, without the index": func(d *disk) { d.kill(); d.loseIndex() },
	} {
		d := newDisk(t)
		r := d.put(1, 1, 100)
		d.drop(r)
		tombstone, sequence := d.rowOf(r), d.log.Sequence()
		if _, err := d.log.compact.needed(tombstone); err != nil || sequence != tombstone.Sequence {
			t.Fatalf("the log is at %d, its last record at %d: %v", sequence, tombstone.Sequence, err)
		}
		restart(d)
		if d.log.Sequence() != sequence || d.log.table[0].top.Load() != sequence {
			t.Errorf("%s: the log is at %d, want %d", name, d.log.Sequence(), sequence)
		}
	}
}

func TestNumbersThatMayBeUnreadableAreNotUsedAgain(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 5000)
	hidden := d.put(2, 1, 100)
	sequence := d.log.Sequence()
	d.failReadsAt(segmentAt(0), d.place(hidden))
	d.kill()
	log := listen(&d.opt)
	d.reopen()
	if lost := d.log.Lost(); len(lost) == 0 || lost[len(lost)-1].Key != hidden.Key || d.log.Sequence() != sequence+asideOffset {
		t.Errorf("lost: %v; the log is at %d, want %d", lost, d.log.Sequence(), sequence+asideOffset)
	}
	if x := d.rowOf(d.put(3, 1, 100)); x.Sequence <= sequenceGap || x.generation <= generationGap {
		t.Errorf("a new record: %+v", x)
	}
	both := log.of("open")[0]["unreadable"].(int64)
	d.dev.Clear()
	d.failReadsAt(d.place(hidden))
	d.reopen()
	if both < 2 || log.of("open")[1]["unreadable"] != both-1 {
		t.Errorf("with an unreadable header and without: %v", log.of("open"))
	}
}

func TestALogInAFileKnowsItsSpaceAndRepeatsItsDiscardsAtOnce(t *testing.T) {
	d := newDisk(t)
	d.drop(d.put(1, 1, 100))
	d.reopen()
	if d.log.Compact(t.Context()) != nil || !d.log.table[0].is(segFree) {
		t.Fatalf("the segment is not freed: %+v", d.log.Stats())
	}
	discarded := false
	d.dev.Trace(func(_ simdev.Op, off int64, _ []byte) { discarded = discarded || off == segmentAt(0)+1024 })
	d.opt.Space = &tightFile{}
	d.reopen()
	if !discarded || d.log.Usage().SegmentsWritable == 0 {
		t.Errorf("discarded %t: %+v", discarded, d.log.Usage())
	}
}

func TestTheNumberOfATornRecordIsNotUsedAgain(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 100)
	torn := d.put(2, 1, 5000)
	sequence := d.log.Sequence()
	d.dev.Rot(d.place(torn)+1000, 1, false)
	d.kill()
	d.loseIndex()
	if x := d.rowOf(d.put(3, 1, 100)); x.Sequence != sequence+1 {
		t.Errorf("the record after %d has number %d", sequence, x.Sequence)
	}
}

// No header shows that the segment has changed since it was set aside.
func TestASegmentWithoutHeadersIsSearchedAgainOnceItIsReadable(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 100)
	d.kill()
	d.dev.Rot(segmentAt(0), 1024, true)
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: segmentAt(0) + 1024, To: segmentAt(0) + 2048})
	d.loseIndex()
	d.wantKind(ashlar.NotFound, r)
	d.dev.Clear()
	d.reopen()
	d.want(r)
}

func TestARebuildStartsAfreshAfterAnIndexWasFoundWrong(t *testing.T) {
	d := newDisk(t)
	d.failReadsAt(d.place(d.put(1, 1, 100)) + 5000)
	d.setRow(&row{Entry: format.Entry{Type: format.Piece}, segment: crashSegments})
	d.kill()
	r := d.beginOpen(t.Context(), true)
	if err := r.collect(); !errors.Is(err, errInconsistent) {
		t.Fatal(err)
	}
	if err := r.rebuild(true); err != nil || !slices.Equal(r.aside, []int{0}) || len(d.log.Lost()) > 0 {
		t.Errorf("set aside: %v; lost: %v; %v", r.aside, d.log.Lost(), err)
	}
}

func TestAnOpenSegmentOfAnotherVersionIsNotReplayed(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 100)
	d.kill()
	crafted{t, d.dev, format.SegmentBytesMin}.ofAnotherVersion(0, 512)
	if _, err := Open(t.Context(), d.dev, d.opt); !errors.Is(err, format.ErrVersion) {
		t.Error(err)
	}
}
