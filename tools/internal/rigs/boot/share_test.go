//go:build integration

package boot

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/internal/timedpath"
	"ashlar/placement/health"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/settings"
)

// serveShare mounts dir/exported at dir/share, as the server of a network share would.
func serveShare(dir, cached string) {
	timeout, err := time.ParseDuration(cached)
	if err != nil {
		log.Fatal(err)
	}
	root, err := fs.NewLoopbackRoot(dir + "/exported")
	if err != nil {
		log.Fatal(err)
	}
	server, err := fs.Mount(dir+"/share", root, &fs.Options{AttrTimeout: &timeout, EntryTimeout: &timeout, MountOptions: fuse.MountOptions{DirectMountStrict: true}})
	if err != nil {
		log.Fatal(err)
	}
	server.Wait()
}

// breakListenersOnSignal lets SIGUSR1 shut down the sockets on which this process listens. That ends a daemon.
func breakListenersOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	<-signals
	for fd := range 1024 {
		if listens, _ := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN); listens == 1 {
			_ = syscall.Shutdown(fd, syscall.SHUT_RD) // the test waits for the effect
		}
	}
}

// withShare runs a server whose second disk is a directory on a share. SIGSTOP makes the share hang.
// The kernel keeps the attributes of its files for the time in cached.
func withShare(t *testing.T, cached time.Duration, f func(s *server, share *os.Process)) {
	withServer(t, func(s *server) {
		s.must(os.Mkdir(s.path("exported"), 0o700))
		s.must(os.Mkdir(s.path("share"), 0o700))
		s.must(diskmgr.Directory{Path: s.path("exported"), Bytes: ashlar.GiB}.Create(ashlar.GiB))
		s.launch("share", exec.Command(os.Args[0], "share", s.dir, cached.String()))
		defer syscall.Unmount(s.path("share"), syscall.MNT_DETACH)
		defer s.end("share", syscall.SIGKILL) // first, because the daemon cannot end while it waits for the share
		s.await("the share", func() bool {
			_, err := os.Stat(s.path("share/" + diskmgr.DiskFile))
			return err == nil
		})
		config, err := os.ReadFile(s.path("daemon.toml"))
		s.must(err)
		disks := fmt.Sprintf("disks = [%q, ", s.path("share"))
		if cached == 0 { // a listing is never cached, and would reveal the hang
			disks += fmt.Sprintf("%q, ", s.path("*/later.disk"))
		}
		s.must(os.WriteFile(s.path("daemon.toml"), []byte(strings.Replace(string(config), "disks = [", disks, 1)), 0o600))
		s.startWithObject()
		f(s, s.running["share"].Process)
	})
}

// claimDisk claims a new file for the server's cluster.
func (s *server) claimDisk(path string) {
	device, err := blockdev.OpenReadOnly(s.path("disk"))
	s.must(err)
	defer device.Close()
	first, err := label.ReadAny(device, 0)
	s.must(err)
	s.must(blockdev.Create(path, 256*ashlar.MiB, true))
	disk, err := diskmgr.Claim(s.Context(), path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: first.Cluster}, ClusterName: "main", Name: "s1/d03"})
	s.must(err)
	s.must(disk.Close())
}

func (s *server) awaitLog(name, words string) {
	s.Helper()
	s.await(fmt.Sprintf("the %s to log %q", name, words), func() bool { return strings.Contains(s.log(name), words) })
}

func TestAShareThatHangsIsReportedAndHoldsUpNothing(t *testing.T) {
	withShare(t, 0, func(s *server, share *os.Process) {
		s.must(s.end("gateway", syscall.SIGTERM)) // no request is needed to notice it
		s.must(share.Signal(syscall.SIGSTOP))
		matched := make(chan []string, 1)
		go func() { // a command that took a timeout for "no disks" could create a store over them
			paths, _ := diskmgr.Places([]string{s.path("share/*.disk")})
			matched <- paths
		}()
		s.awaitCode(health.DiskFailed, "it is hanging", true)

		s.must(os.Mkdir(s.path("local"), 0o700))
		s.claimDisk(s.path("local/later.disk"))
		s.awaitLog("daemon", `"new disk in service" host=s1 disk=s1/d03`)

		s.must(s.running["daemon"].Process.Signal(syscall.SIGTERM))
		s.awaitLog("daemon", "its stop is not complete")
		stopped := s.running["daemon"] // the kernel keeps it until the share responds
		s.start("daemon", "gateway")
		s.awaitCode(health.DeviceRefused, "its file system does not respond", true)

		s.must(share.Signal(syscall.SIGCONT))
		s.must(stopped.Wait())
		if paths := <-matched; len(paths) != 1 {
			s.Errorf("a command has found the disks %q", paths)
		}
		s.awaitCode(health.DeviceRefused, "", false)
		s.awaitS3(http.MethodGet, "before")
	})
}

