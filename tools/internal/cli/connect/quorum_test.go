package connect

import (
	"strings"
	"testing"

	"ashlar/placement/topology"
)

func TestBackupRejectsAClusterInOneProcess(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{Name: "a1", RPC: "127.0.0.1:7001"}}}
	if err := CheckListening(m); err != nil {
		t.Error(err)
	}
	m.Hosts = append(m.Hosts, topology.Host{Name: "b1", RPC: "127.0.0.1:0"})
	if err := CheckListening(m); err == nil || !strings.Contains(err.Error(), "host b1") || !strings.Contains(err.Error(), "--processes") {
		t.Errorf("got %v", err)
	}
}
