package awscli

import (
	"os/exec"
	"regexp"
	"testing"

	"ashlar"
	"ashlar/tools/dev"
)

// TestAWSCLI uses a cluster as the README starts it: in one process, with its default shape.
func TestAWSCLI(t *testing.T) {
	if testing.Short() {
		t.Skip("tools/clients runs one quick client")
	}
	if _, err := exec.LookPath("aws"); err != nil {
		t.Skip("not installed: apt-get install awscli")
	}
	cfg := dev.Defaults()
	cfg.Dir = t.TempDir()
	cfg.S3, cfg.Admin = "127.0.0.1:0", "127.0.0.1:0"
	cfg.DiskBytes = ashlar.GiB
	cfg.AccessKey, cfg.SecretKey = "clients", "clients-secret"
	cluster, err := dev.Start(t.Context(), cfg, dev.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	out, err := exec.Command("go", "run", "ashlar/tools/clients", "-only", "aws", "-tree-files", "1010",
		"-endpoint", cluster.S3(), "-access-key", cfg.AccessKey, "-secret-key", cfg.SecretKey).CombinedOutput()
	t.Logf("%s", out)
	if err != nil || !regexp.MustCompile(`(?m)^[1-9][0-9]* passed, 0 failed$`).Match(out) {
		t.Fatalf("the checks did not pass: %v", err)
	}
}
