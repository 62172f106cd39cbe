package placement

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// newerMap waits for a message with a map or a change.
func newerMap(t *testing.T, w wire.Placement_WatchClient) *wire.WatchReply {
	t.Helper()
	for {
		reply, err := w.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if reply.GetMap() != nil || reply.GetChange() != nil {
			return reply
		}
	}
}

// TestWatchersGetChanges: one that understands them gets little when little changes, also if it comes
// back; one that does not ask for them gets full maps.
func TestWatchersGetChanges(t *testing.T) {
	t.Parallel()
	cfg := alone(t)
	// The labelled host sends one heartbeat. If it went offline, that change would contain its label.
	cfg.New.DownAfter, cfg.New.OutAfter = Duration(time.Hour), Duration(time.Hour)
	m := lead(t, cfg)
	label(t, m, 1<<20, 1)
	rpc, err := m.peer("p1")
	if err != nil {
		t.Fatal(err)
	}
	watch := func(req *wire.WatchRequest) wire.Placement_WatchClient {
		req.Service = &wire.Service{Level: uint32(topology.CurrentLevel())}
		w, err := rpc.Watch(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return w
	}
	older, newer := watch(&wire.WatchRequest{}), watch(&wire.WatchRequest{Changes: true})
	newerMap(t, older)
	first := newerMap(t, newer)
	encoded, err := wire.Apply(first.GetChange(), nil)
	if err != nil || !first.GetChange().GetWhole() {
		t.Fatalf("the first map: %v", err)
	}
	had, err := wire.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	added, err := m.sched.Load().obey(t.Context(), func(s *state.Machine) error {
		_, err := s.Heartbeat(time.Now(), state.Heartbeat{Name: "b2", Zone: "z", Boot: ashlar.BootID{2}})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	again := watch(&wire.WatchRequest{Changes: true, Epoch: uint64(had.Epoch), Sum: wire.Sum(encoded)})
	stranger := watch(&wire.WatchRequest{Changes: true, Epoch: uint64(had.Epoch), Sum: 5})
	for name, w := range map[string]wire.Placement_WatchClient{"that stayed": newer, "that came back": again, "with another map": stranger} {
		for got, encoded := had, encoded; len(got.Hosts) != 2; { // the leader may have written other maps first
			reply, before := newerMap(t, w), got.Epoch
			if encoded, err = wire.Apply(reply.GetChange(), encoded); err == nil {
				got, err = wire.Decode(encoded)
			}
			if err != nil || got.Epoch <= before || before >= added {
				t.Fatalf("the watcher %s, after epoch %d: %v", name, before, err)
			}
			if size := proto.Size(reply); reply.GetChange().GetWhole() != (w == stranger) || w != stranger && size > 300 {
				t.Errorf("the watcher %s was sent %d bytes", name, size)
			}
		}
	}
	whole := newerMap(t, older)
	for whole.GetMap() != nil && whole.GetMap().GetEpoch() < uint64(added) {
		whole = newerMap(t, older)
	}
	if len(whole.GetMap().GetHosts()) != 2 {
		t.Errorf("a watcher of full maps got %d hosts", len(whole.GetMap().GetHosts()))
	}
}
