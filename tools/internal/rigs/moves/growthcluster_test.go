//go:build integration

package moves

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// patience bounds every wait.
const patience = 5 * time.Minute

// Each server has a loopback address of its own, so all use the same ports.
const peerPort, memberPort, bytesPort, rpcPort, s3Port = 21501, 21502, 21503, 21504, 21505

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is a set of processes with hand-written configuration files.
type cluster struct {
	t        *testing.T
	keys     dev.Config
	program  string
	network  string // the first three bytes of the addresses
	members  []string
	devices  []string
	services *clustertest.Services
}

func newCluster(t *testing.T) *cluster {
	if os.Geteuid() != 0 {
		t.Skip("the disks are loop devices, which need root")
	}
	c := &cluster{
		t: t, keys: clustertest.Config(t), program: devtest.Program(t),
		network: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256)),
	}
	c.services = clustertest.NewServices(t, c.keys.Dir)
	must(t, os.MkdirAll(c.path("log"), 0o700))
	t.Cleanup(func() {
		if t.Failed() {
			devtest.PrintLogs(t, c.keys.Dir)
		}
	})
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.keys.Dir, name) }

func (c *cluster) addr(server, port int) string { return fmt.Sprint(c.network, server, ":", port) }

func (c *cluster) write(name, text string) string {
	must(c.t, os.WriteFile(c.path(name), []byte(text), 0o600))
	return c.path(name)
}

func (c *cluster) placement() string {
	return `tls-mode = "off"` + "\n" + `placement = ["` + strings.Join(c.members, `", "`) + "\"]\n"
}

// start runs a service with the file of its name.
func (c *cluster) start(service, name string) {
	c.services.Start(name, exec.Command(c.program, service, "--config", c.path(name+".toml")))
}

// try runs a command of the operator, and returns what it prints.
func (c *cluster) try(args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.program, append(args, "--placement", strings.Join(c.members, ","))...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("ashlar %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return out, err
}

func (c *cluster) run(args ...string) string {
	c.t.Helper()
	began := time.Now()
	out, err := c.try(args...)
	must(c.t, err)
	c.t.Logf("ashlar %s (%.1f s)\n%s", strings.Join(args, " "), time.Since(began).Seconds(), out)
	return string(out)
}

// ask decodes what a command prints with --json. Its exit code may say that the cluster is not healthy.
func (c *cluster) ask(into any, args ...string) error {
	out, err := c.try(append(args, "--json")...)
	if len(out) > 0 {
		err = json.Unmarshal(out, into)
	}
	return err
}

func (c *cluster) await(what string, ok func(*health.Status) bool) (st health.Status) {
	c.t.Helper()
	began := time.Now()
	devtest.Eventually(c.t, patience, func() error {
		st = health.Status{}
		err := c.ask(&st, "status")
		if err == nil && !ok(&st) {
			time.Sleep(400 * time.Millisecond)
			err = fmt.Errorf("want %s: %s, %+v", what, st.Verdict, st.Codes)
		}
		return err
	})
	c.t.Logf("%s after %.1f s", what, time.Since(began).Seconds())
	return st
}

// firstServer starts a placement member, a host with four disks, and the gateway.
func (c *cluster) firstServer() (url string) {
	c.members = []string{c.addr(1, memberPort)}
	c.write("p1.toml", fmt.Sprintf(`name = "p1"
cluster = "growth"
tls-mode = "off"
dir = %q
peers = {p1 = "http://%s"}
rpc = {p1 = %q}

[new-cluster]
large = "2+2"
small-max-bytes = 65536
stripe-bytes = 1048576
groups = 16
shards = 2
bucket-shards = 2
expect-hosts = 1
expect-disks = 4
`, c.path("p1"), c.addr(1, peerPort), c.members[0]))
	c.write("g1.toml", c.placement()+fmt.Sprintf(`name = "g1"
listen = %q
root-access-key = %q
root-secret-file = %q
keyring-file = %q
plain-customer-keys = true
lifecycle-day = "2s"
shutdown-delay = "0s"
`, c.addr(1, s3Port), c.keys.AccessKey, c.write("root.secret", c.keys.SecretKey),
		c.write("keyring", "sse-s3 first "+base64.StdEncoding.EncodeToString(clustertest.Content(1, "keyring", 1, 32))+"\n")))
	c.start("placement", "p1")
	c.addHost(1, 4)
	c.start("gateway", "g1")
	return "http://" + c.addr(1, s3Port)
}

// addHost starts the host sN. Servers 1 and 4 are in zone a, 2 and 5 in b, 3 and 6 in c.
func (c *cluster) addHost(n, disks int) {
	name := fmt.Sprint("s", n)
	for range disks {
		device, _ := looptest.Device(c.t, ashlar.GiB, 4096)
		c.devices = append(c.devices, device)
	}
	c.write(name+".toml", c.placement()+fmt.Sprintf(`name = %q
zone = "%c"
dir = %q
listen = %q
listen-rpc = %q
disks = ["%s"]
claim-blank = true
assume-separate-hardware = true
buffer-bytes = 134217728
metadata-cache-bytes = 16777216
trash-grace = "3s"
missing-after = "%v"
`, name, 'a'+(n-1)%3, c.path(name), c.addr(n, bytesPort), c.addr(n, rpcPort), strings.Join(c.devices[len(c.devices)-disks:], `", "`), clustertest.MissingAfter))
	c.start("daemon", name)
}

// addMember makes server n a placement member, and waits until it votes.
func (c *cluster) addMember(n int) {
	name := fmt.Sprint("p", n)
	var file []byte
	devtest.Eventually(c.t, patience, func() (err error) {
		file, err = c.try("member", "add", name, fmt.Sprint(c.network, n), "--peer-port", fmt.Sprint(peerPort), "--rpc-port", fmt.Sprint(memberPort))
		return err
	})
	c.write(name+".toml", strings.Replace(string(file), "/var/lib/ashlar/placement", c.path(name), 1))
	c.start("placement", name)
	c.await(name+" votes", func(st *health.Status) bool { return st.Placement.Voting == n })
	c.members = append(c.members, c.addr(n, memberPort))
}

// applyPlans applies plans until there is none, and returns what they said.
func (c *cluster) applyPlans() (said string) {
	for {
		plan := c.run("plan")
		said += plan
		_, id, found := strings.Cut(plan, "Next:  ashlar apply ")
		if !found {
			return said
		}
		out, err := c.try("apply", strings.TrimSpace(id), "--wait")
		c.t.Logf("ashlar apply: %v\n%s", err, out)
		if err != nil && !strings.Contains(err.Error(), "`ashlar plan` makes a new one") { // a repair can outdate it
			c.t.Fatal(err)
		}
	}
}
