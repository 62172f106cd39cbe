//go:build integration

package recovery

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/dev"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/rigs/clustertest"
)

var loadFor = flag.Duration("recover.load", 2*time.Second, "how long the clients run before everything is killed")

func TestOneServer(t *testing.T) { loseAllButTheDisks(t, config(t, 1, 1, 6)) }

func TestSixServers(t *testing.T) {
	cfg := config(t, 3, 2, 2)
	cfg.TLSInside = true
	loseAllButTheDisks(t, cfg)
}

// newAuthority gives the services certificates of a CA that the cluster has never had.
func newAuthority(t *testing.T, cfg dev.Config, hosts []string) {
	ca, err := pki.NewAuthority("another", time.Now())
	must(t, err)
	roles := map[string]wire.Role{"authority": wire.RolePlacement, "p1": wire.RolePlacement, "operator": wire.RoleOperator}
	for _, host := range hosts {
		roles[host] = wire.RoleStorage
	}
	for name, role := range roles {
		files, err := ca.Issue(role, name, time.Now(), pki.Life)
		must(t, err)
		must(t, files.Save(filepath.Join(cfg.Dir, "tls", name), false))
	}
}

func loseAllButTheDisks(t *testing.T, cfg dev.Config) {
	// A drive bay is a link, so that another disk can be put into it.
	var devices []string
	bays := t.TempDir()
	for i := range cfg.Zones * cfg.Hosts * cfg.Disks {
		device, _ := looptest.Device(t, cfg.DiskBytes, 4096)
		devices, cfg.Devices = append(devices, device), append(cfg.Devices, filepath.Join(bays, fmt.Sprint(i)))
		must(t, os.Symlink(device, cfg.Devices[i]))
	}
	p := clustertest.StartMany(t, cfg)
	c := clustertest.S3Client(t, p.S3(), cfg)
	prepare(t, p, c)
	h := fill(t, c)
	stop := h.load(t, c)
	time.Sleep(*loadFor)
	limit := time.Now()
	oneServer := len(p.HostNames()) == 1
	if !oneServer {
		clustertest.AwaitJournaled(t, p.Status)
	}
	crash(p)
	stop()
	if oneServer { // its journal has no lag
		limit = time.Now()
	}

	eraseState(t, cfg.Dir)
	rand.New(rand.NewPCG(2, 3)).Shuffle(len(devices), func(i, j int) { devices[i], devices[j] = devices[j], devices[i] })
	for i, bay := range cfg.Devices {
		must(t, os.Remove(bay))
		if i != 0 && i != 3 {
			must(t, os.Symlink(devices[i], bay))
		}
	}
	report := recoverByTheManual(t, cfg, p)
	if len(report.DisksMissing) != 2 || report.Check.Lacking == 0 || report.Check.Lost > 0 || !report.Check.RowsChecked {
		t.Errorf("missing disks %v, check %+v", report.DisksMissing, report.Check)
	}

	lost := h.check(t, clustertest.S3Client(t, clustertest.StartMany(t, cfg).S3(), cfg), limit)
	for _, at := range lost {
		if !slices.ContainsFunc(report.Shards, func(s recovery.Shard) bool { return !s.Exact && s.Until.Before(at) }) {
			t.Errorf("a change of %v is lost, and the report has every shard complete until then", at)
		}
	}
}

func recoverByTheManual(t *testing.T, cfg dev.Config, was *dev.Processes) recovery.Report {
	if cfg.TLSInside {
		newAuthority(t, cfg, was.HostNames())
	}
	member := start(t, "placement", "--config", etc(cfg, "p1.toml"))
	defer member.stop(syscall.SIGTERM)
	args := []string{"recover", "--json", "--placement", was.Members()[0], "--keyring", etc(cfg, "keyring"), "--work-dir", t.TempDir(),
		"--devices", strings.Join(cfg.Devices[:cfg.Disks], ",")}
	var serving []*process
	for _, host := range was.HostNames()[1:] {
		serve := start(t, "recover", "serve", "--config", etc(cfg, host+".toml"))
		if !serve.prints(t, ". Name this address") {
			t.Fatal(serve.output())
		}
		_, rest, _ := strings.Cut(serve.output(), " disks at ")
		addr, _, _ := strings.Cut(rest, ". ")
		serving, args = append(serving, serve), append(args, "--host-addresses", addr)
	}
	recovering := startAs(t, dev.OperatorDir(cfg.Dir), args...)
	if !recovering.prints(t, "systemctl start ashlar-daemon") {
		t.Fatal(recovering.output())
	}
	for _, serve := range serving {
		serve.ends(t, 0)
	}
	for _, host := range was.HostNames() {
		defer start(t, "daemon", "--config", etc(cfg, host+".toml")).stop(syscall.SIGTERM)
	}
	return recovering.ends(t, 0, "Plan").report(t)
}
