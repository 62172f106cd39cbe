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
	"ashlar/tools/dev"
)

// startDevCluster starts a cluster as the README does: in one process, with its default code
// and shape. It returns a function that runs the checks of one client there.
func startDevCluster(t *testing.T) (check func(t *testing.T, client string)) {
	cfg := dev.Defaults()
	cfg.Dir = t.TempDir()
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
		failed, err := run(t.Context(), options{
			endpoint: cluster.S3(), accessKey: cfg.AccessKey, secretKey: cfg.SecretKey,
			rclone: "rclone", treeFiles: 1010, only: client, queue: dev.WebhookARN,
		}, testLog{t})
		if err != nil || failed > 0 {
			t.Fatalf("%d checks failed, %v", failed, err)
		}
	}
}

// TestDevCluster runs the clients that are installed. aws-cli is in internal/awscli.
func TestDevCluster(t *testing.T) {
	check := startDevCluster(t)
	for _, client := range []struct {
		name, debian string
		installed    func() bool
	}{
		{"boto3", "python3-boto3", func() bool {
			_, err := (&suite{ctx: t.Context(), out: io.Discard}).pythonWithBoto3()
			return err == nil
		}},
		{"rclone", "rclone", inPath("rclone")},
		{"s3cmd", "s3cmd", inPath("s3cmd")},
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
			if testing.Short() && client.name != "aws-sdk-go-v2" {
				t.Skip("one client is enough for a quick look")
			}
			if !client.installed() {
				t.Skipf("not installed: apt-get install %s", client.debian)
			}
			check(t, client.name)
		})
	}
}

func TestMountedBucket(t *testing.T) {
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
