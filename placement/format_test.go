package placement

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"ashlar/placement/state"
	"ashlar/placement/topology"
)

func TestTheClaimNamesTheFormatOfTheMap(t *testing.T) {
	t.Parallel()
	m := lead(t, alone(t))
	want := func(prefix string, change func(*state.Machine)) {
		t.Helper()
		for begun := time.Now(); m.sched.Load() == nil && time.Since(begun) < time.Minute; {
			time.Sleep(10 * time.Millisecond)
		}
		if _, err := m.sched.Load().obey(t.Context(), func(s *state.Machine) error { change(s); return nil }); err != nil {
			t.Fatal(err)
		}
		got, err := m.cli.Get(t.Context(), keyScheduler)
		if err != nil || !bytes.HasPrefix(got.Kvs[0].Value, []byte(prefix)) {
			t.Errorf("the claim is %v, want %q: %v", got, prefix, err)
		}
	}
	want("format 7 ", func(s *state.Machine) { s.RecordFormats(topology.StoresCompression) })
	want("format 8 ", func(s *state.Machine) { s.RecordFormats(topology.StoresRateLimits) })
}

func TestTheClaimOfEachReleaseIsRead(t *testing.T) {
	for _, prefix := range []string{"", "changes ", "format 3 ", "format 4 ", "format 5 ", "format 6 ", "format 7 ", "format 8 "} {
		format, rest := cutFormat([]byte(prefix + mandate{3, 4}.text("p1") + "\nthe remedy"))
		if got, err := parseMandate(rest); err != nil || got != (mandate{3, 4}) || (format == formatKeys) != (prefix == "format 8 ") {
			t.Errorf("%q: %v in %q, %v", prefix, got, format.prefix, err)
		}
	}
}

func TestMembersOnHosts(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{Name: "a1", RPC: "10.0.0.1:7002"}, {Name: "b1", RPC: "127.0.0.1:7002"}, {Name: "c1", RPC: "10.0.0.3:7002"}}}
	rpc := map[string]string{"p1": "10.0.0.1:7000", "p2": "127.0.0.1:7000", "p3": "10.0.0.3:7000", "b1": "10.0.0.9:7000"}
	if got := slices.Sorted(slices.Values(membersOn(m, []string{"a1", "b1"}, rpc))); !slices.Equal(got, []string{"b1", "p1"}) {
		t.Errorf("members %v", got)
	}
}
