package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/tools/network"
)

// bootTime bounds how long a server may take until its services are started.
const bootTime = 2 * time.Minute

// server is one container that boots systemd.
type server struct {
	name, ip string
	endpoint string // as setup has printed it
	root     string // its file system
	group    string // the control group of all servers
	disks    []*disk
	nspawn   *exec.Cmd
	ended    chan struct{} // closed when nspawn has ended
	init     int           // process 1 of the server, as we see it
}

// newServer makes the file system of a server: that of the cache, and above it in memory what
// the server writes.
func newServer(name, ip, lower, dir string, disks int) (*server, error) {
	s := &server{name: name, ip: ip, root: filepath.Join(dir, name, "root"), group: filepath.Base(dir)}
	upper, work := filepath.Join(dir, name, "upper"), filepath.Join(dir, name, "work")
	for _, d := range []string{s.root, upper, work} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return nil, err
		}
	}
	options := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", lower, upper, work)
	if err := unix.Mount("overlay", s.root, "overlay", 0, options); err != nil {
		return nil, fmt.Errorf("mount the root of %s: %w", name, err)
	}
	if err := os.WriteFile(filepath.Join(s.root, "etc/hostname"), []byte(name+"\n"), 0o644); err != nil {
		return nil, err
	}
	if err := s.giveOwnBootID(); err != nil {
		return nil, err
	}
	for range disks {
		d, err := newDisk(dir)
		if err != nil {
			return nil, fmt.Errorf("disk of %s: %w", name, err)
		}
		s.disks = append(s.disks, d)
	}
	return s, nil
}

// giveOwnBootID lets the server count as a machine. The daemon's sandbox mounts a new /proc, which has the boot id
// of the shared kernel instead of the one that systemd-nspawn has made up.
func (s *server) giveOwnBootID() error {
	dir := filepath.Join(s.root, "usr/local/lib/systemd/system/ashlar-daemon.service.d")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	const dropIn = "[Service]\nBindReadOnlyPaths=/etc/hostname:/proc/sys/kernel/random/boot_id\n"
	return os.WriteFile(filepath.Join(dir, "boot-id.conf"), []byte(dropIn), 0o644)
}

// boot starts the server and waits until its services are started.
func (s *server) boot(ctx context.Context, n *network.Network, deb string) error {
	group := filepath.Join("/sys/fs/cgroup", s.group, s.name)
	if err := os.Mkdir(group, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	cgroup, err := os.Open(group)
	if err != nil {
		return err
	}
	defer cgroup.Close()
	console, err := os.Create(s.root + ".console")
	if err != nil {
		return err
	}
	defer console.Close()
	args := []string{"--quiet", "--boot", "--register=no", "--keep-unit", "--console=pipe", "--directory=" + s.root,
		"--machine=" + s.name, "--resolv-conf=off", "--timezone=off", "--link-journal=no",
		"--drop-capability=CAP_MKNOD", "--bind-ro=" + deb + ":/root/dist/" + filepath.Base(deb)}
	s.init = 0
	s.nspawn, s.ended = exec.Command("systemd-nspawn", args...), make(chan struct{})
	s.nspawn.Stdout, s.nspawn.Stderr = console, console
	s.nspawn.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	if entered := n.Enter(s.name, func() { err = s.nspawn.Start() }); entered != nil || err != nil {
		return errors.Join(entered, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_ = s.nspawn.Wait() // 133 says that the server wants to be booted again
		close(s.ended)
		cancel()
	}()
	err = until(ctx, bootTime, func() error {
		if s.init == 0 {
			if err := s.findInit(); err != nil {
				return err
			}
			for _, d := range s.disks {
				if err := s.plug(d); err != nil {
					return err
				}
			}
		}
		state, err := s.sh("systemctl is-system-running")
		if state = strings.TrimSpace(state); state == "running" || state == "degraded" {
			return nil // degraded: a service of Debian's has no use in a container
		}
		return fmt.Errorf("the system is %q: %w", state, err)
	})
	if err != nil {
		said, _ := os.ReadFile(console.Name())
		return fmt.Errorf("%s does not boot: %w\n%s", s.name, err, lastLines(string(said), 20))
	}
	return nil
}

// reboot lets the server go down and boots it again.
func (s *server) reboot(ctx context.Context, n *network.Network, deb string) error {
	if err := s.shutDown("reboot"); err != nil {
		return err
	}
	return s.boot(ctx, n, deb)
}

// shutDown runs a command of systemctl, and waits until the server is down.
func (s *server) shutDown(command string) error {
	if _, err := s.sh("systemctl " + command); err != nil {
		return err
	}
	select {
	case <-s.ended:
	case <-time.After(bootTime):
		return fmt.Errorf("%s does not go down", s.name)
	}
	return nil
}

// findInit finds the only child of nspawn that is process 1 in its namespace.
func (s *server) findInit() error {
	pid := strconv.Itoa(s.nspawn.Process.Pid)
	children, err := os.ReadFile("/proc/" + pid + "/task/" + pid + "/children")
	if err != nil {
		return err
	}
	for _, child := range strings.Fields(string(children)) {
		if comm, err := os.ReadFile("/proc/" + child + "/comm"); err == nil && string(comm) == "systemd\n" {
			s.init, err = strconv.Atoi(child)
			return err
		}
	}
	return errors.New("init is not started yet")
}

// sh runs a line in a shell of root on the server and returns what it printed.
func (s *server) sh(line string) (string, error) {
	out, err := run("nsenter", "--target", strconv.Itoa(s.init), "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup",
		"env", "--ignore-environment", "--chdir=/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive",
		"bash", "-c", line)
	if err != nil {
		return out, fmt.Errorf("%s: %s: %w", s.name, line, err)
	}
	return out, nil
}

// path is where a file of the server is for us.
func (s *server) path(file string) string {
	return fmt.Sprintf("/proc/%d/root%s", s.init, file)
}

// run runs a program and returns its output. The error has it too.
func run(name string, args ...string) (string, error) {
	var out, said strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = &out, &said
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%w\n%s", err, lastLines(out.String()+said.String(), 20))
	}
	return out.String(), nil
}

// until calls f until it succeeds, and returns its last error when the time is over.
func until(ctx context.Context, limit time.Duration, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	begun := time.Now()
	for {
		err := f()
		if err == nil {
			return nil
		}
		if ashlar.Sleep(ctx, 500*time.Millisecond) != nil {
			return fmt.Errorf("given up after %v: %w", time.Since(begun).Round(time.Second), err)
		}
	}
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
