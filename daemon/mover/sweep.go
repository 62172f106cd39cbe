package mover

// The pieces of one placement group lie far apart on their disk. So the visits of a disk sort their pieces
// together, and a sweep moves them in the order of the device, many at once. The logs then read them in runs, and
// write them and read them back in batches.

import (
	"context"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon/internal/inflight"
	"ashlar/internal/extsort"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	// Groups are complete, and free their space, only near the end of their sweep. So a sweep takes no further
	// group beyond sweepBytes, unless its pieces average less than seekBytes and gain from lying close together.
	sweepBytes = 4 * ashlar.GiB
	seekBytes  = ashlar.MiB
)

// sweep belongs to one goroutine.
type sweep struct {
	mover  *Mover
	visits []*visit
	sorted *extsort.List[sortedPiece]
	// unsorted has the pieces of the last visit for which sorted had no space.
	unsorted      []sortedPiece
	pieces, bytes uint64

	window  inflight.Window
	results chan moveResult
	silent  silentDisks
}

// sortedPiece is a displaced piece in the list of a sweep.
type sortedPiece struct {
	Offset int64  // on the device, or 0 if the Log does not know it
	Visit  uint32 // an index of sweep.visits

	Key                segment.Key
	Code               ashlar.Code
	StripeBytes, Bytes uint32
	Written            int64 // Unix ns
	Arrived            bool
}

type moveResult struct {
	visit   *visit
	piece   displaced
	err     error
	outcome inflight.Outcome
}

// visit makes one pass over some groups of one disk, which due has returned.
func (v *Mover) visit(ctx context.Context, groups ...localGroup) {
	for len(groups) > 0 && ctx.Err() == nil {
		groups = v.sweep(ctx, groups)
	}
}

// sweep visits the first groups, and returns the others.
func (v *Mover) sweep(ctx context.Context, groups []localGroup) (rest []localGroup) {
	s := &sweep{
		mover: v, sorted: extsort.NewList[sortedPiece](extsort.Temp{Dir: v.cfg.TempDir, Space: v.cfg.TempSpace}),
		results: make(chan moveResult),
	}
	defer s.sorted.Close()
	for ; len(groups) > 0 && !s.full() && ctx.Err() == nil; groups = groups[1:] {
		if r := v.newVisit(groups[0]); r != nil {
			s.add(ctx, r)
		}
	}
	s.run(ctx)
	return groups
}

func (s *sweep) full() bool {
	return len(s.unsorted) > 0 || s.bytes >= sweepBytes && s.bytes/s.pieces >= seekBytes
}

// add lists the pieces of a visit, or ends it if it has none.
func (s *sweep) add(ctx context.Context, r *visit) {
	r.silent = &s.silent
	all, err := r.prepare(ctx)
	r.pending, r.complete, r.err = len(all), err == nil, err
	if r.pending == 0 {
		r.end(ctx)
		return
	}
	log, knowsOffsets := r.log.(interface{ Position(segment.Key) int64 })
	for _, p := range all {
		entry := sortedPiece{
			Visit: uint32(len(s.visits)), Key: p.Key, Code: p.Code, StripeBytes: p.StripeBytes, Bytes: p.Bytes,
			Written: p.Written.UnixNano(), Arrived: p.arrived,
		}
		if knowsOffsets {
			entry.Offset = log.Position(p.Key)
		}
		if len(s.unsorted) > 0 || s.sorted.Add(entry) != nil {
			s.unsorted = append(s.unsorted, entry)
		}
		s.pieces++
		s.bytes += uint64(p.Bytes)
	}
	s.visits = append(s.visits, r)
}

// next returns io.EOF after the last piece.
func (s *sweep) next(ctx context.Context) (entry sortedPiece, err error) {
	if err := ctx.Err(); err != nil {
		return entry, err
	}
	entry, err = s.sorted.Next()
	if err == io.EOF && len(s.unsorted) > 0 {
		entry, s.unsorted = s.unsorted[0], s.unsorted[1:]
		return entry, nil
	}
	return entry, err
}

// run tries every piece, and ends the visits.
func (s *sweep) run(ctx context.Context) {
	s.window = inflight.Window{Min: min(len(s.visits), topology.MoveWorkers), Max: inflight.PerDisk}
	entry, err := s.next(ctx)
	for ; err == nil; entry, err = s.next(ctx) {
		for !s.window.Open() {
			s.awaitMove(ctx)
		}
		s.start(ctx, entry)
	}
	for s.window.Running() > 0 {
		s.awaitMove(ctx)
	}
	for _, r := range s.visits {
		if r.pending > 0 { // the list could not be read to its end
			r.complete, r.err = false, err
			r.end(ctx)
		}
	}
}

// start begins the move of a piece, unless that is pointless.
func (s *sweep) start(ctx context.Context, entry sortedPiece) {
	r := s.visits[entry.Visit]
	p := r.displaced(segment.Info{
		Key: entry.Key, Code: entry.Code, StripeBytes: entry.StripeBytes, Bytes: entry.Bytes, Written: time.Unix(0, entry.Written),
	})
	p.arrived = entry.Arrived
	if err := r.interrupted(ctx); err != nil {
		r.complete = false
		r.count(ctx, &p, err)
		return
	}
	s.window.Start()
	go func() { // awaited by run
		result := moveResult{visit: r, piece: p}
		result.outcome = inflight.Do(ctx, s.mover.cfg.Yields, func() error {
			result.err = r.move(ctx, &p)
			return result.err
		})
		s.results <- result
	}()
}

func (s *sweep) awaitMove(ctx context.Context) {
	result := <-s.results
	s.window.Finish(result.outcome)
	result.visit.count(ctx, &result.piece, result.err)
}

// count records the result for a piece, and ends the visit after its last one.
func (r *visit) count(ctx context.Context, p *displaced, err error) {
	if err != nil {
		r.incomplete[p.Piece], r.err = true, err
	} else if r.isWork(p) {
		r.setLeft(r.left.Minus(p.work()))
	}
	r.pending--
	if r.pending == 0 {
		r.end(ctx)
	}
}
