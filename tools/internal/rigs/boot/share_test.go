//go:build integration

package boot

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/placement/health"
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
