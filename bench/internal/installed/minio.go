package installed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"ashlar/bench/peers"
)

const (
	// address exists only in the namespace: MinIO's nodes reject loopback addresses. Its range is
	// reserved for benchmarks.
	address = "198.18.0.1"
	// isolatedVariable is set for the process that Isolate starts.
	isolatedVariable = "ASHLAR_BENCH_ISOLATED"
	minioNodes       = 3
	minioPort        = 9101
)

// Isolate runs this program again, with the same arguments, in a new network namespace, and
// returns how that ended. In the new process it sets the namespace up and reports inside.
func Isolate() (inside bool, err error) {
	if os.Getenv(isolatedVariable) == fmt.Sprint(os.Getppid()) {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return true, err
		}
		own := &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP(address), Mask: net.CIDRMask(32, 32)}}
		return true, errors.Join(netlink.LinkSetUp(lo), netlink.AddrAdd(lo, own))
	}
	self, err := os.Executable()
	if err != nil {
		return false, err
	}
	cmd := exec.Command(self, os.Args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), fmt.Sprint(isolatedVariable, "=", os.Getpid()))
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	c, err := start(cmd, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET})
	if err != nil {
		return false, fmt.Errorf("--minio needs a network namespace, so run it as root: %w", err)
	}
	for {
		select {
		case s := <-signals:
			_ = cmd.Process.Signal(s) // it may have ended already
		case <-c.ended:
			if !cmd.ProcessState.Success() {
				return false, fmt.Errorf("the comparison ended with %v", cmd.ProcessState)
			}
			return false, nil
		}
	}
}

// minio starts the nodes. Clients are spread over all of them.
func (s *Servers) minio(ctx context.Context, program string, server *peers.Server) error {
	dir, err := filepath.Abs(filepath.Join(s.dir, "minio"))
	if err != nil {
		return err
	}
	var drives []string
	for n := range minioNodes {
		server.Endpoints = append(server.Endpoints, fmt.Sprintf("http://%s:%d", address, minioPort+n))
		for d := range 4 {
			drives = append(drives, fmt.Sprintf("%s%s/n%dd%d", server.Endpoints[n], dir, n, d))
		}
	}
	var nodes []*child
	for n := range minioNodes {
		args := []string{"server", "--address", fmt.Sprintf("%s:%d", address, minioPort+n), "--certs-dir", filepath.Join(dir, "certs")}
		cmd := exec.Command(program, append(args, drives...)...)
		cmd.Env = []string{
			"HOME=" + dir, "MINIO_ROOT_USER=" + server.AccessKey, "MINIO_ROOT_PASSWORD=" + server.SecretKey,
			"MINIO_STORAGE_CLASS_STANDARD=EC:4", "MINIO_BROWSER=off", "MINIO_UPDATE=off",
			"MINIO_CI_CD=1", // permits directories on the root file system
		}
		c, err := s.run(cmd)
		if err != nil {
			return err
		}
		nodes, server.PIDs = append(nodes, c), append(server.PIDs, cmd.Process.Pid)
	}
	for n, c := range nodes {
		for !healthy(ctx, server.Endpoints[n]) {
			select {
			case <-c.ended:
				return c.failure(errors.New("a node ended"))
			case <-ctx.Done():
				return c.failure(ctx.Err())
			case <-time.After(200 * time.Millisecond):
			}
		}
	}
	return nil
}

// healthy reports whether a node has a write quorum.
func healthy(ctx context.Context, endpoint string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/minio/health/cluster", nil)
	if err != nil {
		return false
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
