package recovery

import (
	"context"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/journalread"
)

// newestMap returns the journal's newest readable map, or nil.
func newestMap(ctx context.Context, set *journalread.Set) (*topology.Map, error) {
	maps, err := set.Maps(ctx)
	for _, m := range maps {
		if m.Err == nil && m.Map.Formed() {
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
