//go:build integration

package frozen

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"ashlar/internal/subprocess"
	"ashlar/tools/dev/devtest"
)

// patience bounds every wait.
const patience = 3 * time.Minute

// programVariable has the binary for a test that runs in its namespaces.
const programVariable = "ASHLAR_FROZEN_PROGRAM"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// machine is a root directory like that of the container image, with a network and a host name of its own.
// So a store has the same paths and ports wherever it is opened, and learns nothing about the real machine.
type machine struct {
	*testing.T
	manifest
	root string
	// dir has the content of an archive.
	dir     string
	running map[string]*subprocess.Process
	// formerFlags says that the program is of version 6 or earlier.
	formerFlags bool
}

// onMachine repeats the test in new namespaces, and calls f there.
func onMachine(t *testing.T, program string, f func(*machine)) {
	if os.Getenv(programVariable) == "" {
		only := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
		cmd := exec.Command(os.Args[0], "-test.run="+only, "-test.timeout=9m", "-test.v")
		cmd.Env = append(os.Environ(), programVariable+"="+program)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS}
		var out strings.Builder
		cmd.Stdout, cmd.Stderr = &out, &out
		p, err := subprocess.Start(cmd, subprocess.Options{})
		must(t, err)
		if err := p.Wait(); err != nil || !strings.Contains(out.String(), "--- PASS: "+t.Name()+" ") {
			t.Fatalf("%v\n%s", err, &out)
		}
		return
	}
	m := &machine{T: t, root: t.TempDir(), dir: t.TempDir(), running: map[string]*subprocess.Process{}}
	lo, err := netlink.LinkByName("lo")
	must(t, err)
	must(t, netlink.LinkSetUp(lo))
	must(t, syscall.Sethostname([]byte("server")))
	must(t, syscall.Mount("tmpfs", m.root, "tmpfs", 0, ""))
	t.Cleanup(func() { must(t, syscall.Unmount(m.root, syscall.MNT_DETACH)) })
	for _, dir := range []string{"dev", "etc", "log", "proc", "sys/block", "sys/class/block", "tmp", "usr/bin", "var/lib", "data", "run/secrets"} {
		must(t, os.MkdirAll(m.path(dir), 0o755))
	}
	must(t, os.Symlink("/data/config", m.path("etc/ashlar")))
	must(t, os.Symlink("/data/state", m.path("var/lib/ashlar")))
	must(t, syscall.Mount("proc", m.path("proc"), "proc", 0, ""))
	for target, source := range map[string]string{"usr/bin/ashlar": os.Getenv(programVariable), "dev/null": os.DevNull} {
		must(t, os.WriteFile(m.path(target), nil, 0o600))
		must(t, syscall.Mount(source, m.path(target), "", syscall.MS_BIND, ""))
	}
	for target, source := range map[string]string{"data": m.dir + "/data", "run/secrets": m.dir + "/secrets"} {
		must(t, os.Mkdir(source, 0o700))
		must(t, syscall.Mount(source, m.path(target), "", syscall.MS_BIND, ""))
	}
	t.Cleanup(func() {
		m.stop(syscall.SIGKILL)
		if t.Failed() {
			devtest.PrintLogs(t, m.root)
			devtest.PrintLogs(t, m.path(devDir))
		}
	})
	f(m)
}

// path returns where a path of the machine is for the test.
func (m *machine) path(inside string) string { return filepath.Join(m.root, inside) }

// remove deletes what each pattern matches, which must be something.
func (m *machine) remove(patterns ...string) {
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(m.path(pattern)) // the patterns are valid
		if len(paths) == 0 {
			m.Fatalf("there is no %s", pattern)
		}
		for _, path := range paths {
			must(m.T, os.RemoveAll(path))
		}
	}
}

// todaysFlags translates the command lines of the recipes and manifests, which versions 1 to 6 must understand.
var todaysFlags = strings.NewReplacer(" --admin 127.0.0.1:0", " --admin-listen 127.0.0.1:0", " --start --keep ", " --start --keep-for ", " --objects ", " --max-objects ")

func (m *machine) command(ctx context.Context, line string) *exec.Cmd {
	if !m.formerFlags {
		line = todaysFlags.Replace(line)
	}
	cmd := exec.CommandContext(ctx, "/usr/bin/ashlar", strings.Fields(line)...)
	cmd.Dir, cmd.Env = "/", slices.Concat(m.Env, []string{"PATH=/usr/bin", "GOMAXPROCS=1"})
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: m.root}
	return cmd
}

// start runs a command until stop. It is process 1 of a namespace, so its children end at the same moment.
func (m *machine) start(name, line string) *subprocess.Process {
	cmd := m.command(context.Background(), line)
	cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWPID
	p, err := subprocess.Start(cmd, subprocess.Options{Log: m.path("log/" + name + ".log")})
	must(m.T, err)
	m.running[name] = p
	return p
}

// stop ends all commands.
func (m *machine) stop(signal syscall.Signal) {
	for _, p := range m.running {
		_ = p.Signal(signal) // it may have ended
	}
	for name, p := range m.running {
		if !p.EndsWithin(patience) {
			m.Errorf("%s does not stop", name)
		}
		p.Stop(syscall.SIGKILL)
	}
	clear(m.running)
}

// try runs a command, and returns its standard output.
func (m *machine) try(line string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(m.Context(), patience)
	defer cancel()
	cmd := m.command(ctx, line)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("ashlar %s: %w\n%s%s", line, err, out, &stderr)
	}
	return out, err
}

func (m *machine) run(line string) []byte {
	m.Helper()
	out, err := m.try(line)
	must(m.T, err)
	return out
}

// eventually waits until f returns nil. It fails at once if a server has ended.
func (m *machine) eventually(f func() error) {
	m.Helper()
	devtest.Eventually(m.T, patience, func() error {
		err := f()
		if err == nil {
			return nil
		}
		for name, p := range m.running {
			if p.Ended() {
				m.Fatalf("%s has ended with %v: %v", name, p.State(), err)
			}
		}
		time.Sleep(300 * time.Millisecond)
		return err
	})
}
