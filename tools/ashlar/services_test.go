package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/tools/internal/cli/exit"
)

func TestOnlyAWrongConfigurationEndsTheRestarts(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("NOTIFY_SOCKET", filepath.Join(dir, "notify"))
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	const (
		member  = "name='a'\ncluster='c'\ndir='DIR/p'\npeers.a='http://127.0.0.1:0'\nrpc.a='127.0.0.1:0'\n"
		host    = "name='a'\nzone='z'\ndir='DIR/d'\nlisten='127.0.0.1:0'\nlisten-rpc='127.0.0.1:0'\nplacement=['TAKEN']\ndisks=['DIR/disk']\n"
		off     = "tls-mode='off'\n"
		gateway = off + "listen='127.0.0.1:0'\nplacement=['TAKEN']\n"
	)
	for _, c := range []struct {
		service, text string
		givesUp       bool
	}{
		{"gateway", "nonsense=1", true},
		{"placement", "name='a'", true},
		{"placement", member + off + "metrics='no port'", true},
		{"placement", member + off + "metrics='TAKEN'", false},
		{"placement", member + "tls-dir='DIR/unmounted'", false},
		{"placement", member + off + "join-only=true", false},
		{"daemon", host + off + "writers=-1", true},
		{"daemon", host + off + "metrics='TAKEN'", false},
		{"daemon", host + "tls-dir='DIR/unmounted'", false},
		{"daemon", strings.Replace(host, "DIR/d'", "DIR/unmounted'", 1), false},
		{"daemon", strings.Replace(host, "DIR/d'", "DIR'", 1), true}, // it has files, but no certificate
		{"daemon", host + off + "tls-dir='DIR/tls'", true},
		{"gateway", gateway, true},
		{"gateway", gateway + "keyring-file='DIR/unmounted'", false},
	} {
		path := filepath.Join(dir, "service.toml")
		text := strings.NewReplacer("DIR", dir, "TAKEN", taken.Addr().String()).Replace(c.text)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		unit, err := os.ReadFile("../../systemd/ashlar-" + c.service + ".service")
		if err != nil {
			t.Fatal(err)
		}
		cmd := root()
		cmd.SetArgs([]string{c.service, "--config", path})
		err = cmd.ExecuteContext(t.Context())
		givesUp := strings.Contains(string(unit), fmt.Sprintf("\nRestartPreventExitStatus=%d\n", exit.Code(err)))
		if err == nil || givesUp != c.givesUp {
			t.Errorf("%s with %q: exit code %d: %v", c.service, c.text, exit.Code(err), err)
		}
	}
}
