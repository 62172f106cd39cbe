package recovery

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/tools/internal/journalread"
)

// newerMap returns the journal's newest map if a quorum that was rolled back lacks its layout or revocations.
func newerMap(ctx context.Context, set *journalread.Set, have *topology.Map) (*topology.Map, error) {
	maps, err := set.Maps(ctx)
	for _, m := range maps {
		if m.Err == nil && m.Map.Formed() {
			if journal.SameLayout(m.Map, have) && !lacksRevocation(have, m.Map) {
				break
			}
			return m.Map, nil
		}
	}
	return nil, err
}

func lacksRevocation(have, saved *topology.Map) bool {
	return slices.ContainsFunc(saved.Revoked, func(want topology.Revocation) bool {
		return !slices.ContainsFunc(have.Revoked, func(r topology.Revocation) bool {
			return r.Role == want.Role && r.Name == want.Name && !r.Until.Before(want.Until)
		})
	})
}

// catchUp gives the quorum that map, and waits until the map of this command has it.
func (r *Run) catchUp(ctx context.Context, m *topology.Map) error {
	epoch, err := r.Place.Adopt(ctx, m)
	if ashlar.Is(err, ashlar.Denied) {
		return Refusal(err.Error())
	}
	if r.caughtUp = true; err == nil {
		_, err = r.Place.Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch })
	}
	return err
}
