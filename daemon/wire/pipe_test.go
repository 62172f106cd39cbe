package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/transport"
	secure "ashlar/placement/wire"
)

// pipedHost is a host behind both listeners. Calls about the disk or the key "hung" wait for their end.
type pipedHost struct {
	*recorder
	Shards
	model meta.Store

	pipes    *PipeServer
	other    atomic.Int32 // calls that came another way than through a pipe
	hung     chan context.Context
	released atomic.Bool // nothing hangs any more
	class    atomic.Int32
}

// pipeCallsMax is how many calls package transport lets wait in one pipe.
const pipeCallsMax = 512

var hungDisk = ashlar.DiskID{'h'}

func (h *pipedHost) hang(ctx context.Context) error {
	h.hung <- ctx
	<-ctx.Done()
	return ashlar.E("test", "", ashlar.Unavailable, ctx.Err())
}

func (h *pipedHost) GetPiece(ctx context.Context, r PieceRange, dst []byte) error {
	h.class.Store(int32(ashlar.IOClassOf(ctx)))
	if r.Disk == hungDisk && !h.released.Load() {
		return h.hang(ctx)
	}
	return h.recorder.GetPiece(ctx, r, dst)
}

func (h *pipedHost) ReadPiece(ctx context.Context, r PieceRead, dst []byte) error {
	return h.GetPiece(ctx, PieceRange{Disk: r.Disk, Off: r.Off}, dst)
}

func (h *pipedHost) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return h.model.Get(ctx, shard, key)
}

func (h *pipedHost) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return h.model.Scan(ctx, shard, req)
}

func (h *pipedHost) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	err := h.model.Commit(ctx, shard, txn)
	if len(txn.Puts) > 0 && string(txn.Puts[0].Key) == "hung" && !h.released.Load() {
		return h.hang(ctx)
	}
	return err
}

type pipeSetup int

const (
	asHost pipeSetup = iota
	asGateway
	toOlder
)

// startPiped returns a host and its connections. Unless the host is older, their pipe is open.
func startPiped(t *testing.T, how pipeSetup) (*pipedHost, *bytesConn, ShardsConn) {
	t.Helper()
	h := &pipedHost{recorder: &recorder{data: []byte("piece")}, model: metatest.NewModel(), hung: make(chan context.Context, 2*pipeCallsMax)}
	if how != toOlder {
		h.pipes = NewPipeServer(h)
		t.Cleanup(func() { h.pipes.Close() })
	}
	web := NewBytesServer(BytesConfig{Pieces: h, Stripes: h, Memory: buffer.NewPool().Share(8 * ashlar.MiB), Pipes: h.pipes})
	inner := web.Handler
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) != transport.PipeCall {
			h.other.Add(1)
		}
		inner.ServeHTTP(w, r)
	})
	rpc := grpc.NewServer(append(ShardsServerOptions(), grpc.UnaryInterceptor(
		func(ctx context.Context, m any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			h.other.Add(1)
			return next(ctx, m)
		}))...)
	RegisterShards(rpc, h)
	first, err1 := net.Listen("tcp", "127.0.0.1:0")
	second, err2 := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	var peer Peer
	if how == asGateway {
		var none *secure.Identity
		local, err := none.ListenLocal(first.Addr().String(), transport.LocalHost{}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		go web.Serve(local)
		peer.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return none.DialLocal(ctx, addr, transport.LocalHost{})
		}
	}
	go web.Serve(first)
	go rpc.Serve(second)
	conn, shards, err := DialHost(first.Addr().String(), second.Addr().String(), peer)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); shards.Close(); web.Close(); rpc.Stop() })
	b := conn.(*bytesConn)
	for end := time.Now().Add(time.Minute); how != toOlder && sendMalformed(t.Context(), b, packetCommit) == transport.ErrNoPipe; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("no pipe opens")
		}
	}
	return h, b, shards
}

// sendMalformed makes a call in the pipe that reaches neither disks nor rows.
func sendMalformed(ctx context.Context, b *bytesConn, kind transport.PacketType) error {
	_, err := b.link.Send(ctx, transport.Call{Packet: kind, PipeOnly: true, Args: []byte{0xff}}, nil, 0)
	return err
}

func putRow(key string) *meta.Txn {
	return &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: []byte(key), Value: []byte("v")}}}
}

