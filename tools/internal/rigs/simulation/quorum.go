package simulation

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"path"
	"reflect"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement"
	"ashlar/placement/wire"
	"ashlar/s3gw/audit"
)

const (
	quorumName = "p1"
	quorumAddr = quorumName + ":1"

	stripeBytes = 8 * ashlar.KiB
	smallMax    = 1 * ashlar.KiB
)

// quorum is the placement quorum as one leader on a store that loses nothing. world.mu guards it.
type quorum struct {
	node
	pacer   *pacer
	store   memoryStore
	term    uint64
	down    int // the number of events that keep it without a leader
	service wire.PlacementServer
	ctx     context.Context // ends with the term
	// commands are the audit records that no gateway has collected.
	commands []audit.Record
	// webhook is nil unless the leader sends alerts. It keeps their state in dir.
	webhook http.RoundTripper
	dir     string
}

// elect starts a term, unless one runs or the quorum is down.
func (w *world) elect() {
	q, s := &w.quorum, w.shape
	w.mu.Lock()
	defer w.mu.Unlock()
	if q.down > 0 || q.ctx != nil && q.ctx.Err() == nil {
		return
	}
	ctx, cancel := context.WithCancel(ashlar.WithPacer(w.ctx, q.pacer))
	p := &process{at: &q.node, cancel: cancel}
	q.term++
	q.ctx, q.serving, q.service = ctx, p, nil
	cfg := placement.Config{
		Name: quorumName, Dir: cmp.Or(q.dir, "/placement"), Cluster: "simulation", Log: w.log, AlertTransport: q.webhook, PortionWork: s.PortionWork,
		Peers: map[string]string{quorumName: "http://" + quorumAddr}, RPC: map[string]string{quorumName: quorumAddr},
		New: placement.NewCluster{
			Large: s.Large, Small: s.Small, SmallMax: cmp.Or(s.SmallMax, smallMax), StripeSize: cmp.Or(s.StripeBytes, uint32(s.stripeSize())), Groups: s.Groups,
			Shards: s.Shards, BucketShards: s.Shards, ExpectHosts: s.Hosts, ExpectDisks: s.Hosts * s.Disks,
		},
	}
	term := q.term
	w.wg.Go(func() {
		err := placement.LeadAlone(ctx, cfg, clientv3.NewKVFromKVClient(&q.store, nil), term, func(s wire.PlacementServer) {
			w.change(func() {
				if !p.dead {
					q.service = s
				}
			})
		})
		if ctx.Err() == nil {
			w.fail(Recovery, "the placement leader stopped: %v", err)
		}
	})
}

// depose ends the term.
func (w *world) depose() {
	w.change(func() {
		if p := w.quorum.serving; p != nil {
			p.dead, w.quorum.serving, w.quorum.service = true, nil, nil
			p.cancel()
		}
	})
}

// quorumConn calls the leader's service without encoding anything.
type quorumConn struct {
	w    *world
	from *process
}

var methods = slices.Concat(wire.Placement_ServiceDesc.Methods, wire.Maintenance_ServiceDesc.Methods, wire.Formats_ServiceDesc.Methods, wire.Disks_ServiceDesc.Methods,
	wire.Alerts_ServiceDesc.Methods)

// assign copies a message. Its parts are shared: neither side changes them.
func assign(to, from any) { reflect.ValueOf(to).Elem().Set(reflect.ValueOf(from).Elem()) }

// call runs do at the leader, with a context that ends with the term.
func (c *quorumConn) call(ctx context.Context, do func(wire.PlacementServer, context.Context) error) error {
	w := c.w
	err := w.exchange(ctx, c.from, &w.quorum.node, func(*process) error {
		w.mu.Lock()
		service, term := w.quorum.service, w.quorum.ctx
		w.mu.Unlock()
		if service == nil {
			return errNoConnection
		}
		return do(service, term)
	})
	if err == errNoConnection || err == errTimeout {
		return status.Error(codes.Unavailable, err.Error())
	}
	return err
}

func (c *quorumConn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	name := path.Base(method)
	for _, m := range methods {
		if m.MethodName != name {
			continue
		}
		return c.call(ctx, func(s wire.PlacementServer, _ context.Context) error {
			out, err := m.Handler(s, ctx, func(in any) error { assign(in, args); return nil }, nil)
			if err == nil {
				assign(reply, out)
			}
			return err
		})
	}
	return status.Error(codes.Unimplemented, method)
}

// NewStream opens a watch of the map, the only stream of the service.
func (c *quorumConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return &watchClient{conn: c, ctx: ctx, replies: make(chan *wire.WatchReply)}, nil
}

type watchClient struct {
	grpc.ClientStream
	conn    *quorumConn
	ctx     context.Context
	replies chan *wire.WatchReply // closed when the leader has ended the stream
}

func (c *watchClient) CloseSend() error { return nil }

func (c *watchClient) SendMsg(req any) error {
	return c.conn.call(c.ctx, func(s wire.PlacementServer, term context.Context) error {
		ctx, cancel := context.WithCancel(term)
		context.AfterFunc(c.ctx, cancel)
		go func() {
			defer close(c.replies)
			_ = s.Watch(req.(*wire.WatchRequest), &watchServer{client: c, ctx: ctx}) // the client sees the stream end
		}()
		return nil
	})
}

func (c *watchClient) RecvMsg(into any) error {
	select {
	case reply, ok := <-c.replies:
		if !ok {
			return io.EOF
		}
		assign(into, reply)
		return nil
	case <-c.ctx.Done():
		return status.FromContextError(c.ctx.Err()).Err()
	}
}

type watchServer struct {
	grpc.ServerStream
	client *watchClient
	ctx    context.Context
}

func (s *watchServer) Context() context.Context     { return s.ctx }
func (s *watchServer) SendHeader(metadata.MD) error { return nil }

func (s *watchServer) Send(reply *wire.WatchReply) error {
	w, to := s.client.conn.w, s.client.conn.from.at
	if reply.GetChange() != nil {
		w.delay(s.ctx, w.shape.NetDelay)
	}
	w.mu.Lock()
	passes := w.await(s.ctx, callMax, func() bool { return w.passes(&w.quorum.node, to, true) && w.passes(to, &w.quorum.node, false) })
	w.mu.Unlock()
	if !passes {
		return errTimeout
	}
	select {
	case s.client.replies <- reply:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}
