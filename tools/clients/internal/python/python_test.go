//go:build integration

package python

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race"
	"ashlar/segment/segmenttest"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
)

// TestMain raises the default of -parallel, because clients and clusters often wait for one another.
func TestMain(m *testing.M) { os.Exit(devtest.MainInParallel(m, 3)) }

// TestDevCluster starts a cluster of three hosts, and runs the clients that are installed.
func TestDevCluster(t *testing.T) {
	integrationtest.Slow(t, "starts a cluster")
	dir := t.TempDir()
	clients := filepath.Join(dir, "clients")
	// Unlike go build, go run caches the binary.
	if out, err := exec.CommandContext(t.Context(), "go", "run", "-race="+strconv.FormatBool(race.Enabled), "-exec", "cp -t '"+dir+"'", "ashlar/tools/clients").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cfg := dev.Defaults()
	cfg.Dir, cfg.DiskBytes = segmenttest.MemoryDir(t), ashlar.GiB
	cfg.Hosts, cfg.Disks, cfg.Members = 1, 2, 1
	cfg.S3, cfg.Admin = "127.0.0.1:0", "127.0.0.1:0"
	cfg.AccessKey, cfg.SecretKey = "clients", "clients-secret"
	cluster, err := dev.Start(t.Context(), cfg, dev.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	for client, debian := range map[string]string{"aws": "awscli", "boto3": "python3-boto3", "s3cmd": "s3cmd"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			if !installed(client) {
				t.Skipf("not installed: apt-get install %s", debian)
			}
			args := []string{"-endpoint", cluster.S3(), "-access-key", cfg.AccessKey, "-secret-key", cfg.SecretKey, "-only", client, "-tree-files", "110", "-file-mib", "40"}
			if client == "aws" {
				args = append(args, "-aws", forkingAWS(t))
			}
			cmd := exec.CommandContext(t.Context(), clients, args...)
			cmd.Env = append(os.Environ(), "TMPDIR="+segmenttest.MemoryDir(t))
			out, err := cmd.CombinedOutput()
			t.Logf("%s", out)
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

func installed(client string) bool {
	if client == "boto3" {
		return slices.ContainsFunc(pythons, func(python string) bool { return exec.Command(python, "-c", "import boto3").Run() == nil })
	}
	_, err := exec.LookPath(client)
	return err == nil
}
