//go:build integration

package flood

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/race"
	"ashlar/placement/topology"
	"ashlar/s3gw/s3client"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// The accounts. Each name is also an access key and the name of a bucket.
const noisy, quiet = "noisy", "quiet"

const secret = "a secret of the flood"

// service is a process of the server, with the memory that the sizing page gives it for three disks.
type service struct {
	command, name string
	bytes         int64
}

var services = []service{{"gateway", "g1", ashlar.GiB}, {"daemon", "a1", 2*ashlar.GiB + 256*ashlar.MiB}, {"placement", "p1", ashlar.GiB}}

func (s service) limit() int64 { return s.bytes * *memoryPercent / 100 }

// target is how a client reaches the server.
type target struct{ URL, CAFile string }

func (to target) trust() *tls.Config {
	roots := x509.NewCertPool()
	pem, _ := os.ReadFile(to.CAFile) // without it, every handshake fails
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}

// quietDialer gives the quiet account another address than the flood has.
var quietDialer = net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}

// client returns a client of the account with connections of its own.
func (to target) client(account string) *s3client.Client {
	return to.clientWith(account, to.trust(), &quietDialer)
}

func (to target) clientWith(account string, trust *tls.Config, dialer *net.Dialer) *s3client.Client {
	return &s3client.Client{Endpoint: to.URL, Keys: s3client.Keys{AccessKey: account, SecretKey: secret, Region: "us-east-1"},
		HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: trust, DialContext: dialer.DialContext}}}
}

type server struct {
	*dev.Processes
	target
}

func startServer(t *testing.T) server {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	cfg := clustertest.Smallest(t)
	cfg.Zones, cfg.Disks, cfg.DiskBytes = 1, 3, scaled[int64](16*ashlar.GiB, 2*ashlar.GiB)
	cfg.SetupDefaults, cfg.ReadCache, cfg.TLSInside, cfg.TLS, cfg.TrustedProxies = true, true, true, "127.0.0.1:0", nil
	cfg.MetadataCache, cfg.MissingAfter = 0, 0
	var accounts string
	for _, name := range []string{noisy, quiet} {
		accounts += fmt.Sprintf("[[accounts]]\nid = %q\nkeys = [{access-key = %[1]q, secret-key = %q}]\n", name, secret)
	}
	cfg.AccountsFile = writeFile(t, "accounts.toml", accounts)
	p, err := dev.StartProcesses(t.Context(), cfg, dev.Options{Program: limitedProgram(t)})
	t.Cleanup(func() {
		if t.Failed() {
			devtest.PrintLogs(t, cfg.Dir)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return server{p, target{p.SecureS3(), filepath.Join(cfg.Dir, "etc", "tls.crt")}}
}

func writeFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	syscall.ForkLock.RLock() // a child that inherits the open file would keep it from being executed
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// limitedProgram returns a script that runs a service in a mount namespace, where the files of both versions
// of control groups have its limit.
func limitedProgram(t *testing.T) string {
	script := "#!/bin/sh\ncase $1 in\n"
	for _, s := range services {
		script += fmt.Sprintf("%s) export LIMIT=%d ;;\n", s.command, s.limit())
	}
	return writeFile(t, "ashlar", script+`esac
exec unshare --mount --propagation private sh -ec '
	mount -t tmpfs none /sys/fs/cgroup
	mkdir /sys/fs/cgroup/memory
	echo $LIMIT | tee /sys/fs/cgroup/memory.max >/sys/fs/cgroup/memory/memory.limit_in_bytes
	exec "$@"' sh '`+devtest.Program(t)+`' "$@"
`)
}

// damage is what happened to the server during a flood.
type damage struct {
	peakBytes map[string]int64 // by command
	killed    int              // services that ended, for whatever reason
	down      int              // hosts
}

// watch enforces the memory limits until the returned function is called.
func (s server) watch(t *testing.T) (end func() damage) {
	d, first := damage{peakBytes: map[string]int64{}}, s.PIDs()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	killed := map[string]bool{}
	wg.Go(func() {
		for ashlar.Sleep(ctx, 20*time.Millisecond) == nil {
			pids := s.PIDs()
			for _, one := range services {
				used := residentBytes(pids[one.name])
				d.peakBytes[one.command] = max(d.peakBytes[one.command], used)
				overLimit := used > one.limit() && !race.Enabled // the detector multiplies memory
				if overLimit && s.Kill(one.name) || pids[one.name] != first[one.name] {
					killed[one.name] = true
				}
			}
			for _, h := range s.Map().Hosts {
				if h.State != topology.HostUp {
					d.down = 1
				}
			}
		}
	})
	return func() damage {
		cancel()
		wg.Wait()
		d.killed = len(killed)
		return d
	}
}

// residentBytes returns the memory of a process that the kernel cannot drop, or 0 if it has ended.
func residentBytes(pid int) (sum int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for line := range strings.Lines(string(status)) {
		var name string
		var kib int64
		if _, err := fmt.Sscan(line, &name, &kib); err == nil && (name == "RssAnon:" || name == "RssShmem:") {
			sum += kib * ashlar.KiB
		}
	}
	return sum
}
