package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestADaemonInAContainerStartsNoSecondProcess(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	config := filepath.Join(t.TempDir(), "daemon.toml")
	if err := os.WriteFile(config, []byte(`tls-mode = "off"`), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := thisContainer(&cobra.Command{}).Command(ctx, "daemon", "--config", config)
	if err == nil {
		t.Fatal("a daemon without a directory has run")
	}
	t.Log(err)
	processes, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range processes {
		if stat, _ := os.ReadFile(path); strings.Contains(string(stat), fmt.Sprintf("(fd-release) S %d ", os.Getpid())) {
			t.Errorf("a second process runs: %s", stat)
		}
	}
	if cmd, _, err := asProcess(root()).Find([]string{"daemon"}); err != nil || !isProcess(cmd) {
		t.Errorf("`ashlar daemon` would not start one either: %v", err)
	}
}
