package subprocess

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
)

func start(t *testing.T, script string, opt Options) *Process {
	t.Helper()
	integrationtest.Needs(t, "a shell")
	p, err := Start(exec.Command("sh", "-c", script), opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(os.Kill) })
	return p
}

func TestOutputIsAppendedToTheLog(t *testing.T) {
	opt := Options{Log: filepath.Join(t.TempDir(), "log")}
	if err := start(t, "echo one", opt).Wait(); err != nil {
		t.Fatal(err)
	}
	p := start(t, "echo two >&2; exit 3", opt)
	err := p.Failure(p.Wait())
	if err.Error() != "exit status 3; it printed: one\ntwo\n" || p.State().ExitCode() != 3 {
		t.Errorf("%q, %v", err, p.State())
	}
	if err := p.Signal(os.Interrupt); !errors.Is(err, os.ErrProcessDone) {
		t.Errorf("a signal after the end: %v", err)
	}
}

func TestReadyLine(t *testing.T) {
	opt := Options{ReadyLine: true}
	p := start(t, "echo ready; head -c 1000000 /dev/zero", opt)
	if err := p.Wait(); err != nil {
		t.Errorf("output after the line: %v", err)
	}
	if line, err := p.ReadyLine(t.Context()); string(line) != "ready\n" || err != nil {
		t.Errorf("%q, %v", line, err)
	}
	if _, err := start(t, "exit 1", opt).ReadyLine(t.Context()); err != io.EOF {
		t.Errorf("a process that failed: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := start(t, "exec sleep 60", opt).ReadyLine(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("a silent process: %v", err)
	}
}

func TestStop(t *testing.T) {
	p := start(t, "exec sleep 60", Options{})
	if group, err := syscall.Getpgid(p.PID()); err != nil || group != p.PID() {
		t.Errorf("process %d is in group %d: %v", p.PID(), group, err)
	}
	if p.EndsWithin(time.Millisecond) {
		t.Fatal("it ended by itself")
	}
	p.Stop(syscall.SIGTERM)
	if !p.EndsWithin(-time.Second) || p.State().Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Error(p.State())
	}
}

func TestStartFails(t *testing.T) {
	if _, err := Start(exec.Command(filepath.Join(t.TempDir(), "absent")), Options{ReadyLine: true}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no program: %v", err)
	}
	failure := errors.New("no such namespace")
	if _, err := Start(exec.Command("true"), Options{Enter: func(func()) error { return failure }}); err != failure {
		t.Errorf("Enter failed: %v", err)
	}
}

// The test runs itself as a parent, which starts a child and prints its process id.
func TestChildEndsWithItsParent(t *testing.T) {
	integrationtest.Needs(t, "a shell")
	const asParent = "ASHLAR_TEST_AS_PARENT"
	if os.Getenv(asParent) != "" {
		child := start(t, "exec sleep 60", Options{})
		os.Stdout.WriteString(strconv.Itoa(child.PID()) + "\n")
		<-child.Done()
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), asParent+"=1")
	parent, err := Start(cmd, Options{ReadyLine: true})
	if err != nil {
		t.Fatal(err)
	}
	line, err := parent.ReadyLine(t.Context())
	parent.Stop(os.Kill)
	pid := strings.TrimSpace(string(line))
	if _, invalid := strconv.Atoi(pid); err != nil || invalid != nil {
		t.Fatalf("%q, %v", line, err)
	}
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if stat, err := os.ReadFile("/proc/" + pid + "/stat"); err != nil || strings.Contains(string(stat), ") Z") {
			return
		}
	}
	t.Error("the child outlived its parent")
}
