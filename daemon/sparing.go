package daemon

// The daemon's own checks skip suspected areas first. A skipped read proves nothing, so they repeat it with full
// effort before they conclude that something is lost.

import (
	"context"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// sparingFirst returns the contexts of the attempts at a read that may go to another host.
func sparingFirst(ctx context.Context, m *topology.Map) []context.Context {
	if !m.Supports(topology.Level7) {
		return []context.Context{ctx}
	}
	return []context.Context{diskstate.WithEffort(ctx, diskstate.SkipSuspected), ctx}
}

func describeSparingly(ctx context.Context, m *topology.Map, describe func(context.Context) (wire.Piece, error)) (told wire.Piece, err error) {
	for _, ctx := range sparingFirst(ctx, m) {
		if told, err = describe(ctx); !ashlar.Is(err, ashlar.Corrupt) {
			break
		}
	}
	return told, err
}

// sampleSparingly calls segment.Log.Sample, which counts a skipped record neither as intact nor as lost.
func sampleSparingly(ctx context.Context, sample func(context.Context, int) (int, int, error)) (intact, lost int, err error) {
	intact, lost, err = sample(diskstate.WithEffort(ctx, diskstate.SkipSuspected), sampleRecords)
	if err == nil && intact+lost < sampleRecords && (intact == 0 || lost > intact) {
		return sample(ctx, sampleRecords)
	}
	return intact, lost, err
}
