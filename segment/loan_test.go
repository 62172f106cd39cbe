package segment

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/simdev"
)

const loanPieceBytes = 2000

// appendUntilFull appends new pieces of objects until many in a row were rejected, because the writers fill up
// one after the other. It returns the keys of the others.
func (m *tight) appendUntilFull(class ashlar.IOClass, written time.Time) (stored []Key) {
	m.Helper()
	for rejected := 0; rejected < 16*m.opt.Writers; {
		m.next++
		rec := &Record{Key: m.record(2*m.next+ofObjects, 0).Key, Written: written, Data: make([]byte, loanPieceBytes)}
		switch err := m.log.Append(ashlar.WithIOClass(m.Context(), class), rec); {
		case err == nil:
			stored, rejected = append(stored, rec.Key), 0
		case ashlar.Is(err, ashlar.Full):
			rejected++
		default:
			m.Fatal(err)
		}
	}
	return stored
}

// wantLoan fills the log, and checks that only urgent repairs of new pieces get further, and not far.
func (m *tight) wantLoan() (stored []Key) {
	m.Helper()
	stored = m.appendUntilFull(ashlar.IOClient, time.Now())
	others := len(m.appendUntilFull(ashlar.IORepair, time.Now())) + len(m.appendUntilFull(ashlar.IOUrgentRepair, m.log.loan.opened.Add(-time.Second)))
	lent := m.appendUntilFull(ashlar.IOUrgentRepair, time.Now())
	if bytes := int64(len(lent)) * loanPieceBytes; others > 0 || bytes < m.log.segBytes/8 || bytes > m.log.segBytes/4 {
		m.Errorf("a full log with segments of %d bytes lends %d, and takes %d other pieces", m.log.segBytes, bytes, others)
	}
	if m.add(ofJournal, 1) == 0 {
		m.Error("the journal has no space left")
	}
	return append(stored, lent...)
}

func TestAFullLogLendsSpaceToUrgentRepairs(t *testing.T) {
	for _, writers := range []int{1, 3} {
		m := newTight(t, 1, writers, 2, 512)
		stored := m.wantLoan()
		for _, key := range stored {
			if err := m.log.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.log.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		m.wantLoan() // the first has been paid back
	}
}

func TestALoanCountsThePaddingOfSmallPieces(t *testing.T) {
	const block = 4096
	m := newTight(t, 1, 1, 2, block)
	m.appendUntilFull(ashlar.IOClient, time.Now())
	if lent := int64(len(m.appendUntilFull(ashlar.IOUrgentRepair, time.Now()))) * block; lent == 0 || lent > m.log.segBytes/loanShare {
		t.Errorf("a full log with segments of %d bytes lends %d", m.log.segBytes, lent)
	}
}

// Each start lends anew here, which takes acknowledged writes to a disk that is known to be full.
func TestLoansLeaveSpaceForDeletes(t *testing.T) {
	m := newTight(t, 1, 2, 2, 512)
	stored := m.wantLoan()
	for range 30 {
		m.restart()
		stored = append(stored, m.appendUntilFull(ashlar.IOUrgentRepair, time.Now())...)
	}
	for _, key := range stored {
		if !m.log.Has(key) {
			t.Fatalf("%v is lost", key)
		}
		if err := m.log.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAFileLendsHalfOfTheJournalsSpaceAtMost(t *testing.T) {
	dev := &crowdedFile{Device: simdev.New(128*ashlar.MiB, 512, 1)}
	l, err := Open(t.Context(), dev, Options{
		Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: 16 * ashlar.MiB, Writers: 1, Space: dev, hooks: hooks{fs: vfs.NewMem()},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dev.reserve.Store(2 * ashlar.MiB)
	l.measureSpace(true)
	m, before := &tight{T: t, log: l, opt: l.opt, longest: 12_000}, l.space.journal.Load()
	if stored := m.appendUntilFull(ashlar.IOClient, time.Now()); len(stored) > 0 {
		t.Errorf("clients have stored %d pieces", len(stored))
	}
	if lent := int64(len(m.appendUntilFull(ashlar.IOUrgentRepair, time.Now()))) * loanPieceBytes; lent < before/4 || lent > before/2 {
		t.Errorf("the log lends %d of the journal's %d bytes", lent, before)
	}
}
