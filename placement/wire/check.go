package wire

import (
	"ashlar"
	"ashlar/placement/health"
)

// FromCheck encodes a host's report of the data check; nil stays nil.
func FromCheck(c *health.Check) *Check {
	if c == nil {
		return nil
	}
	return &Check{
		Leads: c.Leads, Epoch: uint64(c.Epoch), Filled: fromFilled(c.Filled), GroupBits: uint32(c.GroupBits),
		Unreadable: c.Unreadable, Objects: c.Objects, Error: c.Error,
	}
}

// ToCheck is the inverse of FromCheck.
func ToCheck(w *Check) *health.Check {
	if w == nil {
		return nil
	}
	return &health.Check{
		Leads: w.GetLeads(), Epoch: ashlar.Epoch(w.GetEpoch()), Filled: toFilled(w.GetFilled()), GroupBits: uint8(w.GetGroupBits()),
		Unreadable: w.GetUnreadable(), Objects: w.GetObjects(), Error: w.GetError(),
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
