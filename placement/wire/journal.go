package wire

import (
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// journalErrorMax bounds the text in a heartbeat.
const journalErrorMax = 300

// FromJournal is the inverse of ToJournal, but for the end of a long error.
func FromJournal(j health.Journal) *JournalReport {
	line, _, _ := strings.Cut(j.Error, "\n")
	return &JournalReport{State: uint32(j.State), LagNanos: int64(j.Lag), MapEpoch: uint64(j.MapEpoch), PartitionsMoved: j.PartitionsMoved,
		Overridden: uint64(j.Overridden), Error: strings.ToValidUTF8(line[:min(len(line), journalErrorMax)], "")}
}

// ToJournal reads a report, which may be missing.
func ToJournal(w *JournalReport) health.Journal {
	return health.Journal{State: health.JournalState(min(w.GetState(), 255)), Lag: time.Duration(w.GetLagNanos()), Error: w.GetError(),
		MapEpoch: ashlar.Epoch(w.GetMapEpoch()), PartitionsMoved: w.GetPartitionsMoved(), Overridden: ashlar.Epoch(w.GetOverridden())}
}
