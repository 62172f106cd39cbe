package placement

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// TestOlderReleasesCannotLeadOnNewerMaps reads the claim as versions 1 and 2 do.
func TestOlderReleasesCannotLeadOnNewerMaps(t *testing.T) {
	t.Parallel()
	m := lead(t, alone(t))
	leads := func(when string, v1, v2 bool) {
		t.Helper()
		got, err := m.cli.Get(t.Context(), keyScheduler)
		if err != nil {
			t.Fatal(err)
		}
		_, first := parseMandate(got.Kvs[0].Value)
		_, second := parseMandate(bytes.TrimPrefix(got.Kvs[0].Value, []byte("changes ")))
		if (first == nil) != v1 || (second == nil) != v2 {
			t.Errorf("%s: the claim is %q", when, got.Kvs[0].Value)
		}
	}
	do := func(f func(*state.Machine) error) {
		t.Helper()
		for begun := time.Now(); m.sched.Load() == nil && time.Since(begun) < time.Minute; {
			time.Sleep(10 * time.Millisecond)
		}
		if _, err := m.sched.Load().obey(t.Context(), f); err != nil {
			t.Fatal(err)
		}
	}
	maintain := func(d time.Duration) {
		do(func(s *state.Machine) error { return s.Maintain(time.Now(), []string{"a1"}, d) })
	}
	moves := func(bytes uint64, paused bool) {
		do(func(s *state.Machine) error { s.SetMoves(bytes, paused); return nil })
	}
	do(func(s *state.Machine) error {
		_, err := s.Heartbeat(time.Now(), state.Heartbeat{Name: "a1", Zone: "a"})
		return err
	})
	leads("at rest", true, true)
	maintain(time.Hour)
	leads("in maintenance", false, false)
	moves(0, true)
	maintain(0)
	leads("paused", false, true)
	moves(1<<20, false)
	leads("with a budget", false, true)

	// Version 2 stores such a map under a claim that version 1 can read.
	do(func(*state.Machine) error {
		_, err := m.cli.Put(t.Context(), keyScheduler, mandate{1, 1}.text("p1"))
		return err
	})
	old := m.sched.Load()
	if _, err := old.obey(t.Context(), func(s *state.Machine) error { s.SetMoves(0, true); return nil }); err == nil {
		t.Fatal("the scheduler wrote without its claim")
	}
	<-old.ended
	do(func(*state.Machine) error { return nil })
	leads("taken over from version 2", false, true)
	moves(0, false)
	leads("at rest again", true, true)
}

func TestMembersOnHosts(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{Name: "a1", RPC: "10.0.0.1:7002"}, {Name: "b1", RPC: "127.0.0.1:7002"}, {Name: "c1", RPC: "10.0.0.3:7002"}}}
	rpc := map[string]string{"p1": "10.0.0.1:7000", "p2": "127.0.0.1:7000", "p3": "10.0.0.3:7000", "b1": "10.0.0.9:7000"}
	if got := slices.Sorted(slices.Values(membersOn(m, []string{"a1", "b1"}, rpc))); !slices.Equal(got, []string{"b1", "p1"}) {
		t.Errorf("members %v", got)
	}
}
