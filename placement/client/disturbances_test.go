package client

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

func mapWithDisks(epoch ashlar.Epoch) *topology.Map {
	return &topology.Map{
		Epoch:  epoch,
		Level:  topology.CurrentLevel(),
		Hosts:  []topology.Host{{ID: 1}, {ID: 2}},
		Disks:  []topology.Disk{{Host: 1, Doubt: 3}, {Host: 2}},
		Groups: []topology.Group{{Disks: []topology.DiskNum{0}}},
	}
}

func TestWhichMapsAreDisturbances(t *testing.T) {
	for name, tt := range map[string]struct {
		edit func(*topology.Map)
		want uint64
	}{
		"group moves":      {func(m *topology.Map) { m.Groups[0] = topology.Group{Disks: []topology.DiskNum{1}, Moved: 8} }, 0},
		"drain":            {func(m *topology.Map) { m.Disks[0].Drain = true }, 0},
		"doubt ends":       {func(m *topology.Map) { m.Disks[0].Doubt = 0 }, 0},
		"restart":          {func(m *topology.Map) { m.Hosts[1].Boot[0]++ }, 1},
		"host offline":     {func(m *topology.Map) { m.Hosts[1].State = topology.HostDown }, 1},
		"host was offline": {func(m *topology.Map) { m.Hosts[1].Since = time.Now() }, 1},
		"disk offline":     {func(m *topology.Map) { m.Disks[1].State = topology.DiskFailed }, 1},
		"disk was offline": {func(m *topology.Map) { m.Disks[1].Since = time.Now() }, 1},
		"doubt":            {func(m *topology.Map) { m.Disks[1].Doubt = 8 }, 1},
		"skipped doubt":    {func(m *topology.Map) { m.Disks[1].Sequence = 5 }, 1},
		"other host":       {func(m *topology.Map) { m.Disks[1].Host = 1 }, 1},
		"fewer disks":      {func(m *topology.Map) { m.Disks = m.Disks[:1] }, 1},
	} {
		c, next := newClient(t, "127.0.0.1:1"), mapWithDisks(8)
		tt.edit(next)
		c.take(mapWithDisks(7), nil)
		c.take(next, nil)
		if got, _ := c.Disturbances(); got != tt.want {
			t.Errorf("%s: %d disturbances, want %d", name, got, tt.want)
		}
	}
}

// scriptedMember serves one watch at a time. Like a real member, it sends only maps that are newer
// than the request's epoch, and otherwise signs of life.
type scriptedMember struct {
	grpc.ClientConnInterface
	grpc.ClientStream
	epochs chan uint64 // what the member has at its next message; 0 ends the watch
	ctx    context.Context
	seen   uint64
}

func (m *scriptedMember) NewStream(ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m.ctx = ctx
	return m, nil
}

func (m *scriptedMember) CloseSend() error { return nil }

func (m *scriptedMember) SendMsg(req any) error {
	m.seen = req.(*wire.WatchRequest).GetEpoch()
	return nil
}

func (m *scriptedMember) RecvMsg(reply any) error {
	select {
	case <-m.ctx.Done():
		return m.ctx.Err()
	case epoch := <-m.epochs:
		if epoch == 0 {
			return io.EOF
		}
		if epoch <= m.seen {
			return nil
		}
		encoded, err := proto.Marshal(mapOf(epoch))
		m.seen, reply.(*wire.WatchReply).Change = epoch, wire.Change(nil, encoded)
		return err
	}
}

func TestDisturbancesOfTheWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &scriptedMember{epochs: make(chan uint64)}
		c, err := New(Config{Members: []string{"member"}, Dial: func(string) grpc.ClientConnInterface { return m }})
		if err != nil {
			t.Fatal(err)
		}
		go c.Run(t.Context())
		expect := func(after string, count uint64, complete bool) {
			t.Helper()
			synctest.Wait()
			if n, ok := c.Disturbances(); n != count || ok != complete {
				t.Fatalf("after %s: got %d and %t, want %d and %t", after, n, ok, count, complete)
			}
		}
		expect("the start", 0, false)
		for i := range uint64(10) {
			m.epochs <- 5 + i/5
			time.Sleep(wire.AliveEvery)
			expect("maps and signs of life", 0, true)
		}
		m.epochs <- 0
		expect("the end of the watch", 1, false)
		m.epochs <- 6
		expect("a new watch of the same map", 1, true)
		time.Sleep(time.Minute)
		expect("silence, and watches without a response", 2, false)
		m.epochs <- 4
		m.epochs <- 5
		expect("a restore of the quorum", 2, false)
		m.epochs <- 7
		expect("a newer map", 2, true)
	})
}
