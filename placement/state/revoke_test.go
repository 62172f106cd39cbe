package state

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func revokedNames(m *topology.Map) (names []string) {
	for _, r := range m.Revoked {
		names = append(names, r.Name)
	}
	return names
}

func TestSharedCertificateIsRevokedWithItsLastHost(t *testing.T) {
	s := New(Config{}, &topology.Map{Hosts: []topology.Host{
		{ID: 1, Name: "a", State: topology.HostOut}, {ID: 2, Name: "b", Certified: "a", State: topology.HostOut},
	}}, time.Unix(2e9, 0))
	if err := s.RemoveHost("a"); err != nil || len(s.Map().Revoked) > 0 {
		t.Fatalf("%v; revoked %v, which host b uses", err, revokedNames(s.Map()))
	}
	if err := s.RemoveHost("b"); err != nil || !slices.Equal(revokedNames(s.Map()), []string{"b", "a"}) {
		t.Errorf("%v; revoked %v", err, revokedNames(s.Map()))
	}
}

func TestHostRemovedByAnOlderReleaseIsRevoked(t *testing.T) {
	now := time.Unix(2e9, 0)
	s := New(Config{ExpectHosts: 9, ExpectDisks: 9}, &topology.Map{
		Settings: topology.Settings{DownAfter: time.Second, OutAfter: time.Hour},
		Hosts:    []topology.Host{{ID: 4, Name: "again", State: topology.HostOut}},
		Disks: []topology.Disk{
			{ID: ashlar.DiskID{1}, Host: 1, Name: "gone/d01"}, {ID: ashlar.DiskID{2}, Host: 1, Name: "gone/d02"},
			{ID: ashlar.DiskID{3}, Host: 2, Name: "again/d01"}, {ID: ashlar.DiskID{4}, Host: 3, Name: "renamed/d01" + replacedMark},
		},
	}, now)
	for range 8 {
		now = now.Add(250 * time.Millisecond)
		s.Tick(now)
	}
	if got := revokedNames(s.Map()); !slices.Equal(got, []string{"gone"}) {
		t.Errorf("revoked %v", got)
	}
}

func TestRolledBackQuorumGetsItsRevocationsBack(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	r.s.Revoke(r.now, "gateway", "twice")
	r.s.Revoke(r.now, "gateway", "since")
	r.report.Journal.State = health.JournalNewer
	r.run(time.Second)
	saved := r.s.Current().Clone()
	saved.Revoked = []topology.Revocation{
		{Role: "gateway", Name: "twice", Until: r.now.UTC()}, {Role: "operator", Name: "leaked", Until: r.now.UTC()},
	}
	want := []topology.Revocation{saved.Revoked[0], r.s.Current().Revoked[1], saved.Revoked[1]}
	if err := r.s.Adopt(r.now, saved); err != nil || !slices.Equal(r.s.Map().Revoked, want) {
		t.Errorf("%v; revoked %v, want %v", err, r.s.Map().Revoked, want)
	}
}

// A host that is up may use the certificate of one that was removed, and shows it with its first heartbeat.
func TestRemovedHostsAreRevokedOnceAfterAllWereHeard(t *testing.T) {
	now := time.Unix(2e9, 0)
	s := New(Config{ExpectHosts: 9}, &topology.Map{
		Settings: topology.Settings{DownAfter: time.Second}, Disks: []topology.Disk{{Host: 1, Name: "gone/d01"}},
	}, now)
	for i, want := range []int{0, 0, 1, 0} {
		now = now.Add(500 * time.Millisecond)
		s.Tick(now)
		if len(s.Map().Revoked) != want {
			t.Errorf("tick %d: revoked %v", i, revokedNames(s.Map()))
		}
		s.edit().Revoked = nil
	}
}
