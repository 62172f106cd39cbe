package placement

import (
	"context"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/internal/memorytest"
	"ashlar/internal/webproxy"
	"ashlar/placement/client"
)

// TestNoProxy: neither calls nor the engine's own traffic go through a web proxy
// of the environment. Go decides that once in a process, so the child has one.
// The names that it asks for are of a kind that is never looked up.
func TestNoProxy(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	if os.Getenv("ASHLAR_TEST_PROXY") != "" {
		behindProxy(t)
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
	child := exec.Command(os.Args[0], "-test.run=^TestNoProxy$")
	child.Env = append(os.Environ(), "ASHLAR_TEST_PROXY=1", "NO_PROXY=", "no_proxy=",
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

func behindProxy(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	c, err := client.New(client.Config{Members: []string{"p2.onion:7102"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Status(ctx); err == nil {
		t.Error("a status out of nowhere")
	}
	cfg := Config{
		Name: "p1", Dir: memorytest.Dir(t), Cluster: "test", ListenPeer: "127.0.0.1:0",
		Peers: map[string]string{"p1": "http://127.0.0.1:7101", "p2": "http://p2.onion:7101"},
		RPC:   map[string]string{"p1": "127.0.0.1:7102", "p2": "p2.onion:7102"},
	}
	var removed atomic.Bool
	engine, err := startEngine(ctx, &cfg, nil, false, slog.New(slog.DiscardHandler), &removed)
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	defer engine.Server.HardStop()
	if proxy, err := webproxy.For(httptest.NewRequest("POST", "http://hook.onion/", nil)); proxy == nil || os.Getenv("NO_PROXY") != "" {
		t.Errorf("beside a member, webhooks get the proxy %v (%v), and child processes NO_PROXY=%s", proxy, err, os.Getenv("NO_PROXY"))
	}
	webproxy.Exempt("http://own.onion:9000")
	if proxy, _ := webproxy.For(httptest.NewRequest("PUT", "http://own.onion:9000/bucket", nil)); proxy != nil {
		t.Error("the process reaches its own gateway through the proxy")
	}
	<-ctx.Done() // it looks for p2 meanwhile
}
