package simulation

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// callMax bounds a call without a deadline, as the real transports do.
	callMax = time.Minute
	// lagMin is the duration from which the real transport counts a call as late.
	lagMin = 2 * time.Second
)

// node is an address in the network. world.mu guards it.
type node struct {
	name    string
	zone    string   // empty for the operator and the placement quorum; it never changes
	serving *process // nil: connections are rejected
	dark    int      // the number of events that make it drop all packets
	hung    int      // the number of events that keep its process from running
	flaky   int      // the number of events that make it lose some of its responses
}

// cut drops the requests from some nodes to others, and the responses too if it is lossy.
type cut struct {
	from, to []*node
	lossy    bool
}

func (w *world) passes(from, to *node, response bool) bool {
	if from.hung > 0 || to.hung > 0 || to.dark > 0 {
		return false
	}
	for _, c := range w.cuts {
		if (!response || c.lossy) && slices.Contains(c.from, from) && slices.Contains(c.to, to) {
			return false
		}
	}
	return true
}

var (
	errNoConnection = ashlar.E("network", "", ashlar.Unavailable, errors.New("connection refused or reset"))
	errTimeout      = ashlar.E("network", "", ashlar.Unavailable, context.DeadlineExceeded)
)

// exchange carries a request to a node, runs do there, and carries the response back. A message
// that meets a cut waits for its end, as TCP would.
func (w *world) exchange(ctx context.Context, from *process, to *node, do func(*process) error) error {
	if from.at != to && !w.delay(ctx, w.shape.NetDelay) || !w.travel(ctx, from.at, to) {
		return errTimeout
	}
	w.mu.Lock()
	arrived := w.await(ctx, callMax, func() bool { return from.dead || w.passes(from.at, to, false) })
	server, dead := to.serving, from.dead
	w.mu.Unlock()
	switch {
	case !arrived:
		return errTimeout
	case server == nil || dead:
		return errNoConnection
	}
	err := do(server)
	if !w.travel(ctx, to, from.at) {
		return errTimeout
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !w.await(ctx, callMax, func() bool { return from.dead || w.passes(to, from.at, true) && to.dark == 0 }):
		return errTimeout
	case server.dead || from.dead,
		to.flaky > 0 && from.at != to && from.at.name != operatorName && w.rand.IntN(3) == 0: // the reply is lost
		return errNoConnection
	}
	return err
}

// distance is the time that a message takes because its nodes are in different zones.
func (w *world) distance(from, to *node) time.Duration {
	if from.zone == to.zone || from.zone == "" || to.zone == "" {
		return 0
	}
	return w.shape.ZoneDelay
}

// travel lets the distance between two nodes pass, and reports false if ctx ends meanwhile.
func (w *world) travel(ctx context.Context, from, to *node) bool {
	d := w.distance(from, to)
	return d == 0 || ashlar.Sleep(ctx, d) == nil
}

// conn is the connection from a process to a host.
type conn struct {
	w    *world
	from *process
	to   *host
	peer wire.Peer
	// delivered is closed when the last batch for another zone has arrived. world.mu guards it.
	delivered chan struct{}
}

var (
	_ wire.Counter = (*conn)(nil)
	_ wire.Checker = (*conn)(nil)
)

func (w *world) dialer(from *process) client.Dialer {
	return func(to topology.Host, peer wire.Peer) (wire.BytesConn, wire.ShardsConn) {
		name, _, _ := strings.Cut(to.Addr, ":")
		w.mu.Lock()
		defer w.mu.Unlock()
		c := &conn{w: w, from: from, to: w.hostNamed(name), peer: peer}
		return c, c
	}
}

func (c *conn) Close() error { return nil }

func (c *conn) rpc(ctx context.Context, do func(*daemon.Host) error) error {
	return c.w.exchange(ctx, c.from, &c.to.node, func(p *process) error { return do(p.daemon) })
}

// http is rpc for the calls whose outcome the caller's registry is told.
func (c *conn) http(ctx context.Context, do func(*daemon.Host) error) error {
	began := time.Now()
	err := c.rpc(ctx, do)
	late := time.Since(began) > lagMin
	if c.peer.Seen != nil && (late || !errors.Is(ctx.Err(), context.Canceled)) {
		c.peer.Seen(!late && err != errNoConnection && err != errTimeout)
	}
	return err
}

