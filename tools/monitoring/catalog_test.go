//go:build integration

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/systemd/journal"
)

// TestCatalog: the journal can explain each code that the leader logs.
func TestCatalog(t *testing.T) {
	const file = "../../systemd/ashlar.catalog"
	text, ids := read(t, file), map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^# ([A-Z_]+)\n-- ([0-9a-f]{32})\nSubject: .+\nDefined-By: Ashlar\n\n[A-Z]`).FindAllStringSubmatch(text, -1) {
		ids[m[1]] = m[2]
	}
	codes := append(health.Names(), state.DiskBack, state.RepairBegun, state.RepairDone, state.DrainBegun, state.DrainDone, "HEALTH_ENDED")
	for _, code := range codes {
		if want := journal.MessageID(code); ids[code] != want {
			t.Errorf("%s has %q for %s, want %s", file, ids[code], code, want)
		}
	}
	for code := range ids {
		if !slices.Contains(codes, code) {
			t.Errorf("%s explains %s, which nobody logs", file, code)
		}
	}

	integrationtest.Needs(t, "journalctl")
	journalctl, err := exec.LookPath("journalctl")
	if err != nil {
		t.Skip("journalctl is not installed, so it cannot be asked for the catalog")
	}
	root := t.TempDir()
	for _, dir := range []string{"usr/lib/systemd/catalog", "var/lib/systemd/catalog"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(root, "usr/lib/systemd/catalog/ashlar.catalog"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"--update-catalog"}, {"--list-catalog"}} {
		out, err := exec.Command(journalctl, append(args, "--root="+root)...).CombinedOutput()
		if err != nil {
			t.Fatalf("journalctl %v: %v\n%s", args, err, out)
		}
		if n := strings.Count(string(out), "Ashlar: "); args[0] == "--list-catalog" && n != len(codes) {
			t.Errorf("journalctl lists %d messages of %d:\n%s", n, len(codes), out)
		}
	}
}
