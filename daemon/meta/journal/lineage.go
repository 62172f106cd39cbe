package journal

// A shard whose replicas were restored from old copies can continue without anybody noticing, if
// everything that knows better is offline. It then has two histories. The lineage lets the one that
// serves recognize the other whenever that appears, on a disk or in a replica.

import (
	"encoding/binary"
	"slices"
	"time"

	"ashlar/daemon/meta"
)

const (
	// SuccessorOffset is added to the number of a session to name the stripe which shows that it has
	// had a successor. That stripe holds no record, and has the same bytes in every history.
	SuccessorOffset = 32
	// lineageMax handovers are kept.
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
	// Accepted: an operator has abandoned whatever else followed From.
	Accepted bool
	// Imported: a recovery has written the shard into a new log since, or From is in the log of another
	// history. So the shard's row versions do not compare with From.
	Imported bool
}

// ImportedSession is the number in the session row of a shard that a recovery has imported after From.
// It is not that of From, because the marks of the new log would then pass for another history.
func (h Handover) ImportedSession() uint64 { return h.From.Session + SuccessorOffset }

// Skips reports whether a mark belongs to a history that continued from the same point.
func (h Handover) Skips(m Mark) bool {
	if m.Session == h.From.Session {
		return m.Index > h.From.Index && m.Term <= h.From.Term // later terms begin with an empty entry
	}
	return h.From.Session < m.Session && m.Session < h.To && m.Session != h.From.Session+SuccessorOffset
}

// Lineage is the latest handovers of a shard's own history, oldest first.
type Lineage []Handover

// Completed returns the lineage of rows with this newest session. If version 4 has led since an import, the
// last handover lacks its To. That release takes its first number from the clock and then counts, so a number
// just below the newest separates its sessions from the forgotten ones. It is rounded, so that replicas agree.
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

// Outnumbered returns the index of the first open handover at which another lineage began a session with a
// higher number, or -1. The shard's clock has then gone back, so Fork misses that history or names a later point.
// From is the earlier of the two points at which they left their common session.
func (l Lineage) Outnumbered(other Lineage) (at int, from Mark) {
	for _, theirs := range other {
		if slices.ContainsFunc(l, func(h Handover) bool { return h.To == theirs.To }) {
			continue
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
		b = binary.LittleEndian.AppendUint64(h.From.Append(b), uint64(h.Time.UnixMilli()))
		b = append(binary.LittleEndian.AppendUint64(b, h.To), flags)
	}
	return meta.Put{Key: LineageKey(), Value: b}
}

// DecodeLineage reads the value of that row. One of another version is empty.
func DecodeLineage(b []byte) (l Lineage) {
	if len(b) == 0 || b[0] != lineageVersion {
		return nil
	}
	for b = b[1:]; len(b) >= handoverBytes; b = b[handoverBytes:] {
		flags := b[handoverBytes-1]
		l = append(l, Handover{
			From: DecodeMark(b), Time: time.UnixMilli(int64(binary.LittleEndian.Uint64(b[markBytes:]))).UTC(),
			To: binary.LittleEndian.Uint64(b[markBytes+8:]), Accepted: flags&flagAccepted != 0, Imported: flags&flagImported != 0,
		})
	}
	return l
}
