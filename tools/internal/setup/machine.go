package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/tools/internal/config/fileaccess"
)

// Machine is what setup needs of a server.
type Machine struct {
	ConfigDir, StateDir string
	Ports               Ports
	// PreparedDirectories is set in a container, which checks the directories that are disks by itself.
	PreparedDirectories bool
	// Devices lists the disks, and which of them belong to the cluster.
	Devices func(context.Context, ashlar.ClusterID) ([]diskmgr.Found, error)
	// Give sets the owner, group and mode of a file. An empty owner and a zero mode stay.
	Give func(path, owner, group string, mode fs.FileMode) error
	// CheckVisible rejects a file that the gateway could not be given; LetGatewayRead gives it.
	CheckVisible, LetGatewayRead func(path string) error
	// LetDaemonPass opens the way to a directory.
	LetDaemonPass func(dir string) error
	// AccessCommands shows what those two would change for a user. It is nil in a container.
	AccessCommands func(user, path string) []string
	// Start starts a service without waiting. Ready fails with kind Denied if the service has
	// failed, and with another error while it starts.
	Start, Ready func(ctx context.Context, service string) error
	// Stop returns when a service has stopped.
	Stop func(ctx context.Context, service string) error
}

// ConfigPath returns the path of a name in the configuration directory.
func (m *Machine) ConfigPath(name string) string { return filepath.Join(m.ConfigDir, name) }

// StatePath returns the path of a name in the state directory.
func (m *Machine) StatePath(name string) string { return filepath.Join(m.StateDir, name) }

// TLSDir returns the directory of a service's certificate.
func (m *Machine) TLSDir(s Service) string { return filepath.Join(m.StatePath(s.Name), "tls") }

// LockDir fails with kind Denied if another process has locked the directory.
func LockDir(path string) (unlock func(), err error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		dir.Close()
		return nil, denied("another `ashlar setup` is running on this server: %w", err)
	}
	return func() { fileaccess.Unlock(dir) }, nil
}

// Local returns this server, which must have the package and systemd.
func Local() (*Machine, error) {
	if os.Geteuid() != 0 {
		return nil, invalid("only root can set a server up: run it with sudo")
	}
	if !Exists("/run/systemd/system") {
		return nil, invalid("systemd is not running here: `ashlar dev` runs a trial cluster without it")
	}
	for _, s := range Services {
		if _, err := user.Lookup(s.user); err != nil {
			return nil, invalid("the user %s is missing: install the package first, as docs/start/install.md describes", s.user)
		}
	}
	gateway, errGateway := fileaccess.Lookup(GatewayService.user)
	daemon, errDaemon := fileaccess.Lookup(DaemonService.user)
	if err := errors.Join(errGateway, errDaemon); err != nil {
		return nil, err
	}
	return &Machine{
		ConfigDir: "/etc/ashlar", StateDir: "/var/lib/ashlar", Ports: UsualPorts,
		Devices: func(ctx context.Context, cluster ashlar.ClusterID) ([]diskmgr.Found, error) {
			return diskmgr.Discover(ctx, diskmgr.DiscoverOptions{Cluster: cluster})
		},
		Give: give, CheckVisible: gateway.CheckGrantable, LetGatewayRead: gateway.Grant, Start: startUnit, Ready: unitReady,
		LetDaemonPass: daemon.Grant,
		AccessCommands: func(user, path string) []string {
			if user == daemon.Name {
				return daemon.Commands(path)
			}
			return gateway.Commands(path)
		},
		Stop: func(ctx context.Context, service string) error {
			_, err := systemctl(ctx, "stop", "ashlar-"+service)
			return err
		},
	}, nil
}

func give(path, owner, group string, mode fs.FileMode) error {
	uid := -1
	if owner != "" {
		u, err := user.Lookup(owner)
		if err != nil {
			return err
		}
		uid, _ = strconv.Atoi(u.Uid) // decimal on Linux
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return err
	}
	gid, _ := strconv.Atoi(g.Gid)
	if mode == 0 { // in a service's directory, where links must not be followed
		return os.Lchown(path, uid, gid)
	}
	return errors.Join(os.Chown(path, uid, gid), os.Chmod(path, mode))
}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// startUnit starts the target with the last service, and so its timers.
func startUnit(ctx context.Context, service string) error {
	units := []string{"ashlar-" + service}
	if service == GatewayService.Name {
		units = append(units, "ashlar.target")
	}
	if _, err := systemctl(ctx, append([]string{"enable", "--quiet"}, units...)...); err != nil {
		return err
	}
	if ashlar.Is(unitReady(ctx, service), ashlar.Denied) { // from an earlier attempt
		_, _ = systemctl(ctx, "stop", units[0]) // the start reports what matters
		_, _ = systemctl(ctx, "reset-failed", units[0])
	}
	_, err := systemctl(ctx, append([]string{"start", "--no-block"}, units...)...)
	return err
}

func unitReady(ctx context.Context, service string) error {
	unit := "ashlar-" + service
	state, err := systemctl(ctx, "show", "--property=SubState", "--value", unit)
	if state = strings.TrimSpace(state); err != nil || state == "running" {
		return err
	}
	if state != "failed" && state != "auto-restart" {
		return fmt.Errorf("it is not ready: `journalctl -u %s` shows why", unit)
	}
	log, _ := exec.CommandContext(ctx, "journalctl", "--no-pager", "--output=cat", "--lines=8", "--unit", unit).Output() // the failure is reported anyway
	return denied("%s has failed. The end of its log:\n%s", unit, strings.TrimSpace(string(log)))
}
