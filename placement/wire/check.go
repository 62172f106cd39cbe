package wire

import (
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// FromCheck encodes a host's report of the data check; nil stays nil.
func FromCheck(c *health.Check) *Check {
	if c == nil {
		return nil
	}
	var stored []*Stored
	for _, x := range c.Stored {
		stored = append(stored, &Stored{Table: uint32(x.Table), Code: x.Code.String(), Stripes: x.Stripes, Bytes: x.Bytes, Others: x.Others})
	}
	return &Check{
		Leads: c.Leads, Epoch: uint64(c.Epoch), Filled: fromFilled(c.Filled), GroupBits: uint32(c.GroupBits),
		Unreadable: c.Unreadable, Objects: c.Objects, Error: c.Error,
		Stored: stored, BeganUnixNanos: nanos(c.Began), TookNanos: int64(c.Took),
		FailedUnixNanos: nanos(c.Failed), Running: c.Running, Steps: c.Steps, ConsistencyError: c.ConsistencyError,
		JournalError: c.JournalError,
	}
}

// ToCheck is the inverse of FromCheck.
func ToCheck(w *Check) *health.Check {
	if w == nil {
		return nil
	}
	var stored []health.Stored
	for _, x := range w.GetStored() {
		if code, err := ashlar.ParseCode(x.GetCode()); err == nil { // no stripe has another
			stored = append(stored, health.Stored{Table: uint8(x.GetTable()), Code: code, Stripes: x.GetStripes(), Bytes: x.GetBytes(), Others: x.GetOthers()})
		}
	}
	return &health.Check{
		Leads: w.GetLeads(), Epoch: ashlar.Epoch(w.GetEpoch()), Filled: toFilled(w.GetFilled()), GroupBits: uint8(w.GetGroupBits()),
		Unreadable: w.GetUnreadable(), Objects: w.GetObjects(), Error: w.GetError(),
		Stored: stored, Began: Time(w.GetBeganUnixNanos()), Took: time.Duration(w.GetTookNanos()),
		Failed: Time(w.GetFailedUnixNanos()), Running: w.GetRunning(), Steps: w.GetSteps(), ConsistencyError: w.GetConsistencyError(),
		JournalError: w.GetJournalError(),
	}
}

// FromCheckRequest encodes a request for a data check; nil stays nil.
func FromCheckRequest(r *health.CheckRequest) *CheckRequest {
	if r == nil {
		return nil
	}
	return &CheckRequest{Epoch: uint64(r.Epoch), Filled: fromFilled(r.Filled)}
}

// ToCheckRequest is the inverse of FromCheckRequest.
func ToCheckRequest(w *CheckRequest) *health.CheckRequest {
	if w == nil {
		return nil
	}
	return &health.CheckRequest{Epoch: ashlar.Epoch(w.GetEpoch()), Filled: toFilled(w.GetFilled())}
}
