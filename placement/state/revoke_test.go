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

func TestSharedCertificateIsRevokedWhenItsLastHostGetsAnother(t *testing.T) {
	c := newCrew(t)
	c.beats[0].Certified = "gone"
	c.pass(time.Second)
	c.s.edit().Disks = append(c.m().Disks, topology.Disk{ID: ashlar.DiskID{99}, Host: 99, Name: "gone/d01", State: topology.DiskOut})
	c.beats[1].Certified = "other"
	c.pass(time.Second)
	if got := revokedNames(c.m()); got != nil {
		t.Errorf("revoked %v while a host uses it", got)
	}
	c.beats[0].Certified = c.beats[0].Name
	c.pass(time.Second)
	if got := revokedNames(c.m()); !slices.Equal(got, []string{"gone"}) {
		t.Errorf("revoked %v", got)
	}
}
