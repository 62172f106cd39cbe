package health

import (
	"testing"

	"ashlar/placement/topology"
)

func TestStoredBytesLeaveOutTheDisksOfOtherClasses(t *testing.T) {
	m, f := healthy(t)
	want := Judge(m, f).Capacity.StoredBytes
	m.Tables = []topology.Table{m.Table(0)}
	addDisk(m, &f, topology.Disk{}, DiskFacts{UsedBytes: 1 << 30})
	if got := Judge(m, f).Capacity.StoredBytes; got != want || want != 24*768*4/6 {
		t.Errorf("%d bytes are stored, and %d without that disk", got, want)
	}
}

func TestWithoutQuorumLeavesItsOriginalAlone(t *testing.T) {
	st := Judge(healthy(t))
	st.WithoutQuorum()
	if st.Classes[0].Reads != st.Reads {
		t.Errorf("%+v", st.Classes)
	}
}

func TestAServiceWithoutTLSIsShown(t *testing.T) {
	m, f := healthy(t)
	f.Services = []Service{{Role: "gateway", Name: "g1"}}
	if u := Judge(m, f).Unauthenticated; u == nil || len(u.NoTLS["gateway"]) != 1 {
		t.Errorf("%+v", u)
	}
}
