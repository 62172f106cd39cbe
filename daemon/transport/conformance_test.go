package transport_test

// Every carrier passes this test, with the real calls of package wire at both ends:
//
//   - Bytes arrive unchanged, at the lengths where a carrier changes its ways.
//   - If a connection is cut or a bit changes, a call fails or is right. It never stores or yields other bytes.
//   - A paused call continues and delays no other one. A cancelled one returns, and ends on the host too.
//   - The next call works, and in the end no connection, buffer or window is left.

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/internal/memorytest"
	"ashlar/internal/race/racetest"
	"ashlar/internal/seedtest"
	"ashlar/placement/pki"
	secure "ashlar/placement/wire"
)

var offsets = flag.Int("conformance.offsets", 2, "random offsets for each fault, beside the first and the last byte")

// carrier is a way to a host, with lengths that take it. Faults use the first.
type carrier struct {
	name                 string
	inProcess, unix, tls bool
	pipe, window         bool
	lengths              []int
}

var (
	short = []int{4112, 1, transport.PipeBytesMax}
	long  = []int{70_000, 0, 1, 16 << 10, 16<<10 + 1, 64 << 10, 64<<10 + 1, 1<<20 + 3}

	carriers = []carrier{
		{name: "in process", inProcess: true, lengths: long},
		{name: "pipe over TCP", pipe: true, lengths: short},
		{name: "pipe over TLS", pipe: true, tls: true, lengths: short},
		{name: "pipe over a Unix socket", pipe: true, unix: true, lengths: short},
		{name: "HTTP over TCP", lengths: long},
		{name: "HTTP over TCP, one frame", lengths: short},
		{name: "HTTP over TLS", tls: true, lengths: long},
		{name: "HTTP over a Unix socket", unix: true, tls: true, lengths: long},
		{name: "window", unix: true, window: true, lengths: []int{256 << 10, 64 << 10, 1<<20 + 3}},
	}
)

// content is what all calls carry a part of.
var content = func() []byte {
	b := make([]byte, 2<<20)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

// offsetOf says where the payload of n bytes is in content. Calls of different lengths carry different
// bytes, so that a mix-up shows.
func offsetOf(n int) int { return n % 65521 }

func payload(n int) []byte { return content[offsetOf(n):][:n] }

const (
	usual ashlar.Epoch = 7
	hung  ashlar.Epoch = 8 // the host waits for the end of the call
	key                = "the key"
)

var errWrong = errors.New("other bytes were accepted")

// host checks what it is to store.
type host struct {
	wire.Pieces
	wire.Stripes
	t     *testing.T
	hangs chan context.Context
}

func (h *host) begin(ctx context.Context, epoch ashlar.Epoch) error {
	if epoch == hung {
		h.hangs <- ctx
		<-ctx.Done()
		return ashlar.E("test", "", ashlar.Unavailable, ctx.Err())
	}
	if epoch != usual {
		h.t.Errorf("the host got a call for epoch %d", epoch)
	}
	return nil
}

func (h *host) store(ctx context.Context, epoch ashlar.Epoch, name string, data []byte) error {
	if name != key || !bytes.Equal(data, payload(len(data))) {
		h.t.Errorf("the host stores %d other bytes for %q", len(data), name)
	}
	return h.begin(ctx, epoch)
}

func (h *host) PutPiece(ctx context.Context, p *wire.Piece) error {
	return h.store(ctx, p.Epoch, p.Owner.Key, p.Data)
}

func (h *host) CreatePiece(ctx context.Context, p *wire.NewPiece) error {
	return h.store(ctx, p.Epoch, p.Grant.Key, p.Data)
}

func (h *host) ReportUpload(context.Context, *wire.UploadReport) error { return errors.ErrUnsupported }

func (h *host) GetPiece(ctx context.Context, r wire.PieceRange, dst []byte) error {
	copy(dst, content[r.Off:])
	return h.begin(ctx, r.Epoch)
}

func (h *host) ReadPiece(ctx context.Context, r wire.PieceRead, dst []byte) error {
	return h.GetPiece(ctx, wire.PieceRange{Epoch: r.Epoch, Off: r.Off}, dst)
}

func (h *host) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	data, err := io.ReadAll(body)
	if err == nil {
		err = h.store(ctx, req.Epoch, req.Key, data)
	}
	return ashlar.Extent{Write: 12345, Bytes: uint64(len(data))}, err
}

