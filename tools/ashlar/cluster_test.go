package main

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// The member removes used tokens while another command hands the directory to its user.
func TestOwnToleratesFilesThatVanish(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root changes owners")
	}
	dir := t.TempDir()
	var done atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer done.Store(true)
		for i := range 2000 {
			path := filepath.Join(dir, strconv.Itoa(i))
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Remove(path)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for !done.Load() {
		if err := own(dir, "root"); err != nil {
			t.Fatal(err)
		}
	}
	if err := own(filepath.Join(dir, "missing"), "root"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing directory: %v", err)
	}
}

func TestSetupHintKeepsAuthenticationOn(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "placement.toml")
	if err := os.WriteFile(config, []byte("name = 'p1'\ncluster = 'main'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	cmd := clusterInitCommand()
	cmd.SetArgs([]string{"--config", config, "--tls-dir", filepath.Join(dir, "tls"), "--operator-dir", filepath.Join(dir, "operator")})
	cmd.SetOut(&out)
	if err := cmd.Execute(); err != nil || !strings.Contains(out.String(), "tls-dir = ") || strings.Contains(out.String(), `"prefer"`) {
		t.Errorf("%v:\n%s", err, &out)
	}
}
