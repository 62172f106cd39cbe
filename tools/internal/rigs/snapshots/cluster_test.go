//go:build integration

package snapshots

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	placeclient "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw/sse"
	"ashlar/segment"
	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
)

const (
	diskBytes = 40 * ashlar.MiB
	// segmentBytes is far below what a claim chooses, so that little data seals several segments.
	segmentBytes = 256 * ashlar.KiB
	smallMax     = 16 * ashlar.KiB
	stripeBytes  = 128 * ashlar.KiB
	shards       = 2
	downAfter    = 5 * time.Second

	accessKey, secretKey = "tester", "a secret of the tests"
	transcriptName       = "transcript.log"
)

// Each server has a loopback address of its own, and these ports.
const (
	portReserved = 17100 + iota
	portPeer
	portPlacement
	portBytes
	portRPC
	portS3
)

// server is a placement member, a daemon and a gateway. Its directory has:
//
//	etc/         the configuration: TOML files, certificates, keyring, root secret
//	placement/   the member's directory
//	daemon/      the state directory: index/, the metadata store, and the daemon's other files
//	d01.disk…    the devices
type server struct {
	name, ip, dir string
	disks         []*disk
	services      map[string]*service
	s3            *s3.Client
}

type disk struct {
	name, path string
	drained    bool
}

func (s *server) path(names ...string) string { return filepath.Join(s.dir, filepath.Join(names...)) }
func (s *server) config(kind string) string   { return s.path("etc", kind+".toml") }
func (s *server) keyring() string             { return s.path("etc", "keyring") }
func (s *server) address(port int) string     { return fmt.Sprintf("%s:%d", s.ip, port) }

// servicesOf lists the services of some kinds; without kinds, all.
func servicesOf(servers []*server, kinds ...string) (all []*service) {
	for _, s := range servers {
		for kind, service := range s.services {
			if len(kinds) == 0 || slices.Contains(kinds, kind) {
				all = append(all, service)
			}
		}
	}
	return all
}

func startServers(servers []*server) { startServices(servicesOf(servers)...) }

// stopServers shuts servers down in the order of the systemd units.
func stopServers(servers []*server) {
	for _, kind := range []string{gatewayService, daemonService, placementService} {
		stopServices(servicesOf(servers, kind)...)
	}
}

// cluster is the servers of one case, configured by hand as the manual describes it.
type cluster struct {
	t           *testing.T
	binary, dir string
	servers     []*server
	place       *placeclient.Client
	transcript  *os.File
	cpu         atomic.Int64
}

func (c *cluster) logDir() string         { return filepath.Join(c.dir, "log") }
func (c *cluster) faultDir() string       { return filepath.Join(c.dir, "faults") }
func (c *cluster) operatorDir() string    { return filepath.Join(c.dir, "operator") }
func (c *cluster) cpuTime() time.Duration { return time.Duration(c.cpu.Load()) }

// notef adds to the transcript, which has the steps of a case, its commands and their output.
func (c *cluster) notef(format string, args ...any) {
	fmt.Fprintf(c.transcript, "%s %s\n", time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (c *cluster) failf(format string, args ...any) {
	c.t.Helper()
	c.notef("FAILED: "+format, args...)
	c.t.Fatalf(format, args...)
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.failf("%v", err)
	}
}

func (c *cluster) writeFile(path, text string) {
	c.t.Helper()
	c.must(ashlar.WriteFile(path, []byte(text), 0o600))
}

func (c *cluster) readFile(path string) string {
	c.t.Helper()
	b, err := os.ReadFile(path)
	c.must(err)
	return string(b)
}

// create writes the files of a new cluster, and starts it. Either erasure code survives two disks.
func (c *cluster) create(servers int) {
	code, disks := "4+2", 3
	if servers == 1 {
		code, disks = "2+2", 4
	}
	c.must(os.MkdirAll(c.logDir(), 0o700))
	c.must(os.MkdirAll(c.faultDir(), 0o700))
	var err error
	c.transcript, err = os.Create(filepath.Join(c.logDir(), transcriptName))
	c.must(err)

	network := c.reserveNetwork()
	for i := range servers {
		name := fmt.Sprint("server", i+1)
		c.servers = append(c.servers, &server{name: name, ip: fmt.Sprint(network, i+1), dir: filepath.Join(c.dir, name), services: map[string]*service{}})
	}
	authority, err := pki.NewAuthority("main", time.Now())
	c.must(err)
	issue := func(role wire.Role, name, dir string) {
		files, err := authority.Issue(role, name, time.Now(), pki.Life)
		c.must(err)
		c.must(files.Save(dir, false))
	}
	key := sse.NewKey()
	for _, s := range c.servers {
		c.must(os.MkdirAll(s.path("etc"), 0o700))
		c.writeFile(s.keyring(), "sse-s3 first "+base64.StdEncoding.EncodeToString(key[:])+"\n")
		c.configureMember(s, code, servers*disks)
		c.configureGateway(s)
		for kind, role := range map[string]wire.Role{placementService: wire.RolePlacement, daemonService: wire.RoleStorage, gatewayService: wire.RoleGateway} {
			issue(role, s.name, s.path("etc", kind))
			s.services[kind] = &service{kind: kind, args: []string{c.binary, kind, "--config", s.config(kind)},
				logPath: filepath.Join(c.logDir(), s.name+"-"+kind+".log"), cpu: &c.cpu}
		}
		s.s3 = clustertest.S3Client(c.t, "http://"+s.address(portS3), dev.Config{AccessKey: accessKey, SecretKey: secretKey})
	}
	issue(wire.RoleOperator, "operator", c.operatorDir())
	identity, err := wire.OpenIdentity(c.operatorDir(), "", wire.RoleOperator, nil)
	c.must(err)
	c.place, err = placeclient.New(placeclient.Config{Members: c.members(), Identity: identity})
	c.must(err)
	startServices(servicesOf(c.servers, placementService)...)
	c.await("the first cluster map", pollEvery, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		if err := c.place.Refresh(ctx); err != nil || c.place.Map() != nil {
			return err
		}
		return errors.New("the quorum has none")
	})
	for _, s := range c.servers {
		c.addDisks(s, disks)
	}
	startServers(c.servers)
}

