//go:build integration

package integrity

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/pelletier/go-toml/v2"

	"ashlar"
	"ashlar/internal/freeport"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/faultdisk"
	"ashlar/tools/internal/rigs/ageing"
	"ashlar/tools/internal/rigs/clustertest"
)

var (
	ageingFirst = flag.Uint64("ageing.first", 1, "the first seed of TestAgeing")
	ageingSeeds = flag.Uint64("ageing.seeds", 0, "play so many entire schedules of TestAgeing, instead of the beginning of one")
)

const (
	// The scrub period and the grace period of a disk are compressed to these, and other delays by timeFactor.
	ageingScrub = 5 * time.Second
	ageingGrace = 6 * time.Second
	timeFactor  = 10
)

// TestAgeing plays the schedules of package ageing on processes and loop devices, with internal TLS and encryption.
func TestAgeing(t *testing.T) {
	t.Parallel()
	for seed := *ageingFirst; seed < *ageingFirst+max(1, *ageingSeeds); seed++ {
		s := ageing.Generate(seed)
		s.Large = false // the loop devices have ageing.DriveBytes
		if *ageingSeeds == 0 {
			s.Steps = s.Steps[:3]
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			paths, err := ageing.Play(s, newLoopCluster(t, s))
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d of %d hard paths were reached", len(paths), len(ageing.HardPaths()))
		})
	}
}

// loopCluster is the ageing.Cluster in real time. Each daemon finds its drives by the links in a directory.
type loopCluster struct {
	t       *testing.T
	began   time.Time
	cfg     dev.Config
	rig     *faultdisk.Rig
	cluster *dev.Processes
	client  *s3.Client
	metrics []string // by server
	links   map[*ageing.Drive]string
	plugs   int
}

func newLoopCluster(t *testing.T, s ageing.Schedule) *loopCluster {
	cfg := clustertest.Config(t)
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members = 1, s.Servers, s.Drives, s.Servers
	cfg.Profile, cfg.StripeBytes, cfg.SmallMax = ashlar.Code{K: 4, M: 2}, ageing.StripeBytes, ageing.SmallMax
	cfg.SetupDefaults, cfg.TLSInside = true, true
	cfg.ScrubPeriod, cfg.OutAfter, cfg.MissingAfter = ageingScrub, 10*ageingGrace, clustertest.MissingSoon
	cfg.TrashGrace = ageingGrace
	spares := len(s.Steps) + s.Drives
	rig := faultdisk.New(t, faultdisk.Options{Disks: s.Servers*s.Drives + spares, Bytes: ageing.DriveBytes})
	return &loopCluster{t: t, began: time.Now(), cfg: cfg, rig: rig, links: map[*ageing.Drive]string{}}
}

func (c *loopCluster) Logf(format string, args ...any) {
	c.t.Logf("%5.1f s  %s", time.Since(c.began).Seconds(), fmt.Sprintf(format, args...))
}

func (c *loopCluster) host(server int) string { return c.cfg.Layout()[server].Name }

func (c *loopCluster) configFile(server int) string {
	return filepath.Join(c.cfg.Dir, "etc", c.host(server)+".toml")
}

func (c *loopCluster) linkPrefix(server int) string {
	return filepath.Join(filepath.Dir(c.cfg.Dir), fmt.Sprintf("server%d-sd", server+1))
}

func (c *loopCluster) Install(drives []*ageing.Drive) error {
	for _, d := range drives {
		if err := c.Plug(d); err != nil {
			return err
		}
		c.cfg.Devices = append(c.cfg.Devices, c.links[d])
	}
	for i, d := range drives {
		d.Name = c.cfg.Layout()[d.Server].Disks[i%c.cfg.Disks].Name
	}
	c.cluster = clustertest.StartMany(c.t, c.cfg)
	for server := range c.cfg.Hosts {
		if err := errors.Join(c.Stop(server, true), c.configure(server), c.Start(server)); err != nil {
			return err
		}
	}
	c.client = clustertest.S3Client(c.t, c.cluster.S3(), c.cfg)
	clustertest.MakeBucket(c.t, c.client)
	devtest.Eventually(c.t, time.Minute, func() error {
		if !c.cluster.Map().HidesNames() {
			return errors.New("the cluster map has no names key")
		}
		return nil
	})
	for _, d := range drives {
		d.Follow(c.cluster.Map())
	}
	return nil
}

