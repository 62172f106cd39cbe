// Package peer makes single calls to the disks of a host, each within a time limit.
//
// Repair, the mover, the journal and the two checks use it in the background. It neither retries nor
// chooses a disk: daemon/locate knows where a piece may be. Reads and writes of clients do not pass
// through here.
package peer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
	"ashlar/segment/format"
)

// Dial returns the disks of a host. It does not block.
type Dial func(ashlar.HostID) (wire.Pieces, error)

// Call calls a method of interface I, which is wire.Pieces or one that not every host has. Kind
// Invalid says that this one lacks it.
func Call[I, Req, Reply any](ctx context.Context, dial Dial, id ashlar.HostID, limit time.Duration,
	method func(I, context.Context, Req) (Reply, error), req Req) (none Reply, _ error) {
	host, err := dial(id)
	if err != nil {
		return none, err
	}
	able, ok := host.(I)
	if !ok {
		return none, ashlar.E("daemon: call", "host="+id.String(), ashlar.Invalid, errors.New("it cannot be asked"))
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return method(able, ctx, req)
}

// WithEffort is diskstate.WithEffort once all hosts know of efforts.
func WithEffort(ctx context.Context, m *topology.Map, effort diskstate.Effort) context.Context {
	if !m.Supports(topology.Level7) {
		return ctx
	}
	return diskstate.WithEffort(ctx, effort)
}

// SalvageEffort returns the effort for a read of ec.Coder.Salvage. That repeats a long read cell by cell if it must,
// so only a read within one cell is the last resort.
func SalvageEffort(off, bytes int) diskstate.Effort {
	if off/format.CellBytes == (off+bytes-1)/format.CellBytes {
		return diskstate.FullEffort
	}
	return diskstate.SkipSuspected
}

// Has asks a disk which of some pieces it has.
func Has(ctx context.Context, dial Dial, at topology.Seat, limit time.Duration, ids ...wire.PieceID) ([]bool, error) {
	return Call(ctx, dial, at.Host, limit, func(host wire.Pieces, ctx context.Context, ids []wire.PieceID) ([]bool, error) {
		return host.HasPieces(ctx, at.Disk, ids)
	}, ids)
}

// Get fills dst with verified bytes of a piece.
func Get(ctx context.Context, dial Dial, host ashlar.HostID, limit time.Duration, r wire.PieceRange, dst []byte) error {
	_, err := Call(ctx, dial, host, limit, func(host wire.Pieces, ctx context.Context, r wire.PieceRange) (struct{}, error) {
		return struct{}{}, host.GetPiece(ctx, r, dst)
	}, r)
	return err
}

// askMax is how many pieces a disk is asked for in one call.
const askMax = 4096

// Query asks one disk whether it has one piece. For is the caller's.
type Query[T any] struct {
	wire.PieceID
	At  topology.Seat
	For T
}

// Ask sends queries in few calls, to atOnce disks at a time, and passes the responses to reply one after
// the other. It returns the disks that failed to respond to some; they get no further calls.
func Ask[T any](ctx context.Context, dial Dial, atOnce int, limit time.Duration,
	queries []Query[T], reply func(q Query[T], has bool)) (silent []ashlar.DiskID) {
	byDisk := map[topology.Seat][]*Query[T]{}
	for i := range queries {
		q := &queries[i]
		byDisk[q.At] = append(byDisk[q.At], q)
	}
	var mu sync.Mutex
	call := func(at topology.Seat, some []*Query[T]) (responded bool) {
		ids := make([]wire.PieceID, len(some))
		for i, q := range some {
			ids[i] = q.PieceID
		}
		has, err := Has(ctx, dial, at, limit, ids...)
		mu.Lock()
		defer mu.Unlock()
		if err != nil || len(has) != len(ids) {
			silent = append(silent, at.Disk)
			return false
		}
		for i, q := range some {
			reply(*q, has[i])
		}
		return true
	}
	parallel.Each(atOnce, maps.All(byDisk), func(at topology.Seat, all []*Query[T]) {
		for some := range slices.Chunk(all, askMax) {
			if !call(at, some) {
				return
			}
		}
	})
	return silent
}