func (h *host) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(content[req.Off:][:req.Length])), h.begin(ctx, req.Epoch)
}

// face is what a caller sees of a host.
type face interface {
	wire.Pieces
	wire.Stripes
	wire.PieceReader
	wire.PieceCreator
}

// operation carries n bytes. It returns errWrong if it has yielded other ones.
type operation struct {
	name string
	can  func(carrier) bool
	do   func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error
}

func compare(got []byte, n int, err error) error {
	if !bytes.HasPrefix(payload(n), got) {
		return errWrong
	}
	return err
}

func upload(ctx context.Context, to face, epoch ashlar.Epoch, n int, announced int64) error {
	ext, err := to.WriteStripes(ctx, wire.WriteRequest{Key: key, Epoch: epoch, Bytes: announced}, bytes.NewReader(payload(n)))
	if err == nil && ext != (ashlar.Extent{Write: 12345, Bytes: uint64(n)}) {
		return errWrong
	}
	return err
}

var callersMemory = buffer.NewPool().Share(64 << 20)

var operations = []operation{
	{"put a piece", func(c carrier) bool { return !c.unix }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		return to.PutPiece(ctx, &wire.Piece{Owner: ashlar.Owner{Key: key}, Epoch: epoch, Data: payload(n), Sum: transport.Sum(payload(n))})
	}},
	{"create a piece", func(c carrier) bool { return c.unix && !c.pipe && !c.window }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		return to.CreatePiece(ctx, &wire.NewPiece{Grant: wire.Grant{Key: key}, Epoch: epoch, Data: payload(n), Sum: transport.Sum(payload(n))})
	}},
	{"read a piece", func(carrier) bool { return true }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		dst := make([]byte, n)
		if err := to.ReadPiece(ctx, wire.PieceRead{Key: key, Epoch: epoch, Off: uint32(offsetOf(n))}, dst); err != nil {
			return err
		}
		return compare(dst, n, nil)
	}},
	{"borrow a piece", func(c carrier) bool { return c.window }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		lease := callersMemory.TryLease(buffer.Size(n))
		defer lease.Close()
		buf, err := lease.Get(n)
		if err != nil {
			return err
		}
		defer buf.Release()
		clear(buf.B)
		if err := to.ReadPiece(ctx, wire.PieceRead{Key: key, Epoch: epoch, Off: uint32(offsetOf(n)), Into: buf}, buf.B); err != nil {
			return err
		}
		return compare(buf.B, n, nil)
	}},
	{"upload", func(c carrier) bool { return !c.window }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		return upload(ctx, to, epoch, n, int64(n))
	}},
	{"upload of unknown length", func(c carrier) bool { return !c.window && len(c.lengths) == len(long) }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		return upload(ctx, to, epoch, n, -1)
	}},
	{"download", func(c carrier) bool { return !c.window }, func(ctx context.Context, to face, epoch ashlar.Epoch, n int) error {
		body, err := to.ReadStripes(ctx, wire.ReadRequest{Key: key, Epoch: epoch, Off: uint64(offsetOf(n)), Length: uint64(n)})
		if err != nil {
			return err
		}
		defer body.Close()
		got, err := io.ReadAll(body)
		if err == nil && len(got) != n {
			return errWrong
		}
		return compare(got, n, err)
	}},
}

// rig is a host that one carrier reaches.
type rig struct {
	carrier
	host     *host
	addr     string
	caller   *secure.Identity
	requests atomic.Int32 // in HTTP
}