func TestShardsKeepTheStorePromisesOverAPipe(t *testing.T) {
	metatest.Run(t, func(t *testing.T) meta.Store {
		_, _, shards := startPiped(t, asHost)
		return shards
	})
}

func TestShortCallsShareAPipe(t *testing.T) {
	for _, c := range []struct {
		how    pipeSetup
		bytes  int
		others int32
	}{{asHost, 0, 0}, {asHost, 4112, 0}, {asHost, transport.PipeBytesMax, 0}, {asHost, transport.PipeBytesMax + 1, 5}, {toOlder, 4112, 7}} {
		h, b, shards := startPiped(t, c.how)
		ctx, data := ashlar.WithIOClass(t.Context(), ashlar.IORepair), randomBytes(c.bytes, 1)
		piece, got, direct := aPiece(data), make([]byte, c.bytes), make([]byte, c.bytes)
		write := WriteRequest{Key: "k", Part: 3, Bytes: int64(c.bytes), Epoch: 4, Ack: AckAll, TagBytes: 16, Class: "COLD", NoHandoff: true}
		read := ReadRequest{Key: "k", Extents: []ashlar.Extent{anExtent(9)}, Length: uint64(c.bytes), Epoch: 4}
		ext, err := b.WriteStripes(ctx, write, bytes.NewReader(data))
		err = errors.Join(err, b.PutPiece(ctx, piece), b.GetPiece(ctx, PieceRange{}, got), b.ReadPiece(ctx, PieceRead{}, direct),
			shards.Commit(ctx, 0, putRow("k")))
		row, errRow := shards.Get(ctx, 0, []byte("k"))
		stream, errRead := b.ReadStripes(ctx, read)
		if err := errors.Join(err, errRow, errRead); err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		body, err := io.ReadAll(stream)
		stream.Close()
		if err != nil || !bytes.Equal(body, data) || !bytes.Equal(got, data) || !bytes.Equal(direct, data) || string(row.Value) != "v" {
			t.Errorf("%+v: other bytes came back, or %v", c, err)
		}
		piece.Data = nil
		if h.write != write || ext != anExtent(uint64(c.bytes)) || !reflect.DeepEqual(h.read, read) || !reflect.DeepEqual(&h.piece, piece) {
			t.Errorf("%+v: the host got %+v, %+v and %+v", c, h.write, h.read, h.piece)
		}
		if h.other.Load() != c.others || h.class.Load() != int32(ashlar.IORepair) || !h.deadline {
			t.Errorf("%+v: %d calls came another way; class %d, deadline %v", c, h.other.Load(), h.class.Load(), h.deadline)
		}
	}
}

func TestAPipeTellsTheFlagOfAPutFromItsData(t *testing.T) {
	h, b, _ := startPiped(t, asHost)
	for _, data := range [][]byte{nil, {1}, {1, 1, 2}} {
		piece := aPiece(data)
		for _, piece.Unawaited = range []bool{true, false} {
			if err := b.PutPiece(t.Context(), piece); err != nil || h.piece.Unawaited != piece.Unawaited || h.other.Load() != 0 {
				t.Errorf("%x, unawaited %t: %+v arrived, %v", data, piece.Unawaited, h.piece, err)
			}
		}
	}
}

func TestWriteRequestTravelsWholeThroughAPipe(t *testing.T) {
	if n := reflect.TypeFor[WriteRequest]().NumField(); n != 11 { // Expected and Pace are left out; see writeOptions
		t.Errorf("WriteRequest has %d fields: writeOptions needs a new packet type for more", n)
	}
}

