package rowconv

import (
	"time"

	"ashlar/s3gw/store/row"
)

// LockMode is the mode of a retention, in S3's words; empty means none.
type LockMode string

// The modes of a retention.
const (
	// Governance: whoever has the right to bypass it may delete the version.
	Governance LockMode = "GOVERNANCE"
	// Compliance: nobody may, and nobody may shorten it.
	Compliance LockMode = "COMPLIANCE"
)

// The states of a legal hold; empty means that it was never set.
const (
	HoldOn  = "ON"
	HoldOff = "OFF"
)

// Lock is what keeps a version from being deleted: a retention until a moment,
// a legal hold, or both. The moment is evaluated by the clock of the gateway that
// commits the deletion.
type Lock struct {
	Mode  LockMode
	Until time.Time
	Hold  string
}

func (l Lock) empty() bool { return l.Mode == "" && l.Hold == "" }

var (
	RowModes = map[LockMode]row.Lock_Mode{Governance: row.Lock_GOVERNANCE, Compliance: row.Lock_COMPLIANCE}
	Modes    = map[row.Lock_Mode]LockMode{row.Lock_GOVERNANCE: Governance, row.Lock_COMPLIANCE: Compliance}
	rowHolds = map[string]row.Lock_Hold{HoldOn: row.Lock_ON, HoldOff: row.Lock_OFF}
	holds    = map[row.Lock_Hold]string{row.Lock_ON: HoldOn, row.Lock_OFF: HoldOff}
)

func RowLock(l Lock) *row.Lock {
	if l.empty() {
		return nil
	}
	m := &row.Lock{Mode: RowModes[l.Mode], Hold: rowHolds[l.Hold]}
	if m.Mode != row.Lock_NONE {
		SetRetainUntil(m, l.Until)
	}
	return m
}

// LockOf reads the lock of a version or upload that was written at writtenNS.
func LockOf(m *row.Lock, writtenNS int64) (l Lock) {
	l.Mode, l.Hold = Modes[m.GetMode()], holds[m.GetHold()]
	if l.Mode != "" {
		l.Until = RetainUntil(m, writtenNS)
	}
	return l
}

// Governed reports whether the lock has a governance retention that is in force at a moment.
func (l Lock) Governed(at time.Time) bool { return l.Mode == Governance && l.Until.After(at) }

// JoinLocks returns a lock that protects whenever one of two does.
func JoinLocks(own, other Lock, now time.Time) Lock {
	joined := own
	if other.Hold == HoldOn {
		joined.Hold = HoldOn
	}
	if other.Until.After(own.Until) {
		joined.Until, joined.Mode = other.Until, other.Mode
	}
	// A version has one retention, and a compliance period must not be lifted while it lasts.
	for _, l := range []Lock{own, other} {
		if l.Mode == Compliance && l.Until.After(now) {
			joined.Mode = Compliance
		}
	}
	return joined
}
