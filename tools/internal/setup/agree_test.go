package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/daemon"
)

// After a reboot with a restored configuration, systemd starts the daemon before anybody runs setup --recover.
func TestDaemonWithoutCertificateLeavesNoState(t *testing.T) {
	dir := t.TempDir()
	cfg := daemon.Config{Name: "s1", Zone: "main", Dir: dir, TLSDir: filepath.Join(dir, "tls"), Disks: []string{filepath.Join(dir, "disk*")},
		Listen: "127.0.0.1:7201", ListenRPC: "127.0.0.1:7202", Placement: []string{"127.0.0.1:7102"}}
	if _, err := daemon.Start(t.Context(), cfg, daemon.Options{}); err == nil || !strings.Contains(err.Error(), "ca.crt") {
		t.Fatalf("the start returns %v", err)
	}
	if hasState(dir) {
		t.Error(os.ReadDir(dir))
	}
}
