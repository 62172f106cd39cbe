//go:build integration

package recovery

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/rigs/clustertest"
)

// patience bounds every wait.
const patience = 10 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func config(t *testing.T, zones, hosts, disks int) dev.Config {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.Console = zones, hosts, disks, 1, ""
	return cfg
}

// process is a run of the binary.
type process struct {
	cmd    *exec.Cmd
	done   chan struct{}
	wrote  chan struct{} // has an element after new output; never closed
	stdout bytes.Buffer  // complete once done is closed

	mu  sync.Mutex
	all strings.Builder
}

func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case p.wrote <- struct{}{}:
	default:
	}
	return p.all.Write(b)
}

func (p *process) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all.String()
}

func start(t *testing.T, args ...string) *process { return startAs(t, "", args...) }

// startAs uses the certificate in a directory.
func startAs(t *testing.T, tlsDir string, args ...string) *process {
	p := &process{cmd: exec.Command(devtest.Program(t), args...), done: make(chan struct{}), wrote: make(chan struct{}, 1)}
	p.cmd.Env = append(os.Environ(), "ASHLAR_TLS_DIR="+tlsDir)
	p.cmd.Stdout, p.cmd.Stderr = p, p
	if slices.Contains(args, "--json") {
		p.cmd.Stdout = &p.stdout
	}
	must(t, p.cmd.Start())
	go func() { p.cmd.Wait(); close(p.done) }()
	t.Cleanup(func() {
		p.stop(syscall.SIGKILL)
		if t.Failed() && slices.Contains([]string{"placement", "daemon", "gateway"}, args[0]) {
			t.Logf("log of %v (%v):\n%s", args, p.cmd.ProcessState, p.output())
		}
	})
	return p
}

func (p *process) stop(with os.Signal) {
	p.cmd.Process.Signal(with)
	<-p.done
}

// prints waits for a text, and is false if the process ends without it.
func (p *process) prints(t *testing.T, text string) bool {
	t.Helper()
	for end := time.After(patience); !strings.Contains(p.output(), text); {
		select {
		case <-p.done:
			return strings.Contains(p.output(), text)
		case <-p.wrote:
		case <-end:
			t.Fatalf("%v does not print %q:\n%s", p.cmd.Args[1:], text, p.output())
		}
	}
	return true
}

// ends waits for an exit code, and for texts in the output.
func (p *process) ends(t *testing.T, code int, texts ...string) *process {
	t.Helper()
	select {
	case <-p.done:
	case <-time.After(patience):
		t.Fatalf("%v does not end:\n%s", p.cmd.Args[1:], p.output())
	}
	if got := p.cmd.ProcessState.ExitCode(); got != code || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(p.output(), s) }) {
		t.Fatalf("%v: exit code %d, want %d and %q:\n%s", p.cmd.Args[1:], got, code, texts, p.output())
	}
	t.Logf("%v:\n%s", p.cmd.Args[1:], p.output())
	return p
}

func (p *process) report(t *testing.T) (r recovery.Report) {
	t.Helper()
	must(t, json.Unmarshal(p.stdout.Bytes(), &r))
	return r
}

// crash ends all services at one moment.
func crash(p *dev.Processes) {
	all := slices.Concat(p.HostNames(), p.GatewayNames(), p.MemberNames())
	for _, signal := range []func(string) bool{p.Pause, p.Kill} {
		for _, name := range all {
			signal(name)
		}
	}
	p.Close()
}

func erase(t *testing.T, dir string, patterns ...string) {
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			err = errors.Join(err, os.RemoveAll(path))
		}
		must(t, err)
	}
}

// eraseState leaves dev.json, etc and the disks.
func eraseState(t *testing.T, dir string) {
	erase(t, dir, "placement", "hosts/*/state", "tls", "faults", "recover")
}

func etc(cfg dev.Config, name string) string { return filepath.Join(cfg.Dir, "etc", name) }