func TestPipeReportsFailures(t *testing.T) {
	h, b, shards := startPiped(t, asHost)
	ctx, damaged := t.Context(), aPiece([]byte("x"))
	damaged.Sum++
	_, short := b.WriteStripes(ctx, WriteRequest{Bytes: 2}, bytes.NewReader([]byte("x")))
	_, long := b.WriteStripes(ctx, WriteRequest{Bytes: 2}, bytes.NewReader([]byte("xyz")))
	_, missing := shards.Get(ctx, 0, []byte("k"))
	corrupt := b.PutPiece(ctx, damaged)
	if err := b.GetPiece(ctx, PieceRange{Off: 99}, nil); !ashlar.Is(err, ashlar.Unavailable) { // the double panics
		t.Errorf("a call that panics: %v", err)
	}
	h.mu.Lock()
	h.err = ashlar.E("test", "", ashlar.Full, nil)
	h.mu.Unlock()
	for i, c := range []struct {
		err  error
		want ashlar.Kind
	}{{short, ashlar.Invalid}, {long, ashlar.Invalid}, {missing, ashlar.NotFound}, {corrupt, ashlar.Corrupt}, {b.PutPiece(ctx, aPiece(nil)), ashlar.Full}} {
		if !ashlar.Is(c.err, c.want) {
			t.Errorf("call %d: %v, want %v", i, c.err, c.want)
		}
	}
	for kind := packetGetRow; int(kind) < len(pipeCalls); kind++ {
		if err := sendMalformed(ctx, b, kind); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("%s with malformed arguments: %v", pipeCalls[kind].name, err)
		}
	}
	if err := sendMalformed(ctx, b, 200); err != transport.ErrNoPipe {
		t.Errorf("a call of a later release: %v", err)
	}
	if h.other.Load() != 0 {
		t.Error("a call that failed was repeated")
	}
}

func TestCallsWithHeadersAvoidThePipe(t *testing.T) {
	h, _, shards := startPiped(t, asHost)
	for i, view := range []meta.Store{BindRelay(shards, 2), BindImport(shards, ashlar.ID{1}), meta.Bind(shards, meta.Options{Unjournaled: true})} {
		if _, err := view.Get(t.Context(), 0, []byte("k")); !ashlar.Is(err, ashlar.NotFound) || int(h.other.Load()) != i+1 {
			t.Errorf("call %d: %v, and %d calls through gRPC", i, err, h.other.Load())
		}
	}
}

func TestHungCallsDelayNoOthers(t *testing.T) {
	h, b, shards := startPiped(t, asHost)
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	var served []context.Context
	for _, c := range []struct{ hung, others int }{{pipeCallsMax - 1, 0}, {pipeCallsMax, 2}} {
		for len(served) < c.hung {
			callers.Go(func() {
				if err := b.GetPiece(ctx, PieceRange{Disk: hungDisk}, nil); !errors.Is(err, context.Canceled) {
					t.Errorf("a hung call ended with %v", err)
				}
			})
			served = append(served, <-h.hung)
		}
		err := errors.Join(b.GetPiece(ctx, PieceRange{}, make([]byte, 5)), shards.Commit(ctx, 0, putRow("k")))
		if err != nil || int(h.other.Load()) != c.others {
			t.Errorf("beside %d hung calls: %v, and %d calls came another way", c.hung, err, h.other.Load())
		}
	}
	cancel()
	callers.Wait()
	for _, ctx := range served {
		<-ctx.Done()
		if ctx.Err() != context.Canceled {
			t.Fatalf("on the host a cancelled call ended with %v", ctx.Err())
		}
	}
}

func TestLostPipeRepeatsReadsButNoCommit(t *testing.T) {
	h, b, shards := startPiped(t, asHost)
	read, commit := make(chan error), make(chan error)
	go func() { read <- b.GetPiece(t.Context(), PieceRange{Disk: hungDisk}, make([]byte, 5)) }()
	go func() { commit <- shards.Commit(t.Context(), 0, putRow("hung")) }()
	<-h.hung
	<-h.hung
	h.released.Store(true)
	h.pipes.Close()
	if err := <-commit; !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("a commit without a response: %v", err)
	}
	if err := <-read; err != nil || h.other.Load() != 1 {
		t.Errorf("the read: %v, after %d calls the other way", err, h.other.Load())
	}
	if err := shards.Commit(t.Context(), 0, putRow("k")); err != nil {
		t.Errorf("the next commit: %v", err)
	}
}

// The Unix socket gives its callers the role of a gateway.
func TestPipeKeepsTheRoles(t *testing.T) {
	h, b, shards := startPiped(t, asGateway)
	ctx := t.Context()
	for i, err := range []error{b.PutPiece(ctx, aPiece(nil)), b.GetPiece(ctx, PieceRange{}, nil)} {
		if !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("call %d about a piece: %v", i, err)
		}
	}
	if err := errors.Join(b.ReadPiece(ctx, PieceRead{}, nil), shards.Commit(ctx, 0, putRow("k"))); err != nil || h.other.Load() != 0 {
		t.Errorf("a gateway's calls: %v, and %d came another way", err, h.other.Load())
	}
}
