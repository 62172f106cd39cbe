package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// changing sends a full map, then a change of it, then one of another map.
type changing struct {
	fake
	asked chan *wire.WatchRequest
}

func (f *changing) Watch(req *wire.WatchRequest, s wire.Placement_WatchServer) error {
	f.asked <- req
	last := []byte(nil)
	for epoch := max(4, req.GetEpoch()+1); epoch < 7; epoch++ {
		next, err := proto.Marshal(mapOf(epoch))
		if err != nil {
			return err
		}
		change := wire.Change(last, next)
		last = next
		if epoch == 6 && !change.GetWhole() {
			change.Sum++
		}
		if err := s.Send(&wire.WatchReply{Change: change}); err != nil {
			return err
		}
	}
	<-s.Context().Done()
	return nil
}

// TestChangeThatDoesNotFit: the client asks for a full map and continues.
func TestChangeThatDoesNotFit(t *testing.T) {
	f := &changing{asked: make(chan *wire.WatchRequest, 9)}
	c := newClient(t, serve(t, f))
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	if _, err := c.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Epoch == 6 }); err != nil {
		t.Error(err)
	}
	if first, second := <-f.asked, <-f.asked; first.GetEpoch() != 0 || !first.GetChanges() || second.GetEpoch() != 5 || second.GetSum() != 0 {
		t.Errorf("asked with %v, then with %v", first, second)
	}
	cancel()
	<-done
}

func TestAMapThatAwaitsItsMigrationIsIgnored(t *testing.T) {
	c := newClient(t, serve(t, &fake{}))
	at := func(epoch ashlar.Epoch, level topology.Level) *topology.Map {
		return &topology.Map{Epoch: epoch, Level: level, Hosts: []topology.Host{{ID: 1}}}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for level := range topology.LevelMin {
		c.take(at(1, level), nil)
		if m, err := c.Wait(ended, func(m *topology.Map) bool { return m != nil }); !errors.Is(err, ErrUnmigrated) {
			t.Errorf("level %d: %+v, %v", level, m, err)
		}
	}
	c.take(at(2, topology.LevelMin), nil)
	c.take(at(3, topology.LevelMin-1), nil) // a member of version 5 has been elected
	if m := c.Map(); m == nil || m.Epoch != 2 {
		t.Errorf("the client has %+v", m)
	}
	if !c.isBehind() {
		t.Error("the client takes its map for the newest")
	}
	c.take(at(4, topology.LevelMin), nil)
	c.take(at(3, topology.LevelMin-1), nil) // from a member that lags
	if c.isBehind() {
		t.Error("an older map makes the client wait")
	}
}