// With cached attributes, the lookups succeed, and an opening would hang.
func TestADaemonStartsWithoutACachedShareThatHangs(t *testing.T) {
	withShare(t, time.Hour, func(s *server, share *os.Process) {
		s.must(s.end("daemon", syscall.SIGTERM))
		for _, name := range []string{"share/" + diskmgr.DiskFile, "share"} {
			_, err := os.Stat(s.path(name))
			s.must(err)
		}
		s.must(share.Signal(syscall.SIGSTOP))
		s.start("daemon")
		s.awaitCode(health.DeviceRefused, "its file system does not respond", true)
		s.must(s.end("daemon", syscall.SIGTERM))
	})
}

func TestADaemonThatStopsByItselfDoesNotWaitForAShareThatHangs(t *testing.T) {
	withShare(t, 0, func(s *server, share *os.Process) {
		s.must(s.end("gateway", syscall.SIGTERM))
		s.must(share.Signal(syscall.SIGSTOP))
		s.awaitCode(health.DiskFailed, "it is hanging", true)
		s.must(s.running["daemon"].Process.Signal(syscall.SIGUSR1))
		s.awaitLog("daemon", "the stop is not complete: ")
	})
}

// command runs the ashlar binary with the daemon's configuration. It must end by itself with the words.
func (s *server) command(succeeds bool, words string, args ...string) {
	ctx, cancel := context.WithTimeout(s.Context(), 80*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, devtest.Program(s), append(args, "--config", s.path("daemon.toml"))...).CombinedOutput()
	if ctx.Err() != nil || (err == nil) != succeeds || !strings.Contains(string(out), words) {
		s.Errorf("%q: %v, want success = %v and %q:\n%s", args, err, succeeds, words, out)
	}
}

func TestCommandsEndWhileAShareHangs(t *testing.T) { testCommands(t, 0) }

func TestCommandsEndWhileACachedShareHangs(t *testing.T) { testCommands(t, time.Hour) }

func testCommands(t *testing.T, cached time.Duration) {
	withShare(t, cached, func(s *server, share *os.Process) {
		devtest.Program(s)
		s.must(s.end("gateway", syscall.SIGTERM))
		s.must(blockdev.Create(s.path("new"), 2*ashlar.GiB, true))
		s.must(share.Signal(syscall.SIGSTOP))

		hangs := s.path("share") + ": its file system does not respond. Repeat the command when it responds"
		var commands sync.WaitGroup
		for _, args := range [][]string{
			{"disk", "replace", "s1/d01"},
			{"disk", "replace", "s1/d02", s.path("share")},
			{"disk", "claim", "--all-blank"},
			{"disk", "claim", s.path("new")},
			{"disk", "grow", "s1/d01"},
			{"disk", "grow", s.path("share")},
			{"disk", "release", "s1/d01", "--yes"},
			{"disk", "release", s.path("share"), "--yes", "--erase"},
			{"disk", "list", s.path("share")},
		} {
			commands.Go(func() { s.command(false, hangs, args...) })
		}
		commands.Go(func() { s.command(true, hangs, "disk", "list") })
		commands.Go(func() { s.command(true, s.path("disk")+" ", "disk", "list") })
		commands.Go(func() { s.command(true, `"state":"unknown"`, "disk", "list", "--json") })
		commands.Go(func() { s.command(true, "fills", "disk", "grow", s.path("disk")) })
		commands.Go(func() {
			for _, pattern := range []string{"share", "share/*.disk", "sha*/*.disk"} {
				if _, err := recovery.Local(s.Context(), []string{s.path(pattern)}, func(int, int) {}); !errors.Is(err, timedpath.ErrNoResponse) {
					s.Errorf("a recovery from %s: %v", pattern, err)
				}
			}
		})
		commands.Go(func() {
			var cfg daemon.Config
			file, err := settings.Read(s.path("daemon.toml"), &cfg)
			if err != nil || cached == 0 && !strings.Contains(fmt.Sprint(file.Remarks(&cfg)), "does not respond") {
				s.Errorf("the remarks at a daemon's start do not name the share: %v", err)
			}
		})
		commands.Wait()

		s.awaitCode(health.DiskFailed, "it is hanging", true)
		s.command(true, "changed  "+s.path("share")+" to the pattern", "disk", "replace", "s1/d01", s.path("new"), "--yes", "--measure=0")
	})
}
