//go:build upgrade

package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"

	"ashlar/internal/freeport"
	"ashlar/internal/subprocess"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// patience bounds every wait.
const patience = 3 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster runs each service of a dev cluster from its configuration file, with a binary of its own.
type cluster struct {
	t        *testing.T
	cfg      dev.Config
	current  string // the binary of this tree
	url      string
	members  string // their addresses
	services *clustertest.Services
}

// newCluster has a release create the cluster, and leaves it stopped.
func newCluster(t *testing.T, older string, flags ...string) *cluster {
	c := &cluster{t: t, cfg: clustertest.Config(t), current: devtest.Program(t)}
	c.services = clustertest.NewServices(t, c.cfg.Dir)
	t.Cleanup(func() {
		if t.Failed() {
			devtest.PrintLogs(t, c.cfg.Dir)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := c.command(ctx, older, "dev", "--processes", "--json", "--dir", c.cfg.Dir, "--tls-inside", "--kms-keys", "k1", "--out-after", "1h",
		"--zones", "3", "--hosts", "1", "--disks", "2", "--disk-size", "1GiB", "--members", "3", "--gateways", "1",
		"--s3", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--console-listen", "")
	cmd.Args, cmd.Stderr = append(cmd.Args, flags...), t.Output()
	forming, err := subprocess.Start(cmd, subprocess.Options{ReadyLine: true})
	must(t, err)
	_, err = forming.ReadyLine(ctx)
	forming.Stop(syscall.SIGTERM)
	must(t, err)
	c.holdPorts()
	var gateway struct {
		Listen    string
		Placement []string
	}
	file, err := os.ReadFile(c.file("g1"))
	must(t, err)
	must(t, toml.Unmarshal(file, &gateway))
	c.url, c.members = "http://"+gateway.Listen, strings.Join(gateway.Placement, ",")
	return c
}

// holdPorts keeps other tests from taking the ports of services that are stopped. The process that
// has chosen them has ended.
func (c *cluster) holdPorts() {
	text, err := os.ReadFile(filepath.Join(c.cfg.Dir, "dev.json"))
	must(c.t, err)
	var state struct{ Ports map[string]int }
	must(c.t, json.Unmarshal(text, &state))
	for _, port := range state.Ports {
		freeport.Hold(port) // an earlier cluster of this process may have had it
	}
}

func (c *cluster) file(name string) string { return filepath.Join(c.cfg.Dir, "etc", name+".toml") }

func (c *cluster) log(name string) string { return filepath.Join(c.cfg.Dir, "log", name+".log") }

func (c *cluster) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "ASHLAR_ACCESS_KEY="+c.cfg.AccessKey, "ASHLAR_SECRET_KEY="+c.cfg.SecretKey)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// restart stops services if they run, and starts them with a binary.
func (c *cluster) restart(program string, names ...string) {
	c.services.Stop(syscall.SIGTERM, names...)
	for _, name := range names {
		service, ok := map[byte]string{'p': "placement", 'g': "gateway"}[name[0]]
		if !ok {
			service = "daemon"
		}
		c.services.Start(name, c.command(context.Background(), program, service, "--config", c.file(name)))
	}
}

// try runs a command of this tree, and returns its standard output.
func (c *cluster) try(args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	cmd := c.command(ctx, c.current, args...)
	cmd.Env = append(cmd.Env, "ASHLAR_TLS_DIR="+filepath.Join(c.cfg.Dir, "tls", "operator"))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("ashlar %s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return out, err
}

// await asks for the status until it is as wanted.
func (c *cluster) await(what string, ok func(health.Status) bool) (st health.Status) {
	c.t.Helper()
	began := time.Now()
	devtest.Eventually(c.t, patience, func() error {
		time.Sleep(time.Second)
		st = health.Status{}
		out, err := c.try("status", "--json", "--placement", c.members)
		if len(out) > 0 { // the exit code may say that the cluster is not healthy
			err = json.Unmarshal(out, &st)
		}
		if err == nil && !ok(st) {
			err = fmt.Errorf("want %s: %s, level %d, journal %+v, %+v", what, st.Verdict, st.FeatureLevel, st.Journal, st.Codes)
		}
		return err
	})
	c.t.Logf("%s after %.0f s", what, time.Since(began).Seconds())
	return st
}
