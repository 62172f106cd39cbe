package wire

// The memory of metadata calls. Reads are charged where the replica copies the rows (package callmem), and
// stay charged until gRPC has written the response. Raft's messages and snapshots are not charged.

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/callmem"
	"ashlar/daemon/wire/shardspb"
)

const (
	// clientHeader is present on the calls that are made for S3 clients.
	clientHeader = "ashlar-client"
	// sendingMax bounds how long a response stays charged. By then its caller has given up.
	sendingMax = 10 * time.Second
)

var errNoCallMemory = ashlar.E("wire: metadata call", "", ashlar.Busy, errors.New("the daemon's memory for metadata calls is used up"))

// ForClients is the dial option of a gateway. It charges its calls to the budgets for clients.
func ForClients() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, m, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return next(asClient(ctx), method, m, reply, conn, opts...)
		})
}

func asClient(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clientHeader, "1")
}

func isClient(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, clientHeader)) > 0
}

// CallMemory is the budget of the metadata calls that a daemon serves to other processes.
type CallMemory struct {
	clientReads, clientCommits *buffer.Share
	// otherReads are those of daemons and commands, so that repair and recovery never wait behind clients.
	otherReads *buffer.Share
}

// NewCallMemory divides so many bytes of the heap.
func NewCallMemory(bytes int64) *CallMemory {
	pool := buffer.NewPool() // only counts: nobody draws buffers
	return &CallMemory{clientReads: pool.Share(bytes / 2), clientCommits: pool.Share(bytes / 4), otherReads: pool.Share(bytes / 4)}
}

// ServerOptions make a gRPC server keep to the budget. They must follow those that check the caller.
func (c *CallMemory) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(c.intercept),
		grpc.ForceServerCodecV2(chargingCodec{encoding.GetCodecV2(protocodec.Name)}),
	}
}

func (c *CallMemory) intercept(ctx context.Context, m any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	client, reads := isClient(ctx), c.otherReads
	if client {
		reads = c.clientReads
	}
	if client && RelayOf(ctx) != 0 {
		ctx = asClient(ctx)
	}
	switch request := m.(type) {
	case *shardspb.GetRequest, *shardspb.ScanRequest:
		return chargeRead(ctx, reads, m, next)
	case *shardspb.CommitRequest:
		if client {
			return c.chargeCommit(ctx, request, next)
		}
	}
	return next(ctx, m)
}

// chargeCommit rejects a transaction instead of waiting, because it has arrived and is in memory already.
func (c *CallMemory) chargeCommit(ctx context.Context, m *shardspb.CommitRequest, next grpc.UnaryHandler) (any, error) {
	_, memory := callmem.With(ctx, c.clientCommits)
	defer memory.Release()
	if !memory.TryCover(callmem.Weight(len(m.Conds)+len(m.Puts)+len(m.Deletes)+len(m.Adds), proto.Size(m))) {
		return &shardspb.CommitReply{Failure: failureOf(errNoCallMemory)}, nil
	}
	return next(ctx, m)
}

func chargeRead(ctx context.Context, budget *buffer.Share, m any, next grpc.UnaryHandler) (any, error) {
	ctx, memory := callmem.With(ctx, budget)
	reply, err := next(ctx, m)
	// Rows that were relayed are not charged yet. They do not wait, or two hosts could wait for each other.
	var weight int64
	switch r := reply.(type) {
	case *shardspb.GetReply:
		if weight = weightOf(r.GetRow()); !memory.TryCover(weight) {
			reply = &shardspb.GetReply{Failure: failureOf(errNoCallMemory), DemandsMet: true}
		}
	case *shardspb.ScanReply:
		if weight = weightOf(r.GetRows()...); !memory.TryCover(weight) {
			reply = &shardspb.ScanReply{Failure: failureOf(errNoCallMemory), DemandsMet: true}
		}
	}
	if !memory.Trim(weight) {
		return reply, err
	}
	patience := sendingMax
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end))
	}
	// gRPC does not free what is queued for a connection that it has lost.
	return chargedReply{reply, sending{memory: memory, giveUp: time.AfterFunc(patience, memory.Release)}}, err
}

func weightOf(rows ...*shardspb.Row) int64 {
	bytes := 0
	for _, row := range rows {
		bytes += len(row.GetKey()) + len(row.GetValue())
	}
	return callmem.Weight(len(rows), bytes)
}

// chargedReply is what a handler returns in place of a response that holds memory.
type chargedReply struct {
	message any
	sending sending
}

// sending is the pool of one encoded response. That is how it learns when gRPC is done with it.
type sending struct {
	mem.NopBufferPool
	memory  *callmem.Reservation
	giveUp  *time.Timer
	encoded mem.Buffer
}

func (s *sending) Put(*[]byte) {
	s.encoded.Free()
	s.giveUp.Stop()
	s.memory.Release()
}

type chargingCodec struct{ encoding.CodecV2 }

func (c chargingCodec) Marshal(v any) (mem.BufferSlice, error) {
	reply, charged := v.(chargedReply)
	if !charged {
		return c.CodecV2.Marshal(v)
	}
	data, err := c.CodecV2.Marshal(reply.message)
	s := reply.sending
	if !s.memory.Trim(int64(data.Len())) { // also after an error
		s.giveUp.Stop()
		return data, err
	}
	defer data.Free()
	s.encoded = data.MaterializeToBuffer(mem.DefaultBufferPool())
	return mem.BufferSlice{mem.NewBuffer(new(s.encoded.ReadOnlyData()), &s)}, nil
}
