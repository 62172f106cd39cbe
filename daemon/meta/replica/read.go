package replica

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/daemon/internal/callmem"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

const (
	// scanBytesMax is the size at which a page ends although Limit is not reached.
	scanBytesMax = 4 * ashlar.MiB
	// scanCheckRows is how often a scan looks at its deadline.
	scanCheckRows = 256
	// scanBlockBytes bounds the memory that a caller retains with one row of a page.
	scanBlockBytes = 8 * ashlar.KiB
)

// readable waits until a read here sees everything that was acknowledged
// before it began.
func (h *Host) readable(ctx context.Context, opts meta.Options, op string, shard ashlar.ShardID) (*replica, error) {
	r, err := h.leader(ctx, opts, op, shard)
	if _, follows := errors.AsType[*wire.NotLeader](err); follows && opts.AnyReplica {
		return h.readableFollower(ctx, opts, op, shard)
	}
	if err != nil {
		return nil, err
	}
	return r, h.awaitRead(ctx, op, r)
}

func (h *Host) awaitRead(ctx context.Context, op string, r *replica) error {
	if r.leadsAlone.Load() { // nobody else can commit, and it responds only after it has applied
		return nil
	}
	ch := make(chan error, 1)
	if !h.events.put(callEventsMax, event{kind: eventRead, r: r, read: ch}) {
		return ashlar.E(op, r.String(), ashlar.Busy, nil)
	}
	return h.wait(ctx, op, r, ch)
}

