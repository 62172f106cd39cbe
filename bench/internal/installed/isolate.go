package installed

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/vishvananda/netlink"

	"ashlar/internal/subprocess"
)

const (
	// address exists only in the namespace: MinIO's nodes reject loopback addresses. Its range is
	// reserved for benchmarks.
	address = "198.18.0.1"
	// isolatedVariable is set for the process that Isolate starts.
	isolatedVariable = "ASHLAR_BENCH_ISOLATED"
)

// Isolate runs this program again, with the same arguments, in new network and mount namespaces, and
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
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS}
	c, err := subprocess.Start(cmd, subprocess.Options{})
	if err != nil {
		return false, fmt.Errorf("the servers need a network namespace, so run the command as root: %w", err)
	}
	for {
		select {
		case s := <-signals:
			_ = c.Signal(s) // it may have ended already
		case <-c.Done():
			if !c.State().Success() {
				return false, fmt.Errorf("the comparison ended with %v", c.State())
			}
			return false, nil
		}
	}
}
