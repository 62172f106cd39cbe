package client

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/meta"
	"ashlar/daemon/transport"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
)

// neighbour is a daemon on the test's server that notes which ports are reached through the network.
type neighbour struct {
	wire.Shards
	m       *topology.Map
	serve   map[string]func(net.Listener) error
	network atomic.Int32 // viaData and viaRPC
}

func (*neighbour) Get(context.Context, ashlar.ShardID, []byte) (meta.Row, error) {
	return meta.Row{}, nil
}

const (
	viaData = 1 << iota
	viaRPC
)

type notingListener struct {
	net.Listener
	accepted *atomic.Int32
	port     int32
}

func (l notingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.accepted.Or(l.port)
	}
	return conn, err
}

var noCertificate *secure.Identity

func startNeighbour(t *testing.T) *neighbour {
	data, rpc := listen(t), listen(t)
	host := topology.Host{ID: 1, Name: "a1", State: topology.HostUp, Addr: data.Addr().String(), RPC: rpc.Addr().String()}
	n := &neighbour{m: &topology.Map{Cluster: ashlar.ClusterID{7}, Hosts: []topology.Host{host}}}
	httpServer := wire.NewBytesServer(wire.BytesConfig{Stripes: sink{}, Memory: buffer.NewPool().Share(ashlar.MiB)})
	grpcServer := grpc.NewServer(noCertificate.LocalServerOptions(wire.ShardsRules)...)
	wire.RegisterShards(grpcServer, n)
	t.Cleanup(func() { httpServer.Close(); grpcServer.Stop() })
	n.serve = map[string]func(net.Listener) error{host.Addr: httpServer.Serve, host.RPC: grpcServer.Serve}
	go httpServer.Serve(notingListener{data, &n.network, viaData})
	go grpcServer.Serve(notingListener{rpc, &n.network, viaRPC})
	return n
}

func (n *neighbour) self() transport.LocalHost {
	return transport.LocalHost{Cluster: n.m.Cluster, Host: 1}
}

