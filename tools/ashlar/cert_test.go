package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSetupHintKeepsAuthenticationOn(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "placement.toml")
	if err := os.WriteFile(config, []byte("name = 'p1'\ncluster = 'main'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	cmd := certInitCommand()
	cmd.SetArgs([]string{"--config", config, "--tls-dir", filepath.Join(dir, "tls"), "--operator-dir", filepath.Join(dir, "operator")})
	cmd.SetOut(&out)
	if err := cmd.Execute(); err != nil || !strings.Contains(out.String(), "tls-dir = ") || strings.Contains(out.String(), `"prefer"`) {
		t.Errorf("%v:\n%s", err, &out)
	}
}
