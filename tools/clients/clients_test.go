//go:build integration

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"testing"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/segment/segmenttest"
	"ashlar/tools/dev"
)

// startDevCluster starts a cluster of three hosts in one process. It returns a function
// that runs the checks of one client there.
func startDevCluster(t *testing.T) (check func(t *testing.T, client string)) {
	cfg := dev.Defaults()
	cfg.Hosts, cfg.Disks, cfg.Members = 1, 2, 1
	cfg.Dir = segmenttest.MemoryDir(t)
	cfg.S3, cfg.Admin = "127.0.0.1:0", "127.0.0.1:0"
	cfg.DiskBytes = 1 * ashlar.GiB
	cfg.AccessKey, cfg.SecretKey = "clients", "clients-secret"
	events := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	t.Cleanup(events.Close)
	cfg.Webhook = events.URL
	cluster, err := dev.Start(t.Context(), cfg, dev.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	return func(t *testing.T, client string) {
		o := options{
			endpoint: cluster.S3(), accessKey: cfg.AccessKey, secretKey: cfg.SecretKey,
			rclone: "rclone", treeFiles: 110, only: client, queue: dev.WebhookARN, scratch: segmenttest.MemoryDir(t),
			fileMiB: 40, // three parts of 16 MiB, or more of a smaller size
		}
		switch client {
		case "minio-js", "aws-sdk-go-v2": // parts of 64 MiB, and a single PUT
			o.fileMiB = 70
		case "rclone": // more than the largest page
			o.treeFiles = 1010
		}
		failed, err := run(t.Context(), o, testLog{t})
		if err != nil || failed > 0 {
			t.Fatalf("%d checks failed, %v", failed, err)
		}
	}
}

// TestDevCluster runs the clients that are installed; internal/python has those in Python.
func TestDevCluster(t *testing.T) {
	integrationtest.Slow(t, "starts a cluster")
	t.Parallel()
	check := startDevCluster(t)
	for _, client := range []struct {
		name, debian string
		installed    func() bool
	}{
		{"rclone", "rclone", inPath("rclone")},
		{"restic", "restic", inPath("restic")},
		{"aws-sdk-go-v2", "", func() bool { return true }},
		{"minio-go", "", func() bool { return true }},
		{"aws-sdk-js-v3", "npm", inPath("npm")},
		{"aws-sdk-js-v2", "npm", inPath("npm")},
		{"minio-js", "npm", inPath("npm")},
		{"browser", "npm chromium", inPath("npm", "chromium")},
		{"terraform", "", func() bool { return true }},
	} {
		t.Run(client.name, func(t *testing.T) {
			t.Parallel()
			if !client.installed() {
				t.Skipf("not installed: apt-get install %s", client.debian)
			}
			check(t, client.name)
		})
	}
}

func TestMountedBucket(t *testing.T) {
	integrationtest.Needs(t, "root")
	switch {
	case testing.Short() || os.Geteuid() != 0:
		t.Skip("mounts and unmounts a file system, which needs root")
	case !inPath("s3fs")():
		t.Skip("not installed: apt-get install s3fs")
	}
	t.Parallel()
	startDevCluster(t)(t, "s3fs")
}

func inPath(programs ...string) func() bool {
	return func() bool {
		return !slices.ContainsFunc(programs, func(program string) bool {
			_, err := exec.LookPath(program)
			return err != nil
		})
	}
}

// testLog writes the suite's lines to the test's log.
type testLog struct{ t *testing.T }

var _ io.Writer = testLog{}

func (l testLog) Write(p []byte) (int, error) {
	l.t.Logf("%s", p)
	return len(p), nil
}
