package wire_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"ashlar/daemon/wire"
)

// TestConnectionToADeadHostEnds: a connection on which nothing is acknowledged ends
// within seconds, whatever pings the other side allows.
func TestConnectionToADeadHostEnds(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer() // as the first release: one ping in 5 minutes
	shards := &modelShards{}
	wire.RegisterShards(server, shards)
	go server.Serve(listener) // ends with Stop
	t.Cleanup(server.Stop)
	var dialed atomic.Pointer[net.TCPConn]
	conn, err := wire.DialShards(listener.Addr().String(), grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
		if err == nil {
			dialed.Store(c.(*net.TCPConn))
		}
		return c, err
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	shards.fail = context.Canceled // any response will do
	conn.Get(within(t, 10*time.Second), 1, []byte("k"))
	raw, err := dialed.Load().SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	millis := 0
	if cerr := raw.Control(func(fd uintptr) {
		millis, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	}); cerr != nil || err != nil {
		t.Fatal(cerr, err)
	}
	if millis <= 0 || millis > 10_000 {
		t.Errorf("unacknowledged data is kept for %d ms", millis)
	}
}

// TestNoProxy: what the environment says of a web proxy is not for the traffic
// between hosts. The child process has a proxy in its environment; the name that
// it dials is of a kind that is never looked up.
func TestNoProxy(t *testing.T) {
	if os.Getenv("HTTPS_PROXY") != "" && os.Getenv("ASHLAR_TEST_DIAL") != "" {
		conn, err := wire.DialShards("host.onion:7201")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Get(within(t, 2*time.Second), 1, []byte("k")); err == nil {
			t.Error("a response out of nowhere")
		}
		return
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	done := make(chan struct{})
	go func() { // ends with Close
		defer close(done)
		for {
			c, err := proxy.Accept()
			if err != nil {
				return
			}
			asked.Add(1)
			c.Close()
		}
	}()
	child := exec.Command(os.Args[0], "-test.run=^TestNoProxy$", "-test.v")
	child.Env = append(os.Environ(), "ASHLAR_TEST_DIAL=1", "NO_PROXY=", "no_proxy=",
		"HTTPS_PROXY=http://"+proxy.Addr().String(), "HTTP_PROXY=http://"+proxy.Addr().String())
	out, err := child.CombinedOutput()
	proxy.Close()
	<-done
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if n := asked.Load(); n > 0 {
		t.Errorf("the proxy was asked %d times", n)
	}
}