// Get implements meta.Calls.
func (h calls) Get(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	const op = "meta: get"
	if err := meta.CheckKey(op, key); err != nil {
		return meta.Row{}, err
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	r, err := h.readable(ctx, opts, op, shard)
	if err != nil {
		return meta.Row{}, err
	}
	return h.shownRow(ctx, opts, op, r, key)
}

// chargedRow is row within the memory of the call.
func (h *Host) chargedRow(ctx context.Context, op string, r *replica, key []byte) (meta.Row, error) {
	for memory := callmem.Of(ctx); ; {
		row, err := h.row(op, r, key)
		weight := callmem.Weight(1, len(row.Key)+len(row.Value))
		if memory.TryCover(weight) {
			return row, err
		}
		if err := memory.Await(ctx, weight); err != nil {
			return meta.Row{}, err
		}
	}
}

// row reads what the replica has applied.
func (h *Host) row(op string, r *replica, key []byte) (meta.Row, error) {
	row, found, err := h.findRow(op, r, key)
	if err == nil && !found {
		err = ashlar.E(op, fmt.Sprintf("%v key=%q", r, key), ashlar.NotFound, nil)
	}
	return row, err
}

// findRow is row without the cost of an error for an absent one, which most guards are.
func (h *Host) findRow(op string, r *replica, key []byte) (row meta.Row, found bool, err error) {
	if err := h.pin(op); err != nil {
		return row, false, err
	}
	defer h.readers.RUnlock()
	m := r.machine
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.gone {
		return row, false, r.notLeader()
	}
	full := append(append(machinePrefix(r.id, m.state.generation), partRows), key...)
	raw, closer, err := h.db.Get(full)
	if errors.Is(err, pebble.ErrNotFound) {
		return row, false, nil
	}
	if err != nil {
		return row, false, ashlar.E(op, r.String(), ashlar.Internal, err)
	}
	defer closer.Close()
	row, err = decodeRow(r, key, raw)
	return row, true, err
}

// pin keeps the store open until readers.RUnlock.
func (h *Host) pin(op string) error {
	h.readers.RLock()
	if h.ctx.Err() != nil {
		h.readers.RUnlock()
		return ashlar.E(op, "", ashlar.Unavailable, errStopped)
	}
	return nil
}

func decodeRow(r *replica, key, raw []byte) (meta.Row, error) {
	if len(raw) < 8 {
		return meta.Row{}, errCorrupt("row", r.id)
	}
	return meta.Row{
		Key: bytes.Clone(key), Value: append([]byte{}, raw[8:]...), Version: binary.LittleEndian.Uint64(raw),
	}, nil
}

// Scan implements meta.Calls.
func (h calls) Scan(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	const op = "meta: scan"
	if err := req.Check(); err != nil {
		return meta.ScanPage{}, err
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	r, err := h.readable(ctx, opts, op, shard)
	if err != nil {
		return meta.ScanPage{}, err
	}
	return h.shownRows(ctx, opts, op, r, &req)
}

// rows scans what the replica has applied, within the memory of the call. It begins again if that runs out:
// a shorter page would surprise the callers that ask for a few rows.
func (h *Host) rows(ctx context.Context, op string, r *replica, req *meta.ScanRequest) (meta.ScanPage, error) {
	if len(req.End) > 0 && bytes.Compare(req.Start, req.End) >= 0 {
		return meta.ScanPage{}, nil
	}
	for memory := callmem.Of(ctx); ; {
		s := scan{req: req, memory: memory}
		switch err := h.fill(ctx, op, r, &s); {
		case err != nil:
			return meta.ScanPage{}, err
		case !s.uncovered:
			memory.Trim(s.weight)
			return s.page, nil
		}
		// Enough for any page, unless its last row is long.
		enough := max(s.weight, callmem.Weight(s.limit(), scanBytesMax+callmem.BriefBytes))
		if err := memory.Await(ctx, enough); err != nil {
			return meta.ScanPage{}, err
		}
	}
}

// fill runs a scan over one moment of the store.
func (h *Host) fill(ctx context.Context, op string, r *replica, s *scan) (err error) {
	if err := h.pin(op); err != nil {
		return err
	}
	defer h.readers.RUnlock()
	s.it, s.prefix, err = r.machine.newScan(h.db, s.req)
	if errors.Is(err, errGone) {
		return r.notLeader()
	}
	if err != nil {
		return ashlar.E(op, r.String(), ashlar.Internal, err)
	}
	defer s.it.Close()
	if err := s.run(ctx); err != nil {
		return ashlar.E(op, r.String(), ashlar.KindOf(err), err)
	}
	return nil
}

// newScan opens an iterator over the rows that the request bounds. It sees one
// moment of the store.
func (m *machine) newScan(db *pebble.DB, req *meta.ScanRequest) (*pebble.Iterator, []byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.gone {
		return nil, nil, errGone
	}
	prefix := append(machinePrefix(m.id, m.state.generation), partRows)
	upper := successor(prefix)
	if len(req.End) > 0 {
		upper = append(bytes.Clone(prefix), req.End...)
	}
	lower := append(bytes.Clone(prefix), req.Start...)
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	return it, prefix, err
}

// scan is one page in the making.
type scan struct {
	it     *pebble.Iterator
	req    *meta.ScanRequest
	prefix []byte
	page   meta.ScanPage
	shared []byte // scratch: the collapsed prefix of the current row
	seek   []byte // scratch
	block  []byte // the newest keys and values of the page

	memory    *callmem.Reservation // nil: the page is not charged
	weight    int64                // of the page, with the row that was read last
	uncovered bool                 // memory lacks that, so the page is incomplete
}

func (s *scan) limit() int { return cmp.Or(s.req.Limit, meta.ScanRowsMax) }

// keep copies bytes for the page. They share blocks of growing size, which saves two allocations for each row.
func (s *scan) keep(b []byte) []byte {
	if cap(s.block)-len(s.block) <= len(b) {
		s.block = make([]byte, 0, len(b)+min(2*cap(s.block), scanBlockBytes))
	}
	at := len(s.block)
	s.block = append(s.block, b...)
	return slices.Clip(s.block[at:])
}

func (s *scan) run(ctx context.Context) error {
	limit, bytesSum := s.limit(), 0
	for ok := s.it.First(); ok; ok = s.next() {
		key := s.it.Key()[len(s.prefix):]
		if len(s.page.Rows) == limit || bytesSum >= scanBytesMax {
			s.page.Next = bytes.Clone(key)
			break
		}
		raw, err := s.it.ValueAndErr()
		if err != nil {
			return err
		}
		if len(raw) < 8 {
			return ashlar.E("meta: decode", "row", ashlar.Corrupt, nil)
		}
		bytesSum += len(key)
		if !s.req.KeysOnly {
			bytesSum += len(raw) - 8
		}
		if s.weight = callmem.Weight(len(s.page.Rows)+1, bytesSum); !s.memory.TryCover(s.weight) {
			s.page, s.uncovered = meta.ScanPage{}, true
			return nil
		}
		row := meta.Row{Key: s.keep(key), Version: binary.LittleEndian.Uint64(raw)}
		if !s.req.KeysOnly {
			row.Value = s.keep(raw[8:])
		}
		s.page.Rows = append(s.page.Rows, row)
		if len(s.page.Rows)%scanCheckRows == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return s.it.Error()
}

// next moves to the next row, past all that share the collapsed prefix of the
// current one. Most runs are of one row, and a step costs a fraction of a seek.
func (s *scan) next() bool {
	key := s.it.Key()[len(s.prefix):]
	n := collapsedBytes(key, s.req.Collapse)
	if n == 0 {
		return s.it.Next()
	}
	s.shared = append(s.shared[:0], key[:n]...)
	if !s.it.Next() {
		return false
	}
	if !bytes.HasPrefix(s.it.Key()[len(s.prefix):], s.shared) {
		return true
	}
	past := successor(s.shared)
	if past == nil {
		return false
	}
	s.seek = append(append(s.seek[:0], s.prefix...), past...)
	return s.it.SeekGE(s.seek)
}

// collapsedBytes returns the length of the shortest prefix of key that a rule
// names, or zero.
func collapsedBytes(key []byte, rules []meta.Collapse) int {
	shortest := 0
	for _, rule := range rules {
		if rule.From > len(key) {
			continue
		}
		i := bytes.Index(key[rule.From:], rule.Delim)
		if i < 0 {
			continue
		}
		if n := rule.From + i + len(rule.Delim); shortest == 0 || n < shortest {
			shortest = n
		}
	}
	return shortest
}