// configure makes a daemon serve metrics and search for its disks, and removes the keys for test clusters.
func (c *loopCluster) configure(server int) error {
	port, err := freeport.Take()
	if err != nil {
		return err
	}
	c.metrics = append(c.metrics, freeport.Address(port))
	text, err := os.ReadFile(c.configFile(server))
	if err != nil {
		return err
	}
	var keys map[string]any
	if err := toml.Unmarshal(text, &keys); err != nil {
		return err
	}
	keys["metrics"], keys["disks"] = c.metrics[server], []string{c.linkPrefix(server) + "*"}
	delete(keys, "claim-blank")
	delete(keys, "fault-dir")
	if text, err = toml.Marshal(keys); err != nil {
		return err
	}
	return os.WriteFile(c.configFile(server), text, 0o600)
}

func (c *loopCluster) Stop(server int, clean bool) error {
	name := c.host(server)
	if pid := c.cluster.PIDs()[name]; clean && pid > 0 {
		if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
			return err
		}
		devtest.Eventually(c.t, time.Minute, func() error {
			if c.cluster.PIDs()[name] == pid {
				return fmt.Errorf("%s does not stop", name)
			}
			return nil
		})
	}
	return c.cluster.StopProcess(name)
}

func (c *loopCluster) Start(server int) error { return c.cluster.StartProcess(c.host(server)) }

func (c *loopCluster) Scrape(server int) error {
	client := http.Client{Timeout: clustertest.RequestBound}
	response, err := client.Get("http://" + c.metrics[server] + "/metrics")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

func (c *loopCluster) Plug(d *ageing.Drive) error {
	if c.cluster != nil {
		d.Follow(c.cluster.Map())
	}
	device := c.rig.Disk(d.Number)
	device.BackWith(d)
	c.plugs++
	c.links[d] = fmt.Sprint(c.linkPrefix(d.Server), c.plugs)
	return os.Symlink(device.Path(), c.links[d])
}

func (c *loopCluster) Unplug(d *ageing.Drive) error { return os.Remove(c.links[d]) }

func (c *loopCluster) SetReadOnly(d *ageing.Drive, on bool) error {
	device := c.rig.Disk(d.Number)
	c.t.Cleanup(func() { // the flag would outlast the test
		if err := device.SetReadOnly(false); err != nil {
			c.t.Error(err)
		}
	})
	return device.SetReadOnly(on)
}

func (c *loopCluster) request() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.t.Context(), clustertest.RequestBound)
}

func (c *loopCluster) Put(key string, content []byte) error {
	ctx, cancel := c.request()
	defer cancel()
	return clustertest.Put(ctx, c.client, clustertest.Object{Key: key, Body: content})
}

func (c *loopCluster) Get(key string) ([]byte, error) {
	ctx, cancel := c.request()
	defer cancel()
	out, err := c.client.GetObject(ctx, &s3.GetObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &key})
	if err != nil {
		return nil, err
	}
	defer out.Body.Close()
	if out.ServerSideEncryption == "" {
		c.t.Errorf("%s is not encrypted", key)
	}
	return io.ReadAll(out.Body)
}

func (c *loopCluster) Delete(key string) error {
	ctx, cancel := c.request()
	defer cancel()
	_, err := c.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: aws.String(clustertest.BucketName), Key: &key})
	return err
}

func (c *loopCluster) Status() (health.Status, error) {
	ctx, cancel := c.request()
	defer cancel()
	return c.cluster.Status(ctx)
}

func (c *loopCluster) Replace(d *ageing.Drive) error {
	return c.command("disk", "replace", d.Name, c.links[d], "--measure", "0", "--config", c.configFile(d.Server))
}

func (c *loopCluster) Clear(disk string) error {
	return c.command("disk", "clear", disk, "--placement", strings.Join(c.cluster.Members(), ","))
}

func (c *loopCluster) Spread() error {
	_, err := c.cluster.Placement().Spread(c.t.Context())
	return err
}

func (c *loopCluster) Subscribe(inbox *ageing.Inbox) error {
	chat := httptest.NewServer(inbox)
	c.t.Cleanup(chat.Close)
	return inbox.Connect(c.t.Context(), c.cluster.Placement(), chat.URL, "10s")
}

func (c *loopCluster) command(args ...string) error {
	cmd := exec.CommandContext(c.t.Context(), devtest.Program(c.t), args...)
	cmd.Env = append(cmd.Environ(), "ASHLAR_TLS_DIR="+dev.OperatorDir(c.cfg.Dir))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ashlar %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func (c *loopCluster) Pause(bool)                             { time.Sleep(500 * time.Millisecond) }
func (c *loopCluster) Idle(time.Duration)                     { time.Sleep(ageingScrub) }
func (c *loopCluster) Compress(d time.Duration) time.Duration { return d / timeFactor }
