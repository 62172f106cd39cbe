package wire

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire/shardspb"
)

// reconnect keeps a host that came back from being ignored for minutes.
var reconnect = backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}

// lost ends a connection on which nothing was acknowledged for Timeout: the host
// lost its power, and without this the kernel tries for a quarter of an hour.
// Servers of the first release allow one ping in 5 minutes and close connections
// that send more; the time-out of the socket needs no pings.
var lost = keepalive.ClientParameters{Time: 5*time.Minute + 10*time.Second, Timeout: 5 * time.Second}

// ShardsConn is a connection to the Shards of another process.
type ShardsConn interface {
	Shards
	io.Closer
}

// DialShards returns a connection to the Shards service at addr (host:port).
// It does not wait for the connection to stand: calls do, within their
// deadlines. A failure of the transport is of kind Unavailable. Without
// transport credentials among opts the connection is in the clear.
func DialShards(addr string, opts ...grpc.DialOption) (ShardsConn, error) {
	c, err := dialShards(addr, opts...)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func dialShards(addr string, opts ...grpc.DialOption) (*shardsClient, error) {
	base := []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: time.Second}),
		grpc.WithKeepaliveParams(lost), grpc.WithNoProxy(),
		grpc.WithInitialWindowSize(streamWindowBytes), grpc.WithInitialConnWindowSize(connWindowBytes),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(ShardsMessageBytesMax), grpc.MaxCallSendMsgSize(ShardsMessageBytesMax)),
	}
	target, opts := "passthrough:///"+addr, append(base, opts...)
	conn, err := grpc.NewClient(target, opts...)
	if err != nil {
		return nil, ashlar.E("meta: dial", addr, ashlar.Invalid, err)
	}
	raftConn, err := grpc.NewClient(target, opts...)
	if err != nil {
		return nil, ashlar.E("meta: dial", addr, ashlar.Invalid, errors.Join(err, conn.Close()))
	}
	c := &shardsClient{addr: addr, conn: conn, rpc: shardspb.NewShardsClient(conn), raftConn: raftConn, raft: shardspb.NewShardsClient(raftConn)}
	c.Plain = meta.PlainOf(shardsCalls{c})
	return c, nil
}

type shardsClient struct {
	meta.Plain
	addr string
	conn *grpc.ClientConn
	rpc  shardspb.ShardsClient

	// Raft has a connection of its own, which opens when it is first used. On the other one, its messages would
	// share the socket and the window with pages of rows.
	raftConn    *grpc.ClientConn
	raft        shardspb.ShardsClient
	beats, bulk lane
}

// shardsCalls is a shardsClient whose methods take their options as an argument.
type shardsCalls struct{ *shardsClient }

func (c *shardsClient) Calls() (meta.Store, meta.Calls) { return c, shardsCalls{c} }

// lane is one stream of batches.
type lane struct {
	mu struct {
		sync.Mutex
		// stream is nil until the first batch and after a failure.
		stream grpc.ClientStreamingClient[shardspb.RaftBatch, shardspb.DeliverReply]
		cancel context.CancelFunc
	}
}

func (c *shardsClient) transportError(op string, err error) error {
	return ashlar.E(op, "host="+c.addr, ashlar.Unavailable, err)
}

func (c shardsCalls) Get(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	row, _, err := c.get(ctx, opts, shard, key, nil)
	return row, err
}

func (c shardsCalls) GetAt(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte, at meta.At) (meta.Row, meta.Seen, error) {
	return c.get(ctx, opts, shard, key, atToPB(at))
}

func (c *shardsClient) get(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte, at *shardspb.At) (meta.Row, meta.Seen, error) {
	reply, err := c.rpc.Get(withHeaders(ctx, opts), &shardspb.GetRequest{Shard: uint32(shard), Key: key, At: at, Demands: optionsToPB(opts)})
	if err != nil {
		return meta.Row{}, meta.Seen{}, c.transportError("meta: get", err)
	}
	if reply.Failure != nil {
		return meta.Row{}, seenFromPB(reply.Seen), errorOf(reply.Failure, shard)
	}
	return rowFromPB(reply.Row, false), seenFromPB(reply.Seen), nil
}

