package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/internal/callmem"
	"ashlar/daemon/transport"
	"ashlar/daemon/wire/shardspb"
	secure "ashlar/placement/wire"
)

// These types are sent to other hosts: append new values, and never reorder them.
const (
	packetGetRow = transport.FirstCall + iota
	packetCommit
	packetPutPiece
	packetGetPiece
	packetReadPiece
	packetWriteStripes
	packetReadStripes
)

// pipeCalls are the calls that a pipe carries. Each has the name and the access rules of the same call in HTTP
// or gRPC, which is called its other way here. Serve reads the arguments, which it may not keep, and appends to
// the result.
var pipeCalls = [...]struct {
	name  string
	rules secure.Rules
	serve func(ctx context.Context, cfg *BytesConfig, args, result *codec) error
}{
	packetGetRow:       {"Get", ShardsRules, serveGetRow},
	packetCommit:       {"Commit", ShardsRules, serveCommit},
	packetPutPiece:     {callPut, bytesRules, servePutPiece},
	packetGetPiece:     {callGet, bytesRules, serveGetPiece},
	packetReadPiece:    {callDirect, bytesRules, serveReadPiece},
	packetWriteStripes: {callWrite, bytesRules, serveWriteStripes},
	packetReadStripes:  {callRead, bytesRules, serveReadStripes},
}

// packetOf has the types of pipeCalls by name.
var packetOf = func() map[string]transport.PacketType {
	types := map[string]transport.PacketType{}
	for kind := packetGetRow; int(kind) < len(pipeCalls); kind++ {
		types[pipeCalls[kind].name] = kind
	}
	return types
}()

// DialHost is DialPeer and DialShards to one host. Their short calls share a pipe, if the host
// serves one. Closing the BytesConn ends the pipe.
func DialHost(addr, rpc string, peer Peer, opts ...grpc.DialOption) (BytesConn, ShardsConn, error) {
	shards, err := dialShards(rpc, opts...)
	if err != nil {
		return nil, nil, err
	}
	host := peer.host(addr)
	host.Pipe = true
	b := newBytesConn(host)
	shards.rpc = pipedRows{shards.rpc, b.link}
	return b, shards, nil
}

// pipedRows sends gets and short commits through a pipe, in the messages of gRPC.
type pipedRows struct {
	shardspb.ShardsClient
	link transport.Link
}

func (r pipedRows) Get(ctx context.Context, m *shardspb.GetRequest, opts ...grpc.CallOption) (*shardspb.GetReply, error) {
	if len(m.Key) > 0 { // without one it is a probe of gRPC's port
		reply := new(shardspb.GetReply)
		if err := r.call(ctx, packetGetRow, m, reply); err != transport.ErrNoPipe && err != transport.ErrPipeLost {
			return reply, err
		}
	}
	return r.ShardsClient.Get(ctx, m, opts...)
}

// Commit does not repeat what a lost pipe may have delivered: its caller must learn that the
// outcome is unknown.
func (r pipedRows) Commit(ctx context.Context, m *shardspb.CommitRequest, opts ...grpc.CallOption) (*shardspb.CommitReply, error) {
	reply := new(shardspb.CommitReply)
	if err := r.call(ctx, packetCommit, m, reply); err != transport.ErrNoPipe {
		return reply, err
	}
	return r.ShardsClient.Commit(ctx, m, opts...)
}

func (r pipedRows) call(ctx context.Context, kind transport.PacketType, m, reply proto.Message) error {
	_, headers := metadata.FromOutgoingContext(ctx) // as of a relay or an import; a pipe cannot carry them
	if headers || proto.Size(m) > transport.PipeBytesMax {
		return transport.ErrNoPipe
	}
	request, err := proto.MarshalOptions{UseCachedSize: true}.Marshal(m)
	if err != nil {
		return err
	}
	call := transport.Call{Name: pipeCalls[kind].name, Packet: kind, PipeOnly: true}
	result, err := r.link.Send(ctx, call, request, ShardsMessageBytesMax)
	if err != nil {
		return err
	}
	return proto.Unmarshal(result, reply)
}

// serveGetRow leaves a long row to gRPC, where its memory is budgeted and it delays no other call.
func serveGetRow(ctx context.Context, cfg *BytesConfig, args, result *codec) error {
	return serveRows(ctx, args, result, new(shardspb.GetRequest), func(ctx context.Context, m *shardspb.GetRequest) (*shardspb.GetReply, error) {
		reply, err := cfg.Pipes.rows.Get(ctx, m)
		if weightOf(reply.GetRow()) > callmem.BriefBytes {
			return nil, transport.ErrNoPipe
		}
		return reply, err
	})
}

