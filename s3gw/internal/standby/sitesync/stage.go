package sitesync

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/internal/standby/writegate"
)

// Content in the sites' wire format. Package transfer decides what is sent when.

// The operations of a site whose replies have Resumes. Those on a part get its sitestore.VersionState.Excerpt.
const (
	opPart       = "part"  // with content: opStage for an excerpt
	opChunk      = "chunk" // with content
	opChunks     = "chunks"
	opDropChunks = "drop-chunks"
	opAbandoned  = "abandoned"
	opTotals     = "totals"
	// OpAssemble can take minutes. Its reply may begin with blanks, which keep the connection open.
	OpAssemble = "assemble"
)

const (
	// describedPartsMax bounds the parts of a version whose entire state travels with each of them.
	describedPartsMax = 16
	// fullPause is the time between two requests with content for a storage class that is full.
	fullPause = 15 * time.Second
)

// route is what this gateway knows of its way to the other site.
type route struct {
	*transfer.Link
	meter transfer.Meter
	// resumes is the field Resumes of the last reply.
	resumes atomic.Bool
	// failedCalls counts the calls that got no reply.
	failedCalls atomic.Int64
	// full has a *shortage for each storage class whose last content was rejected for lack of space.
	full sync.Map
}

type shortage struct {
	cause error
	tried time.Time
}

func (s *Service) routeOf(st *state) *route {
	known, ok := s.routes.Load(st.Peer)
	if !ok {
		r := &route{Link: transfer.NewLink(transfer.RequestsDefault, 0)}
		if peer, ok := s.cfg.Peers[st.Peer].(httpPeer); ok {
			r.Link = peer.target.Link()
		}
		known, _ = s.routes.LoadOrStore(st.Peer, r)
	}
	return known.(*route)
}

// unlessFull calls send, unless the other site has just had no space for the version's class. Then it
// returns that rejection again.
func (r *route) unlessFull(v *sitestore.VersionState, send func() error) error {
	class := v.Class()
	known, wasFull := r.full.Load(class)
	if wasFull {
		last := known.(*shortage)
		if time.Since(last.tried) < fullPause || !r.full.CompareAndSwap(class, last, &shortage{last.cause, time.Now()}) {
			return last.cause
		}
	}
	err := send()
	if rejected, ok := errors.AsType[*rejection](err); ok && rejected.Full {
		r.full.Store(class, &shortage{err, time.Now()})
	} else if wasFull && (err == nil || affectsOne(err)) {
		// A version that fails for a reason of its own could otherwise take every attempt, and hold back all others.
		r.full.Delete(class)
	}
	return err
}

// inline reports whether the content of a version travels in the request that stores it.
func (s *Service) inline(st *state, v *sitestore.VersionState) bool {
	return len(v.Parts) == 1 && v.Parts[0].Bytes <= inlineBytesMax && s.routeOf(st).Brief(int64(v.Parts[0].Bytes))
}

// shipment is the content of a version that the other site lacks. It is a transfer.Receiver.
type shipment struct {
	*transfer.Transfer
	service *Service
	st      *state
	route   *route
	version *sitestore.VersionState
	parts   []transfer.Part
	bytes   int64
}

func (s *Service) newShipment(st *state, v *sitestore.VersionState, lacks []int) *shipment {
	r := s.routeOf(st)
	sh := &shipment{Transfer: r.Begin(&r.meter, s.describe(writegate.Subject{Object: v.Object})), service: s, st: st, route: r, version: v}
	for _, i := range lacks {
		sh.parts = append(sh.parts, transfer.Part{Index: i, Bytes: int64(v.Parts[i].Bytes)})
		sh.bytes += int64(v.Parts[i].Bytes)
	}
	return sh
}

// stage sends the parts of a version that the other site lacks.
func (s *Service) stage(ctx context.Context, st *state, v *sitestore.VersionState, lacks []int) error {
	return s.newShipment(st, v, lacks).stage(ctx)
}

func (sh *shipment) stage(ctx context.Context) error { return sh.Send(ctx, sh.parts, sh) }

// sendInline sends a request with the content of the only part, once.
func (sh *shipment) sendInline(ctx context.Context, operation string, req request) (rep *reply, err error) {
	err = sh.Once(ctx, sh.bytes, func(pace transfer.Pace) (err error) {
		rep, err = sh.send(ctx, operation, req, 0, pace)
		return err
	})
	return rep, err
}

