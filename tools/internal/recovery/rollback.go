package recovery

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
	"ashlar/tools/internal/journalread"
)

// newerMap returns the journal's newest map if its layout is not that of a quorum that was rolled back.
func newerMap(ctx context.Context, set *journalread.Set, have *topology.Map) (*topology.Map, error) {
	maps, err := set.Maps(ctx)
	for _, m := range maps {
		if m.Err == nil && m.Map.Formed() {
			if journal.SameLayout(m.Map, have) {
				break
			}
			return m.Map, nil
		}
	}
	return nil, err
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
