//go:build scale

package undelete

import (
	"bytes"
	"crypto/md5"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/store"
	"ashlar/tools/feed"
	"ashlar/tools/signed"
)

var (
	scaleObjects  = flag.Int("objects", 100_000, "run TestRestoreAtScale with so many objects, and with a tenth of them")
	scaleVersions = flag.Int("versions", 10, "the versions of each object, with its delete marker; at least 2")
	scaleProgram  = flag.String("program", "", "the ashlar binary for TestRestoreAtScale (default: build it)")
)

// peakBytesMax bounds the resident memory of the command, whatever the size of the bucket.
const peakBytesMax = 160 << 20

type emptyBody struct{ bytes.Reader }

func (*emptyBody) Bytes() int64                      { return 0 }
func (*emptyBody) Algorithm() string                 { return "" }
func (*emptyBody) Sums() ([16]byte, *store.Checksum) { return md5.Sum(nil), nil }

// TestRestoreAtScale deletes every object of a bucket with a change feed, and runs the real command
// against a gateway whose metadata is in this process.
func TestRestoreAtScale(t *testing.T) {
	program := *scaleProgram
	if program == "" {
		program = t.TempDir() + "/ashlar"
		if out, err := exec.Command("go", "build", "-o", program, "ashlar/tools/ashlar").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, n := range []int{*scaleObjects / 10, *scaleObjects} {
		t.Run(fmt.Sprint(n), func(t *testing.T) { restoreAtScale(t, program, n) })
	}
}

func restoreAtScale(t *testing.T, program string, n int) {
	ctx, owner := t.Context(), iam.CanonicalOf(iam.RootID)
	must := func(err error) {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
	}
	backend, gateway := newGateway(t, store.SlotsMax) // the model of a shard inserts into one sorted slice
	server := httptest.NewServer(gateway.Handler())
	defer server.Close()
	client := &signed.Client{Endpoint: server.URL, Keys: rootKeys}
	must(client.Do(ctx, "PUT", "bucket", nil))
	must(backend.SetVersioning(ctx, "bucket", store.VersioningEnabled))
	key := func(i int) string { return fmt.Sprintf("photos/%09d.jpg", i) }
	for i := range n * (*scaleVersions - 1) {
		_, err := backend.PutObject(ctx, &store.PutRequest{Bucket: "bucket", Key: key(i % n), Owner: owner}, &emptyBody{})
		must(err)
	}
	must(feed.Start(ctx, client, "bucket", 24*time.Hour, 1<<40))
	to := moment()
	for i := range n {
		_, err := backend.DeleteObject(ctx, "bucket", key(i), "", owner, store.Conditions{})
		must(err)
	}

	var progress strings.Builder
	cmd := exec.CommandContext(ctx, program, "undelete", "bucket", "--endpoint", server.URL, "--to", to.Format(time.RFC3339Nano))
	cmd.Env, cmd.Stderr = []string{"AWS_ACCESS_KEY_ID=" + rootKeys.AccessKey, "AWS_SECRET_ACCESS_KEY=" + rootKeys.SecretKey, "TMPDIR=" + t.TempDir()}, &progress
	began, done := time.Now(), make(chan error)
	must(cmd.Start())
	go func() { done <- cmd.Wait() }()
	peak := 0
	for running := true; running; { // the child's rusage would include the memory of this process
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		if m := peakInStatus.FindSubmatch(status); m != nil {
			peak, _ = strconv.Atoi(string(m[1]))
		}
		select {
		case err := <-done:
			running = false
			if err != nil {
				t.Fatalf("%v: %s", err, &progress)
			}
		case <-time.After(50 * time.Millisecond):
		}
	}
	lines := strings.Split(strings.TrimSpace(progress.String()), "\n")
	t.Logf("%d objects: %v, %v of CPU time, peak memory %d MiB, %d lines of progress, the last:%s", n, time.Since(began).Round(time.Second),
		(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(time.Second), peak>>10, len(lines), lines[len(lines)-1])
	usage, err := backend.BucketUsage(ctx, "bucket")
	must(err)
	if int(usage.Objects) != n || int(usage.Others) != *scaleVersions*n {
		t.Errorf("the bucket has %+v, want %d objects with %d other versions each", usage, n, *scaleVersions)
	}
	if peak == 0 || peak<<10 > peakBytesMax {
		t.Errorf("the peak memory is %d KiB, want at most %d", peak, peakBytesMax>>10)
	}
}

var peakInStatus = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)
