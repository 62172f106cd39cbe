package client

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// lossy forwards connections to addr, and drops their bytes while cut is set.
func lossy(t *testing.T, addr string, cut *atomic.Bool) string {
	ln := listen(t)
	pipe := func(to, from net.Conn) {
		defer to.Close()
		for buf, dropped := make([]byte, 4096), false; ; {
			n, err := from.Read(buf)
			if err != nil || dropped && !cut.Load() {
				return
			}
			if dropped = cut.Load(); !dropped {
				to.Write(buf[:n]) // the next read fails too
			}
		}
	}
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", addr)
			if err != nil {
				in.Close()
				continue
			}
			go pipe(out, in)
			go pipe(in, out)
		}
	}()
	return ln.Addr().String()
}

// sink is a coordinator that stores nothing.
type sink struct{ wire.Stripes }

func (sink) WriteStripes(_ context.Context, _ wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	n, err := io.Copy(io.Discard, body)
	return ashlar.Extent{Bytes: uint64(n)}, err
}

func (sink) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

// The gateway alone is cut from the host that leads the shard and is the first of the group.
func TestCallsGoAroundALinkThatIsDown(t *testing.T) {
	integrationtest.Slow(t, "waits for real connections to time out")
	t.Parallel()
	shards, inside := newMetaHosts(), metaMap()
	shards.leader, shards.hint = 1, 1
	peers := NewHosts(func() *topology.Map { return inside })
	defer peers.Close()
	pool := buffer.NewPool()
	for i := range inside.Hosts {
		h, data, rpc := &inside.Hosts[i], listen(t), listen(t)
		h.Addr, h.RPC = data.Addr().String(), rpc.Addr().String()
		inside.Disks = append(inside.Disks, topology.Disk{Host: h.ID})
		inside.Groups[0].Disks = append(inside.Groups[0].Disks, topology.DiskNum(i))
		web, server := wire.NewBytesServer(wire.BytesConfig{Stripes: sink{}, Memory: pool.Share(ashlar.MiB)}), grpc.NewServer()
		wire.RegisterShards(server, peers.Relay(h.ID, metaHost{c: shards, id: h.ID}))
		go web.Serve(data)
		go server.Serve(rpc)
		defer web.Close()
		defer server.Stop()
	}
	var cut atomic.Bool
	outside := inside.Clone()
	outside.Hosts[0].Addr, outside.Hosts[0].RPC = lossy(t, inside.Hosts[0].Addr, &cut), lossy(t, inside.Hosts[0].RPC, &cut)
	maps := func() *topology.Map { return outside }
	hosts := NewHosts(maps)
	defer hosts.Close()
	rows, bodies := NewMeta(maps, hosts.Shards).Over(hosts), NewStripes(maps, hosts.Stripes, "").Avoid(hosts.Lags)

	ctx := metaCtx(t, 50*time.Second) // less than a stream may stall on a link that is up
	commit := func() {
		if err := rows.Commit(ctx, 0, putOne()); err != nil {
			t.Errorf("commit: %v", err)
		}
	}
	write := func() {
		if ext, err := bodies.WriteStripes(ctx, wire.WriteRequest{Key: "k", Bytes: 4}, bytes.NewReader([]byte("body"))); err != nil || ext.Bytes != 4 {
			t.Errorf("write: %+v, %v", ext, err)
		}
	}
	unreachable := func(want ...ashlar.HostID) {
		for !slices.Equal(hosts.Unreachable(), want) {
			_ = ashlar.Sleep(ctx, 20*time.Millisecond)
			if ctx.Err() != nil {
				t.Fatalf("unreachable: %v, want %v", hosts.Unreachable(), want)
			}
		}
	}
	commit()
	write()

	cut.Store(true)
	written := make(chan struct{})
	go func() { write(); close(written) }()
	commit() // before the link is known to be down
	<-written
	unreachable(1)
	for ; !hosts.Lags(1) || rows.detour(1) == 1; time.Sleep(10 * time.Millisecond) {
		if ctx.Err() != nil { // each port has its own probes
			t.Fatal("the host is still asked first")
		}
	}
	if row, err := rows.Get(ctx, 0, []byte("k")); err != nil || string(row.Value) != "v" {
		t.Errorf("get: %+v, %v", row, err)
	}
	if page, err := rows.Scan(ctx, 0, meta.ScanRequest{}); err != nil || len(page.Rows) != 1 {
		t.Errorf("scan: %+v, %v", page, err)
	}

	cut.Store(false)
	unreachable()
}

// A host of this process opens no listener, but may have been dialled before it started.
func TestHostOfThisProcessIsNotProbed(t *testing.T) {
	m, closed := metaMap(), listen(t)
	m.Hosts[0].Addr, m.Hosts[0].RPC = closed.Addr().String(), closed.Addr().String()
	closed.Close()
	hosts := NewHosts(func() *topology.Map { return m })
	defer hosts.Close()
	if _, err := hosts.Shards(1); err != nil {
		t.Fatal(err)
	}
	if hosts.probe(t.Context(), link{1, portShards}, probeMax) {
		t.Error("a closed port responds")
	}
	hosts.Direct(1, struct{ Host }{})
	if !hosts.probe(t.Context(), link{1, portShards}, probeMax) {
		t.Error("the link to a host of this process is down")
	}
}
