package storetest

import (
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/limits/quotas"
)

// Held is what a quota counts.
func (r *Rig) Held(t Tester) quotas.Amount {
	t.Helper()
	u, err := r.BucketUsage(r.Ctx, "b")
	if err != nil {
		t.Fatalf("usage: %v", err)
	}
	return quotas.Amount{Bytes: u.Bytes + u.OtherBytes + u.PartBytes, Objects: u.Objects + u.Others}
}

// Limits is the sum of the slots' limits; pinned ones count as what the slot holds.
func (r *Rig) Limits(t Tester) (sum quotas.Amount) {
	t.Helper()
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	if err != nil {
		t.Fatalf("lookup: %v", err)
	}
	for _, sl := range b.Partitions() {
		h, _, ok, err := r.Internals().Quotas.ReadHolding(r.Ctx, sl)
		if err != nil || !ok {
			t.Fatalf("slot %v has limits: %t, %v", sl, ok, err)
		}
		if h.Amount == quotas.Pinned {
			h.Amount = h.Held
		}
		sum = sum.Plus(h.Amount)
	}
	return sum
}

// CountPins counts how often a write distributes the quota of a bucket with two partitions.
func (s *Scene) CountPins(run Step) (distributions int, err error) {
	pins := 0
	s.Calls.Before = func(c Call) error {
		if c.Txn != nil && len(c.Txn.Puts) == 1 {
			if l, err := quotas.DecodeLimits(&meta.Row{Value: c.Txn.Puts[0].Value}); err == nil && l.Amount == quotas.Pinned {
				pins++
			}
		}
		return nil
	}
	err = run(s)
	s.Calls.Before = nil
	return pins / 2, err
}