func serveCommit(ctx context.Context, cfg *BytesConfig, args, result *codec) error {
	return serveRows(ctx, args, result, new(shardspb.CommitRequest), cfg.Pipes.rows.Commit)
}

func serveRows[M, R proto.Message](ctx context.Context, args, result *codec, m M, do func(context.Context, M) (R, error)) error {
	if err := proto.Unmarshal(args.b, m); err != nil {
		return ashlar.E("wire: "+callPipe, "", ashlar.Invalid, err)
	}
	reply, err := do(ctx, m)
	if err != nil {
		return err
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(result.b, reply)
	if err == nil {
		result.b = b
	}
	return err
}

// payload returns what follows the arguments. Length is what they say of it.
func (c *codec) payload(name string, length uint64) ([]byte, error) {
	if c.err != nil || uint64(len(c.b)) != length {
		return nil, ashlar.E("wire: "+name, "", ashlar.Invalid, errShortRequest)
	}
	return c.b, nil
}

// resultOf ends the arguments of a read, and returns the space for its result.
func resultOf(name string, args, result *codec, length uint64) ([]byte, error) {
	if _, err := args.payload(name, 0); err != nil {
		return nil, err
	}
	if length > transport.PipeBytesMax {
		return nil, ashlar.E("wire: "+name, "", ashlar.Invalid, fmt.Errorf("%d bytes through a pipe", length))
	}
	at := len(result.b)
	result.b = slices.Grow(result.b, int(length))[:at+int(length)]
	return result.b[at:], nil
}

func servePutPiece(ctx context.Context, cfg *BytesConfig, args, _ *codec) (err error) {
	var p Piece
	var n uint64
	args.piece(&p)
	args.uint(&n)
	if uint64(len(args.b)) > n { // otherwise the next byte is the payload's
		args.lastFlag(&p.Unawaited)
	}
	if p.Data, err = args.payload(callPut, n); err != nil {
		return err
	}
	if transport.Sum(p.Data) != p.Sum {
		return ashlar.E("wire: "+callPut, p.Stripe.String(), ashlar.Corrupt, errors.New("the piece does not have its checksum"))
	}
	return cfg.Pieces.PutPiece(ctx, &p)
}

func serveGetPiece(ctx context.Context, cfg *BytesConfig, args, result *codec) error {
	var r PieceRange
	var n uint64
	args.pieceRange(&r)
	args.uint(&n)
	dst, err := resultOf(callGet, args, result, n)
	if err != nil {
		return err
	}
	return cfg.Pieces.GetPiece(ctx, r, dst)
}

func serveReadPiece(ctx context.Context, cfg *BytesConfig, args, result *codec) error {
	reader, err := cfg.pieceReader()
	if err != nil {
		return err
	}
	var r PieceRead
	var n uint64
	args.pieceRead(&r)
	args.uint(&n)
	dst, err := resultOf(callDirect, args, result, n)
	if err != nil {
		return err
	}
	return reader.ReadPiece(ctx, r, dst)
}

// writeOptions codes the fields that HTTP carries in headers.
// Expected is left out, which version 4 could not decode: a body in a pipe has a known length, and is so short that
// the default classes store it as copies in any case. Pace is left out too, since such a body arrives at once.
func (c *codec) writeOptions(r *WriteRequest) {
	integer(c, &r.Ack)
	integer(c, &r.TagBytes)
	c.string(&r.Class)
	var noHandoff uint8
	if r.NoHandoff {
		noHandoff = 1
	}
	integer(c, &noHandoff)
	r.NoHandoff = noHandoff != 0
}

func serveWriteStripes(ctx context.Context, cfg *BytesConfig, args, result *codec) error {
	var req WriteRequest
	args.writeRequest(&req)
	args.writeOptions(&req)
	data, err := args.payload(callWrite, uint64(req.Bytes))
	if err != nil {
		return err
	}
	if int(req.Ack) >= len(ackWords) {
		req.Ack = AckQuorum // one of a later version
	}
	ext, err := cfg.Stripes.WriteStripes(ctx, req, bytes.NewReader(data))
	result.extent(&ext)
	return err
}

func serveReadStripes(ctx context.Context, cfg *BytesConfig, args, result *codec) error {
	var req ReadRequest
	args.readRequest(&req)
	dst, err := resultOf(callRead, args, result, req.Length)
	if err != nil {
		return err
	}
	body, err := cfg.Stripes.ReadStripes(ctx, req)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err = io.ReadFull(body, dst); err == io.EOF || err == io.ErrUnexpectedEOF {
		return ashlar.E("wire: "+callRead, "", ashlar.Unavailable, errors.New("the stream was cut off"))
	}
	return err
}