// returning adapts a call with a result. A response that is lost has none.
func returning[T any](ctx context.Context, via func(context.Context, func(*daemon.Host) error) error, do func(*daemon.Host) (T, error)) (T, error) {
	var v, none T
	err := via(ctx, func(h *daemon.Host) (err error) { v, err = do(h); return err })
	if err != nil {
		return none, err
	}
	return v, nil
}

func (c *conn) PutPiece(ctx context.Context, p *wire.Piece) error {
	moment := pieceStored
	if isCopy(p.Written) {
		moment = pieceCopied
	}
	return c.http(ctx, func(h *daemon.Host) error { return c.reach(ctx, h.PutPiece(ctx, p), nil, moment) })
}

func (c *conn) GetPiece(ctx context.Context, r wire.PieceRange, dst []byte) error {
	return c.http(ctx, func(h *daemon.Host) error { return h.GetPiece(ctx, r, dst) })
}

func (c *conn) ReadPiece(ctx context.Context, r wire.PieceRead, dst []byte) error {
	return c.http(ctx, func(h *daemon.Host) error { return h.ReadPiece(ctx, r, dst) })
}

func (c *conn) DescribePiece(ctx context.Context, r wire.PieceRange) (wire.Piece, error) {
	return returning(ctx, c.http, func(h *daemon.Host) (wire.Piece, error) { return h.DescribePiece(ctx, r) })
}

func (c *conn) DeletePiece(ctx context.Context, disk ashlar.DiskID, epoch ashlar.Epoch, id wire.PieceID) error {
	return c.http(ctx, func(h *daemon.Host) error { return h.DeletePiece(ctx, disk, epoch, id) })
}

func (c *conn) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	return returning(ctx, c.http, func(h *daemon.Host) ([]bool, error) { return h.HasPieces(ctx, disk, ids) })
}

func (c *conn) ListPieces(ctx context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	c.w.mu.Lock()
	mean := c.w.listDelay
	c.w.mu.Unlock()
	c.w.delay(ctx, mean)
	return returning(ctx, c.http, func(h *daemon.Host) ([]wire.DiskList, error) { return h.ListPieces(ctx, req) })
}

func (c *conn) CountStripes(ctx context.Context, req wire.CountRequest) (wire.Count, error) {
	return returning(ctx, c.http, func(h *daemon.Host) (wire.Count, error) { return h.CountStripes(ctx, req) })
}

func (c *conn) CheckStripes(ctx context.Context, req []byte) ([]byte, error) {
	return returning(ctx, c.http, func(h *daemon.Host) ([]byte, error) { return h.CheckStripes(ctx, req) })
}

// stream is http for a body. Like the real transport it gives up on a host that is unreachable.
func (c *conn) stream(ctx context.Context, do func(*daemon.Host) error) error {
	c.w.mu.Lock()
	connected := c.w.await(ctx, lagMin, func() bool { return c.w.passes(c.from.at, &c.to.node, false) })
	c.w.mu.Unlock()
	if !connected {
		c.peer.Seen(false)
		return errTimeout
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for pause := lagMin; ashlar.Sleep(ctx, pause) == nil; pause = time.Second {
			c.w.mu.Lock()
			stalled := !c.w.passes(c.from.at, &c.to.node, false) || !c.w.passes(&c.to.node, c.from.at, true)
			c.w.mu.Unlock()
			if stalled && c.peer.Down() {
				cancel()
			}
		}
	}()
	err := c.rpc(ctx, do)
	if err == errNoConnection || err == errTimeout {
		c.peer.Seen(false)
	}
	return err
}

func (c *conn) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	return returning(ctx, c.stream, func(h *daemon.Host) (ashlar.Extent, error) { return h.WriteStripes(ctx, req, body) })
}

// ReadStripes reads all of the range at the host: objects are small.
func (c *conn) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	return returning(ctx, c.stream, func(h *daemon.Host) (io.ReadCloser, error) {
		r, err := h.ReadStripes(ctx, req)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		b := make([]byte, req.Length)
		_, err = io.ReadFull(r, b)
		return io.NopCloser(strings.NewReader(string(b))), err
	})
}

func (c *conn) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	return c.http(ctx, func(h *daemon.Host) error { return h.DeleteStripes(ctx, bucket, key, extents) })
}