// reserveNetwork returns the prefix of loopback addresses that no other case uses, also in another process.
func (c *cluster) reserveNetwork() string {
	for attempt := 1; ; attempt++ {
		network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250))
		l, err := net.Listen("tcp", fmt.Sprintf("%s1:%d", network, portReserved))
		if err == nil {
			c.t.Cleanup(func() { l.Close() })
			return network
		}
		if attempt == 10 {
			c.must(err)
		}
	}
}

func (c *cluster) members() (addresses []string) {
	for _, s := range c.servers {
		addresses = append(addresses, s.address(portPlacement))
	}
	return addresses
}

func tomlList(items []string) string { return `["` + strings.Join(items, `", "`) + `"]` }

func (c *cluster) configureMember(s *server, code string, disks int) {
	var peers strings.Builder
	for _, peer := range c.servers {
		fmt.Fprintf(&peers, "peers.%s = %q\nrpc.%[1]s = %[3]q\n", peer.name, "http://"+peer.address(portPeer), peer.address(portPlacement))
	}
	c.writeFile(s.config(placementService), fmt.Sprintf(`name = %q
cluster = "main"
dir = %q
tls-dir = %q
%s
[new-cluster]
large = %q
small-max-bytes = %d
stripe-bytes = %d
groups = 16
shards = %d
bucket-shards = %[8]d
expect-hosts = %d
expect-disks = %d
down-after = "%v"
out-after = "1h"
`, s.name, s.path("placement"), s.path("etc", placementService), &peers, code, smallMax, stripeBytes, shards, len(c.servers), disks, downAfter))
}

// addDisks creates devices, and writes daemon.toml with all devices of the server. The
// periods are short, so that what the daemon would wrongly free is gone before the case ends.
func (c *cluster) addDisks(s *server, count int) {
	for range count {
		name := fmt.Sprintf("d%02d", len(s.disks)+1)
		d := &disk{name: s.name + "/" + name, path: s.path(name + ".disk")}
		c.claim(s, d)
		s.disks = append(s.disks, d)
	}
	var paths []string
	for _, d := range s.disks {
		paths = append(paths, d.path)
	}
	c.writeFile(s.config(daemonService), fmt.Sprintf(`name = %q
zone = %[1]q
dir = %q
tls-dir = %q
listen = %q
listen-rpc = %q
placement = %s
disks = %s
fault-dir = %q
claim-blank = true
assume-separate-hardware = true
no-read-cache = true
writers = 1
buffer-bytes = "128MiB"
metadata-cache-bytes = "16MiB"
missing-after = "2s"
trash-grace = "2s"
orphan-grace = "20s"
orphan-confirm = "5s"
`, s.name, s.path("daemon"), s.path("etc", daemonService), s.address(portBytes), s.address(portRPC), tomlList(c.members()), tomlList(paths), c.faultDir()))
}

// claim creates a device with a label and an empty log.
func (c *cluster) claim(s *server, d *disk) {
	m := c.place.Map()
	c.must(blockdev.Create(d.path, diskBytes, true))
	claimed, err := diskmgr.Claim(c.t.Context(), d.path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster}, ClusterName: m.Name, Name: d.name})
	c.must(err)
	defer claimed.Close()
	id := claimed.Label().Disk
	log, err := segment.Open(c.t.Context(), claimed.Device(), segment.Options{
		Disk: id, IndexDir: s.path("daemon", "index", id.String()), SegmentBytes: segmentBytes, Writers: 1, Unused: claimed.Unused(),
	})
	c.must(err)
	c.must(log.Close())
}

func (c *cluster) configureGateway(s *server) {
	c.writeFile(s.path("etc", "root.secret"), secretKey+"\n")
	c.writeFile(s.config(gatewayService), fmt.Sprintf(`name = %q
local-host = %[1]q
listen = %q
tls-dir = %q
placement = %s
root-access-key = %q
root-secret-file = %q
keyring-file = %q
shutdown-delay = "0s"
shutdown-grace = "2s"
`, s.name, s.address(portS3), s.path("etc", gatewayService), tomlList(c.members()), accessKey, s.path("etc", "root.secret"), s.keyring()))
}

// status is that of "ashlar status --check", without the cost of a process.
func (c *cluster) status() (health.Status, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	return c.place.Status(ctx)
}

func (c *cluster) close() {
	killServices(servicesOf(c.servers)...)
	if c.place != nil {
		c.place.Close()
	}
	c.transcript.Close()
}
