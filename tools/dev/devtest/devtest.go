// Package devtest is what tests that run a cluster share: the ashlar binary of this
// tree, built once for a package and removed with its last test, the ends of the
// logs of a cluster whose test failed, and how a cluster is waited for.
//
// It knows no cluster: package dev's own tests use it, and those of tools that
// drive one.
package devtest

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"sync"
	"testing"
	"time"

	"ashlar/internal/race"
	"ashlar/placement/health"
)

// dir is where the binary is built; Main makes and removes it.
var dir string

// Main runs a package's tests; it is for TestMain, and returns the exit status.
// Under the race detector, a race in a child process fails the package.
func Main(m *testing.M) int {
	err := coalesceTimers()
	if err == nil {
		dir, err = os.MkdirTemp("", "ashlar-test")
	}
	if err == nil && race.Enabled {
		err = collectRaces(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if flag.Parse(); !IsCampaign() {
		debug.SetGCPercent(300) // a cluster in this process lacks the heap floor of the services
	}
	status := m.Run()
	if err := reportedRaces(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return status
}

// MainInParallel is Main for tests that wait more than they work: atOnce of them run side by
// side, unless -parallel says otherwise.
func MainInParallel(m *testing.M, atOnce int) int {
	if err := flag.Set("test.parallel", strconv.Itoa(AtOnce(atOnce))); err != nil { // Run parses the command line
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return Main(m)
}

var build = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("ASHLAR_TEST_PROGRAM"); path != "" && !race.Enabled {
		return path, nil
	}
	// Unlike go build, go run caches the binary, so that all packages share one link.
	args := []string{"run", "-exec", "cp -t '" + dir + "'"}
	if _, err := exec.LookPath("cp"); err != nil {
		args = []string{"build", "-buildvcs=false", "-o", dir}
	}
	args = append(args, "-race="+strconv.FormatBool(race.Enabled), "ashlar/tools/ashlar")
	out, err := exec.Command("go", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, out)
	}
	return filepath.Join(dir, "ashlar"), nil
})

// Program returns the path of the ashlar binary of this tree. It has the race detector if the test has.
// Otherwise ASHLAR_TEST_PROGRAM may hold the absolute path of one that is already built, and named ashlar.
func Program(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	path, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

const logTailBytes, failedRequestsMax = 4 << 10, 20

// failedRequest matches the lines in which a gateway gives the cause that its response leaves out.
var failedRequest = regexp.MustCompile(`.*request failed.*`)

// PrintLogs shows the ends of the logs of a cluster in a directory, and why earlier requests failed.
func PrintLogs(t testing.TB, clusterDir string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(clusterDir, "log", "*.log"))
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Log(err)
			continue
		}
		tail := max(0, len(b)-logTailBytes)
		for _, line := range failedRequest.FindAll(b[:tail], failedRequestsMax) {
			t.Logf("earlier in %s: %s", filepath.Base(name), line)
		}
		t.Logf("end of %s:\n%s", filepath.Base(name), b[tail:])
	}
}

// Eventually calls f until it returns nil, and fails the test if that takes longer
// than bound.
func Eventually(t testing.TB, bound time.Duration, f func() error) {
	t.Helper()
	begin := time.Now()
	for {
		called := time.Now()
		err := f()
		if err == nil {
			return
		}
		if time.Since(begin) > bound {
			t.Fatalf("still not so after %v: %v", bound, err)
		}
		time.Sleep(100*time.Millisecond + min(time.Since(called), time.Second)) // a costly f leaves CPU to the cluster
	}
}

// AwaitHealthy waits until the cluster says that nothing is missing and nothing
// waits for repair. Ask is Status of a cluster.
func AwaitHealthy(t testing.TB, bound time.Duration, ask func(context.Context) (health.Status, error)) {
	t.Helper()
	began, reports := time.Now(), 0
	Eventually(t, bound, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		s, err := ask(ctx)
		if err != nil {
			return err
		}
		if s.Verdict != health.Healthy || s.RepairPieces != 0 {
			err = fmt.Errorf("%s, %d pieces to repair, %d hosts checking, data check pending %t, its error %q, moves %+v, %v",
				s.Verdict, s.RepairPieces, s.HostsChecking, s.CheckPending, s.CheckError, s.Moves, s.Codes)
		}
		if n := int(time.Since(began) / (10 * time.Second)); err != nil && n > reports {
			reports = n
			t.Logf("after %.0f s: %v", time.Since(began).Seconds(), err)
		}
		return err
	})
}
