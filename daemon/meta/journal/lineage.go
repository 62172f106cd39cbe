package journal

// The lineage, by which a shard recognizes another history of itself. See the package comment.

import (
	"encoding/binary"
	"slices"
	"time"

	"ashlar/daemon/meta"
)

const (
	// SuccessorOffset is added to the number of a session to name the stripe which shows that it has
	// has had a successor. That stripe holds no record, and has the same bytes in every history. Old
	// rows cannot know the successor's own number, but can ask the disks for this stripe.
	SuccessorOffset = 32
	// lineageMax is the number of handovers that a lineage keeps.
	lineageMax = 256
	// consecutiveMax bounds how many sessions version 4 has numbered consecutively.
	consecutiveMax = 1 << 20

	lineageVersion = 1
	markBytes      = 3 * 8
	handoverBytes  = markBytes + 2*8 + 1

	flagAccepted = 1
	flagImported = 2
)

// LineageKey returns the key of the row that holds the Lineage.
func LineageKey() []byte { return []byte{RowKind, 'l'} }

// ForkRow returns the row which says that another history of the shard was found. While it exists,
// the shard does not serve.
func ForkRow() meta.Put { return meta.Put{Key: []byte{RowKind, 'f'}, Value: []byte{lineageVersion}} }

// Mark is how far a copy of a shard is: its newest session, and a committed log entry. The journal
// does not record terms, so its marks have none.
type Mark struct{ Session, Term, Index uint64 }

// Append encodes the mark.
func (m Mark) Append(b []byte) []byte {
	for _, n := range []uint64{m.Session, m.Term, m.Index} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// DecodeMark is the inverse of Append. It returns the zero value if b is too short.
func DecodeMark(b []byte) Mark {
	if len(b) < markBytes {
		return Mark{}
	}
	return Mark{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]), binary.LittleEndian.Uint64(b[16:])}
}

// Handover is the beginning of a session that continues another.
type Handover struct {
	// From is where the session before ended, and Time is that of its last transaction, if known.
	From Mark
	Time time.Time
	// To is the new session. It is zero from a recovery's import until the first session after that.
	To uint64
	// Accepted says that an operator has abandoned any other history that diverges here.
	Accepted bool
	// Imported says that a recovery has written the shard into a new log since, or that From is in the log
	// of another history. The shard's row versions then cannot be compared with From.Index.
	Imported bool
}

// ImportedSession is the number in the session row of a shard that a recovery has imported after From.
// It is not that of From, because the marks of the new log would then pass for another history.
func (h Handover) ImportedSession() uint64 { return h.From.Session + SuccessorOffset }

// Skips reports whether a mark belongs to another history that diverged at this handover: it is further in
// the session that ended here, or has a session between that one and the next.
func (h Handover) Skips(m Mark) bool {
	if m.Session == h.From.Session {
		// A mark of a later term is no sign of that: each election adds an empty entry before the next session begins.
		return m.Index > h.From.Index && m.Term <= h.From.Term
	}
	return h.From.Session < m.Session && m.Session < h.To && m.Session != h.From.Session+SuccessorOffset
}

// Lineage is the latest handovers of a shard's own history, oldest first.
type Lineage []Handover

// Completed returns the lineage with the To of its last handover filled in. Session is the shard's newest.
//
// A recovery leaves To zero for the next leader to set, which a leader of version 4 does not do. That
// release takes its first session number from the clock and then counts up. So a number somewhat below the
// newest separates its sessions from the forgotten ones. It is rounded, so that replicas agree on it.
func (l Lineage) Completed(session uint64) Lineage {
	n := len(l) - 1
	if n < 0 || l[n].To != 0 || session <= l[n].ImportedSession() {
		return l
	}
	below := (max(session/consecutiveMax, 1) - 1) * consecutiveMax
	l = slices.Clone(l)
	l[n].To = max(below, l[n].ImportedSession()+1)
	return l
}

// Fork returns the handover at which the history of a mark left this one, if it did.
func (l Lineage) Fork(m Mark) (Handover, bool) {
	if i := slices.IndexFunc(l, func(h Handover) bool { return h.Skips(m) }); i >= 0 {
		return l[i], true
	}
	return Handover{}, false
}

// Outnumbered recognizes another history whose sessions have higher numbers than this one's, because the
// shard's clock went back with its rows. Fork would miss that history, or name a later point.
//
// It returns the index of the first open handover from whose session the other lineage continued with a
// higher number, or -1. From is the earlier of the two points at which they left that common session.
func (l Lineage) Outnumbered(other Lineage) (at int, from Mark) {
	for _, theirs := range other {
		if slices.ContainsFunc(l, func(h Handover) bool { return h.To == theirs.To }) {
			continue // both histories have this session
		}
		for i, h := range l {
			if h.Accepted || h.To == 0 || h.From.Session != theirs.From.Session || h.To > theirs.To {
				continue
			}
			if theirs.From.Index < h.From.Index {
				return i, theirs.From
			}
			return i, h.From
		}
	}
	return -1, Mark{}
}

// Open returns the handovers at which no operator has abandoned anything.
func (l Lineage) Open() Lineage {
	return slices.DeleteFunc(slices.Clone(l), func(h Handover) bool { return h.Accepted })
}

// Row encodes the lineage: a version, and for each handover From, Time in milliseconds, To and the flags.
func (l Lineage) Row() meta.Put {
	b := []byte{lineageVersion}
	for _, h := range l[max(len(l)-lineageMax, 0):] {
		var flags byte
		if h.Accepted {
			flags |= flagAccepted
		}
		if h.Imported {
			flags |= flagImported
		}
		b = h.From.Append(b)
		b = binary.LittleEndian.AppendUint64(b, uint64(h.Time.UnixMilli()))
		b = binary.LittleEndian.AppendUint64(b, h.To)
		b = append(b, flags)
	}
	return meta.Put{Key: LineageKey(), Value: b}
}

// DecodeLineage is the inverse of Lineage.Row. A value of another version gives an empty lineage.
func DecodeLineage(b []byte) (l Lineage) {
	if len(b) == 0 || b[0] != lineageVersion {
		return nil
	}
	for b = b[1:]; len(b) >= handoverBytes; b = b[handoverBytes:] {
		flags := b[handoverBytes-1]
		l = append(l, Handover{
			From:     DecodeMark(b),
			Time:     time.UnixMilli(int64(binary.LittleEndian.Uint64(b[markBytes:]))).UTC(),
			To:       binary.LittleEndian.Uint64(b[markBytes+8:]),
			Accepted: flags&flagAccepted != 0,
			Imported: flags&flagImported != 0,
		})
	}
	return l
}
