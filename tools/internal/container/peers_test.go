package container

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/setup"
)

func peerEnvironment(changes ...string) (environment, error) {
	all := map[string]string{
		"ASHLAR_ACCESS_KEY": "ADMIN", "ASHLAR_SECRET_KEY": "a-root-secret", "ASHLAR_CLUSTER_SECRET": strings.Repeat("s", 32),
		"ASHLAR_PEERS": "a.test, B.test\r\nc.test.", "ASHLAR_NAME": "b",
	}
	for _, change := range changes {
		name, value, _ := strings.Cut(change, "=")
		all["ASHLAR_"+name] = value
	}
	return readEnvironment(func(name string) string { return all[name] }, nil)
}

func TestClusterEnvironment(t *testing.T) {
	e, err := peerEnvironment()
	if err != nil || e.cluster.index != 1 || e.cluster.members()[1].Peer != "http://b.test:7112" {
		t.Fatalf("%+v, %v", e.cluster, err)
	}
	// Stored objects depend on this derivation.
	if want := "sse-s3 first QxKsuFFcOqYNW8T1mWu9kUEaAA1KwmCxmvfwevOFgXI=\n"; string(e.keyring.text) != want {
		t.Errorf("the keyring is %q, want %q", e.keyring.text, want)
	}
	for change, want := range map[string]string{
		"PEERS=a,b":              "want 3 to 100",
		"PEERS=a,b,192.0.2.1":    "not a DNS name",
		"PEERS=a,b,c:7102":       "not a DNS name",
		"PEERS=a,b.x,b.y":        `two names begin with "b"`,
		"NAME=d":                 "does not list",
		"CLUSTER_SECRET=":        "is not set",
		"CLUSTER_SECRET=short":   "at least 32",
		"CLUSTER_SECRET_FILE=/x": "not both",
		"KEYRING_FILE=missing":   "ASHLAR_KEYRING_FILE",
		"ZONE=a\x1bb":            `"a\x1bb"`,
		"RACK=a/b":               "ASHLAR_RACK",
		"METRICS=on":             "true or false",
		"LOG_LEVEL=loud":         "want debug",
		"DAEMON_CONFIG=x":        "lines of daemon.toml",
	} {
		if _, err := peerEnvironment(change); !ashlar.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", change, err, want)
		}
	}
}

func TestOnlyAllNewContainersFormACluster(t *testing.T) {
	fresh, used, silent := peerState{New: true}, peerState{}, peerState{err: errors.New("timeout")}
	for _, c := range []struct {
		others       []peerState
		forms, waits bool
	}{
		{[]peerState{fresh, fresh}, true, false},
		{[]peerState{fresh, silent}, false, true},
		{[]peerState{fresh, fresh, fresh, silent}, false, true},
		{[]peerState{fresh, fresh, fresh, used}, false, false},
		{[]peerState{silent, used}, false, false},
	} {
		if forms, err := allNew(c.others); forms != c.forms || (err != nil) != c.waits {
			t.Errorf("%+v: forms %v, %v", c.others, forms, err)
		}
	}
}

func TestRebalanceWaitsForHostsAndMoves(t *testing.T) {
	m := &topology.Map{Groups: []topology.Group{{}}, Shards: []topology.Shard{{}}, Hosts: []topology.Host{{Name: "a", State: topology.HostUp}, {Name: "b", State: topology.HostOut}}}
	if !canRebalance(m, []string{"a.test"}) || canRebalance(m, []string{"a.test", "c.test"}) {
		t.Error("it does not wait for exactly the expected hosts")
	}
	m.Hosts[1].State = topology.HostDown
	if canRebalance(m, nil) {
		t.Error("it does not wait for an offline host")
	}
	m.Hosts[1].State, m.Groups[0].Fills = topology.HostUp, []topology.Fill{{}}
	if canRebalance(m, nil) {
		t.Error("it does not wait for a move")
	}
}

func TestEnvironmentNeverDiscardsAKey(t *testing.T) {
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "keyring")
	c := &container{Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{ConfigDir: dir}, Record: &setup.Record{Plan: setup.Plan{ID: ashlar.ClusterID{1}}, Container: &setup.ContainerState{}}}}
	follow := func(change string, given []byte, accepted bool) []byte {
		t.Helper()
		err := os.WriteFile(file, given, 0o644)
		if err == nil {
			c.env, err = peerEnvironment(change)
		}
		if err != nil {
			t.Fatal(err)
		}
		want, _ := os.ReadFile(c.ConfigPath(setup.KeyringFile))
		if accepted {
			want = c.env.keyring.text
		}
		err = c.followKeyring()
		if got, _ := os.ReadFile(c.ConfigPath(setup.KeyringFile)); (err == nil) != accepted || !bytes.Equal(got, want) {
			t.Fatalf("%s: %v, and the volume has %q", change, err, got)
		}
		return want
	}
	first, second := follow("", nil, true), "sse-s3 second "+strings.Repeat("A", 43)+"=\n"
	follow("CLUSTER_SECRET="+strings.Repeat("x", 32), nil, false)
	follow("KEYRING_FILE="+file, []byte(second), false)
	follow("KEYRING_FILE="+file, append(first, second...), true)
	follow("KEYRING_FILE="+file, []byte(second), true)
	if kept, _ := filepath.Glob(dir + "/keyring.before-*"); len(kept) != 1 {
		t.Errorf("copies with the dropped key: %v", kept)
	}
}