func (n *neighbour) openSockets(t *testing.T, as transport.LocalHost) {
	for addr, serve := range n.serve {
		ln, err := noCertificate.ListenLocal(addr, as, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		go serve(ln)
	}
}

func (n *neighbour) gateway(t *testing.T, only string) *Hosts {
	h := NewHosts(func() *topology.Map { return n.m }).Local(only, slog.New(slog.DiscardHandler))
	t.Cleanup(h.Close)
	return h
}

func callBothPorts(t *testing.T, h *Hosts) {
	t.Helper()
	stripes, err1 := h.Stripes(1)
	shards, err2 := h.Shards(1)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	_, err := shards.Get(t.Context(), 0, []byte("key")) // by gRPC: this host serves no pipes
	if err := errors.Join(err, stripes.DeleteStripes(t.Context(), ashlar.BucketID{}, "", nil)); err != nil {
		t.Fatal(err)
	}
}

func TestSocketGrantsAGatewaysPermissions(t *testing.T) {
	n := startNeighbour(t)
	n.openSockets(t, n.self())
	h := n.gateway(t, "")
	callBothPorts(t, h)
	pieces, _ := h.Pieces(1)
	shards, _ := h.Shards(1)
	for call, err := range map[string]error{
		"put":      pieces.PutPiece(t.Context(), &wire.Piece{}),
		"get":      pieces.GetPiece(t.Context(), wire.PieceRange{}, make([]byte, 1)),
		"delete":   pieces.DeletePiece(t.Context(), ashlar.DiskID{}, 0, wire.PieceID{}),
		"snapshot": shards.InstallSnapshot(t.Context(), &wire.SnapshotChunk{}),
	} {
		if err == nil || !strings.Contains(err.Error(), "this needs a certificate with the role storage") {
			t.Errorf("%s: %v", call, err)
		}
	}
	if n.network.Load() != 0 || h.LocalHosts() != 1 {
		t.Errorf("ports %02b through the network, %d local hosts", n.network.Load(), h.LocalHosts())
	}
}

func TestOnlyTheWantedHostsSocketIsUsed(t *testing.T) {
	for name, c := range map[string]struct {
		as   transport.LocalHost
		only string
	}{
		"another host":    {as: transport.LocalHost{Cluster: ashlar.ClusterID{7}, Host: 2}},
		"another cluster": {as: transport.LocalHost{Cluster: ashlar.ClusterID{8}, Host: 1}},
		"turned off":      {as: transport.LocalHost{Cluster: ashlar.ClusterID{7}, Host: 1}, only: "none"},
	} {
		n := startNeighbour(t)
		n.openSockets(t, c.as)
		h := n.gateway(t, c.only)
		callBothPorts(t, h)
		if n.network.Load() != viaData|viaRPC || h.LocalHosts() != 0 {
			t.Errorf("%s: ports %02b through the network, %d local hosts", name, n.network.Load(), h.LocalHosts())
		}
	}
}

func TestGatewayReturnsToTheSocket(t *testing.T) {
	n := startNeighbour(t)
	h := n.gateway(t, "a1")
	callBothPorts(t, h)
	if n.network.Load() != viaData|viaRPC || h.LocalHosts() != 0 {
		t.Fatalf("ports %02b through the network, %d local hosts", n.network.Load(), h.LocalHosts())
	}
	before, _ := h.Shards(1)
	n.openSockets(t, n.self())
	for end, now := time.Now().Add(time.Minute), before; now == before; now, _ = h.Shards(1) {
		time.Sleep(10 * time.Millisecond)
		if time.Now().After(end) {
			t.Fatal("the gateway keeps its connections through the network")
		}
	}
	n.network.Store(0)
	callBothPorts(t, h)
	if n.network.Load()&viaRPC != 0 || h.LocalHosts() != 1 {
		t.Errorf("ports %02b through the network, %d local hosts", n.network.Load(), h.LocalHosts())
	}
	if _, err := before.Get(t.Context(), 0, []byte("key")); err != nil {
		t.Errorf("a call on the replaced connection: %v", err)
	}
}

const strangerVariable = "ASHLAR_TEST_STRANGER"

// TestStranger is the child of TestAnotherUserIsRejected. It follows the protocol of a gateway
// without certificates, and prints what it gets; then it holds the name of a daemon's socket.
func TestStranger(t *testing.T) {
	dial, squat, ok := strings.Cut(os.Getenv(strangerVariable), " ")
	if !ok {
		return
	}
	if err := syscall.Setuid(54321); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("unix", "@ashlar/"+dial)
	if err != nil {
		t.Fatal(err)
	}
	conn.Write([]byte("L"))
	if n, _ := conn.Read(make([]byte, 1)); n > 0 {
		t.Fatal("the daemon greeted another user")
	}
	ln, err := net.Listen("unix", "@ashlar/"+squat)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	os.Stdout.WriteString("ready")
	io.Copy(io.Discard, os.Stdin)
}

func TestAnotherUserIsRejected(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("only root can run a process as another user")
	}
	n, squatted := startNeighbour(t), startNeighbour(t)
	n.openSockets(t, n.self())
	child := exec.Command(os.Args[0], "-test.run=^TestStranger$", "-test.timeout=1m")
	child.Env = append(os.Environ(), strangerVariable+"="+n.m.Hosts[0].Addr+" "+squatted.m.Hosts[0].Addr)
	in, _ := child.StdinPipe()
	out, _ := child.StdoutPipe()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()
	defer in.Close()
	said := make([]byte, len("ready"))
	io.ReadFull(out, said)
	if string(said) != "ready" {
		rest, _ := io.ReadAll(out)
		t.Fatalf("%s%s", said, rest)
	}
	_, err := noCertificate.DialLocal(t.Context(), squatted.m.Hosts[0].Addr, squatted.self())
	if err == nil || !strings.Contains(err.Error(), "uid 54321") {
		t.Errorf("the socket of another user: %v", err)
	}
	h := squatted.gateway(t, "")
	callBothPorts(t, h)
	if h.LocalHosts() != 0 {
		t.Error("the gateway uses the socket of another user")
	}
}