func (c *conn) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	row, err := returning(ctx, c.rpc, func(h *daemon.Host) (meta.Row, error) { return h.Get(ctx, shard, key) })
	if err == nil && meta.OptionsOf(ctx).AnyReplica {
		c.w.reached(pathNearbyRead)
	}
	return row, err
}

func (c *conn) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return returning(ctx, c.rpc, func(h *daemon.Host) (meta.ScanPage, error) {
		return c.w.scan(req, func(req meta.ScanRequest) (meta.ScanPage, error) { return h.Scan(ctx, shard, req) })
	})
}

func (c *conn) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	before, after := momentsOf(txn)
	return c.rpc(ctx, func(h *daemon.Host) error {
		if err := c.reach(ctx, nil, txn, before...); err != nil {
			return err
		}
		err := h.Commit(ctx, shard, txn)
		c.w.mu.Lock()
		c.w.model.committed[shard] = time.Now()
		c.w.model.commits = append(c.w.model.commits, commit{shard, time.Now()})
		c.w.setbacks.noteCommit(txn)
		c.w.mu.Unlock()
		return c.reach(ctx, err, txn, after...)
	})
}

func (c *conn) Backup(ctx context.Context, req wire.BackupRequest) (wire.BackupReply, error) {
	return returning(ctx, c.rpc, func(h *daemon.Host) (wire.BackupReply, error) {
		reply, err := h.Backup(ctx, req)
		if err == nil && req.Step == wire.BackupExport {
			c.noteExport(req, reply.Page)
			reply.Page = c.w.backupPage(reply.Page)
		}
		if err == nil && req.Step == wire.BackupDiscard { // as daemon.Main does
			c.w.crash(c.to, 100)
			c.w.start(c.to)
		}
		return reply, err
	})
}

func (c *conn) GetAt(ctx context.Context, shard ashlar.ShardID, key []byte, at meta.At) (row meta.Row, seen meta.Seen, err error) {
	err = c.rpc(ctx, func(h *daemon.Host) (err error) { row, seen, err = h.GetAt(ctx, shard, key, at); return err })
	return row, seen, err
}

func (c *conn) ScanAt(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (page meta.ScanPage, seen meta.Seen, err error) {
	err = c.rpc(ctx, func(h *daemon.Host) (err error) {
		page, err = c.w.scan(req, func(req meta.ScanRequest) (page meta.ScanPage, err error) {
			page, seen, err = h.ScanAt(ctx, shard, req, at)
			return page, err
		})
		return err
	})
	return page, seen, err
}

func (c *conn) InstallSnapshot(ctx context.Context, chunk *wire.SnapshotChunk) error {
	return c.rpc(ctx, func(h *daemon.Host) error { return c.reach(ctx, h.InstallSnapshot(ctx, chunk), nil, snapshotSent) })
}

// Deliver needs no response, and loses what meets a cut. Between zones several batches are in flight,
// and arrive in order, as on a stream.
func (c *conn) Deliver(ctx context.Context, batch *wire.RaftBatch) error {
	w := c.w
	w.delay(ctx, w.shape.NetDelay)
	if w.distance(c.from.at, &c.to.node) == 0 {
		return c.arrive(ctx, batch)
	}
	w.mu.Lock()
	earlier, done := c.delivered, make(chan struct{})
	c.delivered = done
	w.mu.Unlock()
	go func() { // it ends with the world's context
		defer close(done)
		if w.travel(w.ctx, c.from.at, &c.to.node) {
			if earlier != nil {
				<-earlier
			}
			_ = c.arrive(w.ctx, batch) // the sender does not learn of a loss
		}
	}()
	return nil
}

func (c *conn) arrive(ctx context.Context, batch *wire.RaftBatch) error {
	w := c.w
	w.mu.Lock()
	server := c.to.serving
	passes := server != nil && !c.from.dead && w.passes(c.from.at, &c.to.node, false)
	for i := range batch.Messages {
		if m := &batch.Messages[i]; m.Raft != nil && !c.from.dead {
			delete(w.wiped, m.From) // it takes part, so it had lost nothing that matters
		}
	}
	w.mu.Unlock()
	if !passes {
		return errNoConnection
	}
	return server.daemon.Deliver(ctx, batch)
}
