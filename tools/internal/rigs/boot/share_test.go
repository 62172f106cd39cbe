//go:build integration

package boot

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/placement/health"
)

// serveShare mounts dir/exported at dir/share, as the server of a network share would.
func serveShare(dir string) {
	root, err := fs.NewLoopbackRoot(dir + "/exported")
	if err != nil {
		log.Fatal(err)
	}
	server, err := fs.Mount(dir+"/share", root, &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true}})
	if err != nil {
		log.Fatal(err)
	}
	server.Wait()
}

// withShare runs a server whose second disk is a directory on a share. SIGSTOP makes the share hang.
func withShare(t *testing.T, f func(s *server, share *os.Process)) {
	withServer(t, func(s *server) {
		s.must(os.Mkdir(s.path("exported"), 0o700))
		s.must(os.Mkdir(s.path("share"), 0o700))
		s.must(diskmgr.Directory{Path: s.path("exported"), Bytes: ashlar.GiB}.Create(ashlar.GiB))
		s.launch("share", exec.Command(os.Args[0], "share", s.dir))
		defer syscall.Unmount(s.path("share"), syscall.MNT_DETACH)
		defer s.end("share", syscall.SIGKILL) // first, because the daemon cannot end while it waits for the share
		s.await("the share", func() bool {
			_, err := os.Stat(s.path("share/" + diskmgr.DiskFile))
			return err == nil
		})
		config, err := os.ReadFile(s.path("daemon.toml"))
		s.must(err)
		disks := fmt.Sprintf("disks = [%q, %q, ", s.path("share"), s.path("*/later.disk"))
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
	withShare(t, func(s *server, share *os.Process) {
		s.must(s.end("gateway", syscall.SIGTERM)) // no request is needed to notice it
		s.must(share.Signal(syscall.SIGSTOP))
		s.awaitCode(health.DiskFailed, "it is hanging", true)

		s.must(os.Mkdir(s.path("local"), 0o700))
		s.claimDisk(s.path("local/later.disk"))
		s.awaitLog("daemon", `"new disk in service" host=s1 disk=s1/d03`)

		s.must(s.running["daemon"].Process.Signal(syscall.SIGTERM))
		s.awaitLog("daemon", "the daemon ends without closing its disks")
		s.must(share.Signal(syscall.SIGCONT)) // the kernel closes the files of the daemon only now
		s.must(s.running["daemon"].Wait())
		s.start("daemon", "gateway")
		s.awaitS3(http.MethodGet, "before")
	})
}

func TestADaemonStartsWithoutAShareThatHangs(t *testing.T) {
	withShare(t, func(s *server, share *os.Process) {
		s.must(s.end("daemon", syscall.SIGTERM))
		s.must(share.Signal(syscall.SIGSTOP))
		s.start("daemon")
		s.awaitCode(health.DeviceRefused, "its file system does not respond", true)
		s.must(share.Signal(syscall.SIGCONT))
		s.awaitCode(health.DeviceRefused, "", false)
		s.awaitS3(http.MethodGet, "before")
	})
}
