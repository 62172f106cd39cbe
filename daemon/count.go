package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

var (
	_ wire.Counter = (*Host)(nil)
	_ wire.Checker = (*Host)(nil)
)

// ListPieces implements wire.Counter.
func (h *Host) ListPieces(ctx context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	return h.roll.ListPieces(ctx, req)
}

// CountStripes implements wire.Counter.
func (h *Host) CountStripes(ctx context.Context, req wire.CountRequest) (wire.Count, error) {
	return h.census.CountStripes(ctx, req)
}

// CheckStripes implements wire.Checker.
func (h *Host) CheckStripes(ctx context.Context, request []byte) ([]byte, error) {
	return h.census.CheckStripes(ctx, request)
}

// checks returns what the heartbeat says of the data check, the consistency check and the journal's comparison.
func (h *Host) checks() *health.Check {
	report := h.census.Report(h.place.CheckWanted())
	if report != nil {
		report.ConsistencyError = h.consistencyFailure()
		report.JournalError = h.comparingFailure()
	}
	return report
}

// consistencyFailure says why this host's search for missing pieces has stalled, or returns "".
func (h *Host) consistencyFailure() string {
	if q := h.repairs.Load(); q != nil && q.Stalled() {
		return health.CheckQueueStalled
	}
	return h.roll.Failure()
}

// tempSpace keeps temporary files from filling the state directory, which would stop writes.
func (h *Host) tempSpace() error {
	if u := h.state.Usage(); u.Free < 2*u.Reserve {
		return fmt.Errorf("%s of %s has %s free: enlarge its volume", h.cfg.Dir, h.cfg.Name, health.Size(u.Free))
	}
	return nil
}

// readOwner reads the owner from the record of a piece.
func (h *Host) readOwner(ctx context.Context, at topology.Seat, id wire.PieceID) (ashlar.Owner, error) {
	host, err := h.registry.Pieces(at.Host)
	if err != nil {
		return ashlar.Owner{}, err
	}
	told, err := host.DescribePiece(ashlar.WithIOClass(ctx, ashlar.IORepair), wire.PieceRange{PieceID: id, Disk: at.Disk, Epoch: h.place.Map().Epoch})
	return told.Owner, err
}

// keepsPiece reports whether mayFree keeps the garbage of a piece's key.
func (h *Host) keepsPiece(ctx context.Context, at topology.Seat, id wire.PieceID) (bool, error) {
	owner, err := h.readOwner(ctx, at, id)
	if err == nil {
		err = h.mayFreeBy(ctx, h.checker, owner.Bucket, owner.Key)
	}
	if errors.Is(err, errKept) {
		return true, nil
	}
	return false, err
}

// newCensus returns this host's part of the data check, which counts the pieces of stripes.
func (h *Host) newCensus() *census.Census {
	cfg := census.Config{
		Maps: h.place.Map, Dial: h.registry.Pieces, Missing: h.forgotten, Store: h.rows, Status: h.place.Status,
		Leads: func() bool {
			shards := h.metadata.Load()
			return shards != nil && slices.Contains(shards.Led(), 0)
		},
		Settle: cmp.Or(time.Duration(h.cfg.MissingAfter), rollcall.DefaultSettle),
		Period: time.Duration(h.cfg.MissingPeriod), Log: h.log,
	}
	if refers := h.refers(); refers != nil {
		cfg.Whose = func(ctx context.Context, at topology.Seat, id wire.PieceID) (string, bool, error) {
			owner, err := h.readOwner(ctx, at, id)
			if err != nil {
				return "", false, err
			}
			if owner == (ashlar.Owner{}) {
				return "", false, errors.New("the piece was salvaged without its owner")
			}
			return refers(ctx, id.Stripe, owner)
		}
		cfg.Kept = h.keepsPiece
	}
	if rows := h.checker; rows != nil {
		cfg.Rows, cfg.Refers = rows.Extents, lookupIn(rows)
		cfg.Partitions, cfg.PartitionRows = rows.ListPartitions, rows.ListedExtents
		cfg.Self = func() ashlar.HostID { return h.id }
		cfg.TempDir, cfg.TempSpace = h.cfg.Dir, h.tempSpace
		cfg.Orphans = h.lookForOrphans
	}
	return census.New(cfg)
}