func issue(t *testing.T, ca *pki.Authority, role secure.Role) *secure.Identity {
	dir := filepath.Join(memorytest.Dir(t), "tls")
	files, err := ca.Issue(role, "a1", time.Now(), pki.Life)
	if err == nil {
		err = files.Save(dir, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	id, err := secure.OpenIdentity(dir, "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !holds(); time.Sleep(100 * time.Microsecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

func mappedWindows(t *testing.T) int {
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Count(maps, []byte("ashlar-window"))
}

// startRig starts the host. When the test ends, it checks that the host has freed all memory by itself.
func startRig(t *testing.T, c carrier) *rig {
	r := &rig{carrier: c, host: &host{t: t, hangs: make(chan context.Context, 1)}}
	var self *secure.Identity
	if c.tls {
		ca, err := pki.NewAuthority("test", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		role := secure.RoleStorage
		if c.unix {
			role = secure.RoleGateway
		}
		self, r.caller = issue(t, ca, secure.RoleStorage), issue(t, ca, role)
	}
	memory := buffer.NewPool().Share(16 << 20) // too little to spare any for windows
	if c.window {
		memory = buffer.NewPool().Share(128 << 20)
	}
	pipes := wire.NewPipeServer(nil)
	server := wire.NewBytesServer(wire.BytesConfig{Pieces: r.host, Stripes: r.host, Memory: memory, Pipes: pipes})
	inner := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { r.requests.Add(1); inner.ServeHTTP(w, req) })
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r.addr = port.Addr().String()
	socket, err := self.ListenLocal(r.addr, transport.LocalHost{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	go server.Serve(self.Listen(port))
	go server.Serve(socket)
	windows := mappedWindows(t)
	t.Cleanup(func() {
		defer pipes.Close()
		defer server.Close()
		await(t, "all buffers are free", func() bool { return memory.Used() == 0 && callersMemory.Used() == 0 })
		await(t, "all windows are unmapped", func() bool { return mappedWindows(t) <= windows })
	})
	return r
}

// connect returns a way to the host on which the carrier is ready. End checks that it leaves no connection.
func (r *rig) connect(t *testing.T) (_ face, _ *network, end func()) {
	n := &network{}
	if r.inProcess {
		return r.host, n, func() {}
	}
	peer := wire.Peer{Identity: r.caller, Dial: func(ctx context.Context, addr string) (conn net.Conn, err error) {
		if r.unix {
			conn, err = r.caller.DialLocal(ctx, addr, transport.LocalHost{})
		} else {
			conn, err = wire.DialTCP(ctx, addr)
		}
		if err != nil {
			return nil, err
		}
		return n.through(conn), nil
	}}
	if r.unix {
		peer.Identity = nil // DialLocal has done the handshake
	}
	conn := wire.DialPeer(r.addr, peer)
	if r.pipe {
		piped, shards, err := wire.DialHost(r.addr, r.addr, peer, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		shards.Close()
		conn = piped
	}
	to := conn.(face)
	await(t, "the carrier is ready", func() bool {
		before := r.requests.Load()
		err := to.ReadPiece(t.Context(), wire.PieceRead{Epoch: usual}, make([]byte, 1))
		return err == nil && (!r.pipe || r.requests.Load() == before)
	})
	return to, n, func() {
		conn.Close()
		await(t, "all connections are closed", func() bool { return n.open.Load() == 0 })
	}
}

func TestConformance(t *testing.T) {
	for _, c := range carriers {
		t.Run(c.name, func(t *testing.T) {
			r := startRig(t, c)
			for _, op := range operations {
				if op.can(c) {
					t.Run(op.name, func(t *testing.T) { r.conforms(t, op) })
				}
			}
		})
	}
}

func (r *rig) conforms(t *testing.T, op operation) {
	moved := r.carriesBytes(t, op)
	r.keepsCallsApart(t, op)
	r.endsHungCall(t, op)
	if r.inProcess {
		return // it has no connection
	}
	sampled := racetest.Scaled(integrationtest.Reduced(t), true)
	random, sampler := rand.New(rand.NewPCG(1, 2)), seedtest.Rand(t)
	for _, kind := range []faultKind{cut, flip, pause, cancel} {
		for _, d := range []direction{toHost, fromHost} {
			at := []int64{0, moved[d] - 1}
			for i := range *offsets {
				within := moved[d]
				if i%2 == 0 {
					within = min(within, 300) // in a header or the arguments
				}
				at = append(at, random.Int64N(within))
			}
			if sampled {
				at = []int64{at[sampler.IntN(len(at))]}
			}
			for _, offset := range at {
				r.survives(t, op, &fault{kind: kind, direction: d, offset: offset, reached: make(chan struct{}), resume: make(chan struct{})})
			}
		}
	}
}

// carriesBytes does the operation with each length. It returns the bytes that
// the first length moves in each direction.
func (r *rig) carriesBytes(t *testing.T, op operation) (moved [2]int64) {
	to, n, end := r.connect(t)
	defer end()
	for i, length := range r.lengths {
		n.arm(nil)
		before := r.requests.Load()
		if err := op.do(t.Context(), to, usual, length); err != nil {
			t.Fatalf("%d bytes: %v", length, err)
		}
		up, down := n.bytes[toHost].Load(), n.bytes[fromHost].Load()
		usedHTTP, usedSocket := r.requests.Load() > before, up+down >= int64(length)
		if !r.inProcess && (usedHTTP == r.pipe || usedSocket == r.window) {
			t.Fatalf("%d bytes took another carrier: HTTP %v, socket %v", length, usedHTTP, usedSocket)
		}
		if i == 0 {
			moved = [2]int64{toHost: up, fromHost: down}
		}
	}
	return moved
}

// keepsCallsApart repeats calls of all lengths at once, each with its own bytes.
func (r *rig) keepsCallsApart(t *testing.T, op operation) {
	to, _, end := r.connect(t)
	defer end()
	calls := racetest.Scaled(integrationtest.Scaled(t, len(r.lengths), 2), 2)
	if r.window {
		calls = racetest.Scaled(150, 30) // no checksum covers shared memory
	}
	var callers sync.WaitGroup
	for caller := range 8 {
		callers.Go(func() {
			for i := range calls {
				length := max(r.lengths[(caller+i)%len(r.lengths)]-caller, 1)
				if err := op.do(t.Context(), to, usual, length); err != nil {
					t.Errorf("%d bytes, beside other calls: %v", length, err)
					return
				}
			}
		})
	}
	callers.Wait()
}

// endsHungCall cancels a call for which the host waits, as for a hung disk.
func (r *rig) endsHungCall(t *testing.T, op operation) {
	to, _, end := r.connect(t)
	defer end()
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	ended := make(chan error, 1)
	go func() { ended <- op.do(ctx, to, hung, r.lengths[0]) }()
	onHost := <-r.host.hangs
	if err := op.do(t.Context(), to, usual, r.lengths[0]); err != nil {
		t.Errorf("beside a hung call: %v", err)
	}
	giveUp()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled call: %v", err)
	}
	await(t, "the call ends on the host", func() bool { return onHost.Err() != nil })
}

// survives does the operation with one fault, and then without.
func (r *rig) survives(t *testing.T, op operation, f *fault) {
	to, n, end := r.connect(t)
	defer end()
	what := fmt.Sprintf("%s at byte %d %v", f.kind, f.offset, f.direction)
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	n.arm(f)
	ended := make(chan error, 1)
	go func() { ended <- op.do(ctx, to, usual, r.lengths[0]) }()
	var err error
	select {
	case err = <-ended: // the fault has ended it, or it does not wait for that byte
		close(f.resume)
	case <-f.reached:
		if f.kind == cancel {
			giveUp()
			err = <-ended
			close(f.resume)
			break
		}
		if f.kind == pause && !r.pipe { // the calls of a pipe share its connection
			if err := op.do(t.Context(), to, usual, r.lengths[0]); err != nil {
				t.Errorf("beside a %s: %v", what, err)
			}
		}
		close(f.resume)
		err = <-ended
	}
	switch {
	case err == nil:
	case err == errWrong, f.kind == pause,
		f.kind == cut && !ashlar.Is(err, ashlar.Unavailable),
		f.kind == cancel && !errors.Is(err, context.Canceled):
		t.Errorf("%s: %v", what, err)
	}
	n.fault.Store(nil)
	// After a flip, the network is still going to end that connection.
	if err := op.do(t.Context(), to, usual, r.lengths[0]); err == errWrong || err != nil && f.kind != flip {
		t.Errorf("after a %s: %v", what, err)
	}
}