// send sends a request with the content of a part, or of the request's chunk of that.
func (sh *shipment) send(ctx context.Context, operation string, req request, part int, pace transfer.Pace) (rep *reply, err error) {
	size := req.contentBytes()
	err = sh.route.unlessFull(sh.version, func() error {
		from, err := sh.service.objects.OpenRange(ctx, sh.version, part, uint64(req.Chunk.Offset), uint64(size))
		if err != nil {
			return sourceError{err}
		}
		defer from.Close()
		content := &summing{from: from, left: size, sum: crc32.New(castagnoli), failed: make(chan error, 1)}
		rep, err = sh.service.callWith(ctx, sh.st, operation, req, pace(content), size+crc32.Size)
		select {
		case cause := <-content.failed:
			return sourceError{fmt.Errorf("the content cannot be read: %w", cause)}
		default:
			return err
		}
	})
	return rep, err
}

func (sh *shipment) Put(ctx context.Context, part int, pace transfer.Pace) error {
	operation, req := opStage, request{Version: sh.version, Part: part}
	if len(sh.version.Parts) > describedPartsMax && sh.route.resumes.Load() {
		excerpt, err := sh.version.Excerpt(part)
		if err != nil {
			return sourceError{err}
		}
		operation, req = opPart, request{Version: excerpt}
	}
	_, err := sh.send(ctx, operation, req, part, pace)
	return err
}

func (sh *shipment) Chunks(ctx context.Context, part int) (transfer.Chunks, error) {
	if !sh.route.resumes.Load() {
		return nil, nil
	}
	excerpt, err := sh.version.Excerpt(part)
	if err != nil {
		return nil, sourceError{err}
	}
	rep, err := sh.service.call(ctx, sh.st, opChunks, request{Version: excerpt})
	if err != nil {
		return nil, err
	}
	return &stagedChunks{sh, part, excerpt, rep.Chunks}, nil
}

func (*shipment) Classify(err error) transfer.Failure {
	switch r, rejected := errors.AsType[*rejection](err); {
	case rejected && r.Full:
		return transfer.Full
	case rejected && (r.Unsure || r.Busy):
		return transfer.Busy
	case affectsOne(err):
		return transfer.Rejected
	}
	return transfer.Interrupted
}

// stagedChunks are the transfer.Chunks of a part.
type stagedChunks struct {
	of      *shipment
	part    int
	excerpt *sitestore.VersionState
	stored  []int
}

func (c *stagedChunks) Has(chunk transfer.Chunk) bool { return slices.Contains(c.stored, chunk.Number) }

func (c *stagedChunks) Put(ctx context.Context, chunk transfer.Chunk, pace transfer.Pace) error {
	_, err := c.of.send(ctx, opChunk, request{Version: c.excerpt, Chunk: chunk}, c.part, pace)
	return err
}

func (c *stagedChunks) Assemble(ctx context.Context) error { return c.call(ctx, OpAssemble) }

func (c *stagedChunks) Drop(ctx context.Context) error { return c.call(ctx, opDropChunks) }

func (c *stagedChunks) call(ctx context.Context, operation string) error {
	_, err := c.of.service.call(ctx, c.of.st, operation, request{Version: c.excerpt})
	return err
}

func hasContent(operation string) bool {
	return slices.Contains([]string{opStage, opPart, opChunk, opContent, opMergeContent}, operation)
}

// serveTransfer serves the operations of this file, in either role.
func (s *Service) serveTransfer(ctx context.Context, operation string, req *request, content io.Reader, rep *reply) (err error) {
	switch operation {
	case opStage, opPart:
		err = s.objects.Stage(ctx, req.Version, req.Part, content)
	case opChunk:
		if !slices.Contains(transfer.ChunksOf(int64(req.Version.Parts[req.Part].Bytes)), req.Chunk) {
			return fmt.Errorf("the part has no chunk %+v", req.Chunk)
		}
		chunk := sitestore.StoredPart{Number: uint32(req.Chunk.Number), Bytes: uint64(req.Chunk.Bytes)}
		err = s.objects.StageChunk(ctx, req.Version, req.Part, chunk, content)
	case opChunks:
		rep.Chunks, err = s.objects.Chunks(ctx, req.Version, req.Part)
	case OpAssemble:
		err = s.objects.Assemble(ctx, req.Version, req.Part)
	case opDropChunks:
		err = s.objects.DropChunks(ctx, req.Version, req.Part)
	case opAbandoned:
		rep.Families, err = s.withoutVersion(ctx, req.Families)
	case opTotals:
		rep.Totals, err = s.objects.Totals(ctx)
	}
	return err
}