func (c shardsCalls) Scan(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, _, err := c.scan(ctx, opts, shard, req, nil)
	return page, err
}

func (c shardsCalls) ScanAt(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (meta.ScanPage, meta.Seen, error) {
	return c.scan(ctx, opts, shard, req, atToPB(at))
}

func (c *shardsClient) scan(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest, at *shardspb.At) (meta.ScanPage, meta.Seen, error) {
	// What the encoding would silently change is judged before it.
	if err := req.Check(); err != nil {
		return meta.ScanPage{}, meta.Seen{}, err
	}
	m := scanToPB(shard, req)
	m.At, m.Demands = at, optionsToPB(opts)
	reply, err := c.rpc.Scan(withHeaders(ctx, opts), m)
	if err != nil {
		return meta.ScanPage{}, meta.Seen{}, c.transportError("meta: scan", err)
	}
	if reply.Failure != nil {
		return meta.ScanPage{}, seenFromPB(reply.Seen), errorOf(reply.Failure, shard)
	}
	page := meta.ScanPage{Rows: make([]meta.Row, len(reply.Rows))}
	for i, row := range reply.Rows {
		page.Rows[i] = rowFromPB(row, req.KeysOnly)
	}
	if reply.More {
		page.Next = append([]byte{}, reply.Next...)
	}
	return page, seenFromPB(reply.Seen), nil
}

func (c shardsCalls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	if err := txn.Check(); err != nil {
		return err
	}
	m := txnToPB(shard, txn)
	m.Demands = optionsToPB(opts)
	reply, err := c.rpc.Commit(withHeaders(ctx, opts), m)
	if err != nil {
		return c.transportError("meta: commit", err)
	}
	txn.Seen = reply.Seen
	return errorOf(reply.Failure, shard)
}

// Deliver sends the batch on the stream that is open, or opens one. Batches of
// concurrent calls go one after the other, bulk and other ones apart. When the
// caller's time is over before the batch is on its way, the stream is given up.
func (c *shardsClient) Deliver(ctx context.Context, batch *RaftBatch) error {
	const op = "meta: deliver"
	m, err := batchToPB(batch)
	if err != nil {
		return ashlar.E(op, "", ashlar.Invalid, err)
	}
	l := &c.beats
	if batch.Bulk {
		l = &c.bulk
	}
	if err := l.send(ctx, c.raft, m); err != nil {
		return c.transportError(op, err)
	}
	return nil
}

func (l *lane) send(ctx context.Context, rpc shardspb.ShardsClient, m *shardspb.RaftBatch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stream == nil {
		// The stream outlives the call; Close and failures end it.
		streamCtx, cancel := context.WithCancel(context.Background())
		stop := context.AfterFunc(ctx, cancel)
		stream, err := rpc.Deliver(streamCtx)
		stop()
		if err != nil {
			cancel()
			return err
		}
		l.mu.stream, l.mu.cancel = stream, cancel
	}
	defer context.AfterFunc(ctx, l.mu.cancel)()
	err := l.mu.stream.Send(m)
	if err != nil {
		l.dropLocked()
	}
	return err
}

func (l *lane) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropLocked()
}

func (l *lane) dropLocked() {
	if l.mu.stream != nil {
		l.mu.cancel()
		l.mu.stream, l.mu.cancel = nil, nil
	}
}

func (c *shardsClient) InstallSnapshot(ctx context.Context, chunk *SnapshotChunk) error {
	const op = "meta: install snapshot"
	m, err := chunkToPB(chunk)
	if err != nil {
		return ashlar.E(op, "", ashlar.Invalid, err)
	}
	reply, err := c.raft.InstallSnapshot(ctx, m)
	if err != nil {
		return c.transportError(op, err)
	}
	return errorOf(reply.Failure, chunk.Shard)
}

// Close ends the connection; calls under way fail.
func (c *shardsClient) Close() error {
	c.beats.drop()
	c.bulk.drop()
	return errors.Join(c.conn.Close(), c.raftConn.Close())
}
