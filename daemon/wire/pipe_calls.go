package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire/shardspb"
	secure "ashlar/placement/wire"
)

// pipeCalls are the calls that a pipe carries. Each has the name and the access rules of the same call in HTTP
// or gRPC, which is called its other way here. Serve reads the arguments, which it may not keep, and appends to
// the result.
var pipeCalls = [...]struct {
	name  string
	rules secure.Rules
	serve func(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error
}{
	packetGetRow:       {"Get", ShardsRules, serveGetRow},
	packetCommit:       {"Commit", ShardsRules, serveCommit},
	packetPutPiece:     {callPut, bytesRules, servePutPiece},
	packetGetPiece:     {callGet, bytesRules, serveGetPiece},
	packetReadPiece:    {callDirect, bytesRules, serveReadPiece},
	packetWriteStripes: {callWrite, bytesRules, serveWriteStripes},
	packetReadStripes:  {callRead, bytesRules, serveReadStripes},
}

// DialHost is DialPeer and DialShards to one host. Their short calls share a pipe, if the host
// serves one. Closing the BytesConn ends the pipe.
func DialHost(addr, rpc string, peer Peer, opts ...grpc.DialOption) (BytesConn, ShardsConn, error) {
	shards, err := dialShards(rpc, opts...)
	if err != nil {
		return nil, nil, err
	}
	b := dialPeer(addr, peer)
	b.pipes = newPipeDialer(addr, b.calls)
	shards.rpc = pipedRows{shards.rpc, b.pipes}
	return b, shards, nil
}

// pipedRows sends gets and short commits through a pipe, in the messages of gRPC.
type pipedRows struct {
	shardspb.ShardsClient
	pipes *pipeDialer
}

func (r pipedRows) Get(ctx context.Context, m *shardspb.GetRequest, opts ...grpc.CallOption) (*shardspb.GetReply, error) {
	if len(m.Key) > 0 { // without one it is a probe of gRPC's port
		reply := new(shardspb.GetReply)
		if err := r.call(ctx, packetGetRow, m, reply); err != errNoPipe && err != errPipeLost {
			return reply, err
		}
	}
	return r.ShardsClient.Get(ctx, m, opts...)
}

// Commit does not repeat what a lost pipe may have delivered: its caller must learn that the
// outcome is unknown.
func (r pipedRows) Commit(ctx context.Context, m *shardspb.CommitRequest, opts ...grpc.CallOption) (*shardspb.CommitReply, error) {
	reply := new(shardspb.CommitReply)
	if err := r.call(ctx, packetCommit, m, reply); err != errNoPipe {
		return reply, err
	}
	return r.ShardsClient.Commit(ctx, m, opts...)
}

func (r pipedRows) call(ctx context.Context, kind packetType, m, reply proto.Message) (err error) {
	p := r.pipes.pipe(uint64(proto.Size(m)))
	if _, headers := metadata.FromOutgoingContext(ctx); p == nil || headers { // a pipe cannot carry gRPC's headers, as of a relay or an import
		return errNoPipe
	}
	request := newRequest(ctx)
	if request.b, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(request.b, m); err != nil {
		return err
	}
	response, err := p.exchange(ctx, kind, request)
	if err != nil {
		return err
	}
	defer response.release()
	if err := p.failureIn(kind, response); err != nil {
		return err
	}
	return proto.Unmarshal(response.body(), reply)
}

func serveGetRow(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error {
	return serveRows(ctx, args, result, new(shardspb.GetRequest), cfg.Pipes.rows.Get)
}

func serveCommit(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error {
	return serveRows(ctx, args, result, new(shardspb.CommitRequest), cfg.Pipes.rows.Commit)
}

func serveRows[M, R proto.Message](ctx context.Context, args *codec, result *packet, m M, do func(context.Context, M) (R, error)) error {
	if err := errors.Join(args.err, proto.Unmarshal(args.b, m)); err != nil {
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

// piped makes a call of Pieces or Stripes, whose result the caller releases. Without a result or
// an error the call is to go the other way: all are safe to repeat.
func (b *bytesConn) piped(ctx context.Context, kind packetType, payloadBytes uint64, m message) (*packet, error) {
	p := b.pipes.pipe(payloadBytes)
	stream := kind == packetWriteStripes || kind == packetReadStripes
	if p == nil || stream && RecorderOf(ctx) != nil { // a trace travels in HTTP's headers
		return nil, nil
	}
	if _, ok := ctx.Deadline(); !ok && !stream { // a stream is watched
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callMax)
		defer cancel()
	}
	request := newRequest(ctx)
	m(&request.codec)
	started := time.Now()
	response, err := p.exchange(ctx, kind, request)
	switch {
	case err == errNoPipe || err == errPipeLost:
		return nil, nil
	case err != nil:
		b.peer.seenCall(ctx, time.Since(started), int64(payloadBytes), err)
		return nil, ashlar.E("wire: "+pipeCalls[kind].name, "host="+b.addr, ashlar.Unavailable, err)
	}
	if err := p.failureIn(kind, response); err != nil {
		response.release()
		return nil, err
	}
	switch kind {
	case packetWriteStripes: // a coordinator that waits for other hosts does not lag
		b.peer.seen(0, int64(payloadBytes), nil)
	case packetReadStripes:
	default:
		b.peer.seenCall(ctx, time.Since(started), int64(payloadBytes), nil)
	}
	return response, nil
}

// pipedRead is piped for a call whose result is length bytes.
func (b *bytesConn) pipedRead(ctx context.Context, kind packetType, length uint64, m message) (*packet, error) {
	result, err := b.piped(ctx, kind, length, m)
	if result != nil && uint64(len(result.body())) != length {
		cause := fmt.Errorf("a response of %d bytes, not %d", len(result.body()), length)
		return nil, ashlar.E("wire: "+pipeCalls[kind].name, "host="+b.addr, ashlar.Internal, cause)
	}
	return result, err
}

// fetchAnyWay is fetch, through a pipe if possible.
func (b *bytesConn) fetchAnyWay(ctx context.Context, kind packetType, m message, dst []byte, into *buffer.Buf) error {
	n := uint64(len(dst))
	result, err := b.pipedRead(ctx, kind, n, func(c *codec) { m(c); c.uint(&n) })
	switch {
	case err != nil:
		return err
	case result == nil:
		return b.fetch(ctx, pipeCalls[kind].name, m, dst, into)
	}
	copy(dst, result.body())
	result.release()
	return nil
}

// payload returns what follows the arguments. Length is what they say of it.
func (c *codec) payload(name string, length uint64) ([]byte, error) {
	if c.err != nil || uint64(len(c.b)) != length {
		return nil, ashlar.E("wire: "+name, "", ashlar.Invalid, errShortRequest)
	}
	return c.b, nil
}

// resultOf ends the arguments of a read, and returns the space for its result.
func resultOf(name string, args *codec, result *packet, length uint64) ([]byte, error) {
	if _, err := args.payload(name, 0); err != nil {
		return nil, err
	}
	if length > pipeBytesMax {
		return nil, ashlar.E("wire: "+name, "", ashlar.Invalid, fmt.Errorf("%d bytes through a pipe", length))
	}
	return result.extend(int(length)), nil
}

func servePutPiece(ctx context.Context, cfg *BytesConfig, args *codec, _ *packet) (err error) {
	var p Piece
	var n uint64
	args.piece(&p)
	args.uint(&n)
	if p.Data, err = args.payload(callPut, n); err != nil {
		return err
	}
	if sumOf(p.Data) != p.Sum {
		return ashlar.E("wire: "+callPut, p.Stripe.String(), ashlar.Corrupt, errSum)
	}
	return cfg.Pieces.PutPiece(ctx, &p)
}

func serveGetPiece(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error {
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

func serveReadPiece(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error {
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

// fullWriteRequest is writeRequest with the fields that HTTP carries in headers.
func (c *codec) fullWriteRequest(r *WriteRequest) {
	c.writeRequest(r)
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

// writeBrief is WriteStripes for a body that fits a pipe. If that does not take it, the body is
// returned for the other way.
func (b *bytesConn) writeBrief(ctx context.Context, req WriteRequest, body io.Reader) (ext ashlar.Extent, again io.Reader, err error) {
	const op = "wire: " + callWrite
	data := briefs.Get().(*bytes.Buffer)
	defer briefs.Put(data)
	data.Reset()
	n, err := data.ReadFrom(io.LimitReader(body, req.Bytes+1)) // one more shows that the body is too long
	if err != nil {
		return ext, nil, err
	}
	if n != req.Bytes {
		return ext, nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("the body does not have the announced %d bytes", req.Bytes))
	}
	result, err := b.piped(ctx, packetWriteStripes, uint64(n), func(c *codec) { c.fullWriteRequest(&req); c.raw(data.Bytes()) })
	switch {
	case err != nil:
		return ext, nil, err
	case result == nil:
		return ext, bytes.NewReader(bytes.Clone(data.Bytes())), nil
	}
	defer result.release()
	err = decode(op, result.body(), func(c *codec) { c.extent(&ext) })
	return ext, nil, err
}

func serveWriteStripes(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error {
	var req WriteRequest
	args.fullWriteRequest(&req)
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

func serveReadStripes(ctx context.Context, cfg *BytesConfig, args *codec, result *packet) error {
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
		return ashlar.E("wire: "+callRead, "", ashlar.Unavailable, errTorn)
	}
	return err
}

// resultReader is a stream that has arrived completely.
type resultReader struct {
	bytes.Reader
	result *packet // nil once closed
}

func newResultReader(result *packet) *resultReader {
	r := &resultReader{result: result}
	r.Reset(result.body())
	return r
}

func (r *resultReader) Close() error {
	if r.result != nil {
		r.Reset(nil)
		r.result.release()
		r.result = nil
	}
	return nil
}
