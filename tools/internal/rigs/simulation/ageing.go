package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/segment"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/rigs/ageing"
)

// Ages is the property that package ageing checks.
const Ages Property = "the store serves and tells the truth while its drives age"

// GenerateAgeing returns the scenario that plays the schedule of package ageing.
func GenerateAgeing(seed uint64) Scenario {
	s := ageing.Generate(seed)
	return Scenario{Seed: seed, Ageing: &s, Shape: Shape{
		Hosts: s.Servers, Zones: 1, Disks: s.Drives, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2},
		Groups: 8, Shards: 1, Fill: 1, StripeBytes: ageing.StripeBytes, SmallMax: ageing.SmallMax,
	}}
}

// ageingCluster is the ageing.Cluster in virtual time. Its daemons handle their disks themselves.
type ageingCluster struct {
	*bays
	w *world
}

// playAgeing keeps the servers' real files in dir.
func (w *world) playAgeing(s ageing.Schedule, dir string) {
	cluster := ageingCluster{newBays(w, dir, s.Wiring), w}
	if s.Trial != "" {
		figures, err := ageing.Measure(s, cluster)
		if err != nil {
			w.fail(Ages, "%v", err)
		}
		w.change(func() { w.result.Figures = figures })
		return
	}
	paths, err := ageing.Play(s, cluster)
	if err != nil {
		w.fail(Ages, "%v", err)
	}
	w.change(func() { addAll(w.result.Counts.Requests, paths) })
}

func (c ageingCluster) Logf(format string, args ...any) { c.w.note(format, args...) }

func (c ageingCluster) Install(drives []*ageing.Drive) error {
	w := c.w
	if err := c.awaitMap(func(m *topology.Map) bool { return m != nil }); err != nil {
		return err
	}
	for server := range w.shape.Hosts {
		h := w.newHost("a")
		h.adapt = func(p *process, cfg *daemon.Config, m *daemon.Machine) { c.adapt(server, p, cfg, m) }
		if err := errors.Join(makeStateDir(h.state, c.serverDir(server)), c.addOtherVolume(server)); err != nil {
			return err
		}
	}
	for i, d := range drives {
		d.Name = fmt.Sprintf("%s/d%02d", w.hosts[d.Server].name, i%w.shape.Disks+1)
		if err := c.Plug(d); err != nil {
			return err
		}
		if _, err := c.claim(d); err != nil {
			return err
		}
	}
	for _, h := range w.hosts {
		w.start(h)
	}
	if err := c.awaitMap((*topology.Map).Formed); err != nil {
		return err
	}
	return w.retry(w.createBucketOfClients)
}

// makeStateDir creates a real directory, and one in fs that survives a power cut.
func makeStateDir(fs vfs.FS, dir string) error {
	if err := errors.Join(os.MkdirAll(dir, 0o700), fs.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	for dir != "/" {
		dir = filepath.Dir(dir)
		parent, err := fs.OpenDir(dir)
		if err != nil {
			return err
		}
		if err := errors.Join(parent.Sync(), parent.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (c ageingCluster) awaitMap(ok func(*topology.Map) bool) error {
	c.w.setPace(fullPace, time.Time{})
	ctx, cancel := context.WithTimeout(c.w.ctx, time.Minute)
	defer cancel()
	_, err := c.w.operator.Wait(ctx, ok)
	return err
}

// adapt gives a daemon devices instead of logs.
func (c ageingCluster) adapt(server int, p *process, cfg *daemon.Config, m *daemon.Machine) {
	cfg.Dir, cfg.SmartDir = c.serverDir(server), c.dir
	cfg.Disks = []string{filepath.Join(cfg.Dir, devicePrefix+"*")}
	must(cfg.ScrubPeriod.UnmarshalText([]byte(ageing.ScrubPeriod.String())))
	must(cfg.TrashGrace.UnmarshalText([]byte("1m")))
	m.OpenDisks, m.Disks = nil, nil
	m.Device = func(path string, file blockdev.IO) blockdev.IO {
		if filepath.Base(path) == otherVolume {
			return file
		}
		return c.open(p, path)
	}
	if c.wiring.SharedSerial {
		m.Describe = c.describe
	}
	m.LogOptions = func(o *segment.Options) { o.IndexFS, o.Pacer = m.FS, c.w.hosts[server].pacer }
}

func (c ageingCluster) claim(d *ageing.Drive) (ashlar.DiskID, error) {
	m := c.w.operator.Map()
	disk, err := diskmgr.Claim(c.w.ctx, c.pathOf(d), diskmgr.ClaimOptions{
		OpenOptions: diskmgr.OpenOptions{Cluster: m.Cluster, Engine: blockdev.EnginePread, Wrap: func(blockdev.IO) blockdev.IO { return d }},
		ClusterName: m.Name, Name: d.Name, Rotating: new(c.w.result.Seed%4 < 2),
	})
	if err != nil {
		return ashlar.DiskID{}, err
	}
	return disk.Label().Disk, disk.Close()
}

func (c ageingCluster) Stop(server int, clean bool) error {
	h := c.w.hosts[server]
	if clean {
		c.w.stop(h)
	} else {
		c.w.crash(h, 0)
	}
	<-h.ended
	return nil
}

func (c ageingCluster) Start(server int) error {
	c.w.start(c.w.hosts[server])
	return nil
}

func (c ageingCluster) Scrape(server int) error {
	c.w.mu.Lock()
	p := c.w.hosts[server].serving
	c.w.mu.Unlock()
	if p == nil {
		return errNoConnection
	}
	registry := prometheus.NewPedanticRegistry()
	if err := registry.Register(p.daemon.Collector()); err != nil {
		return err
	}
	families, err := registry.Gather()
	if err == nil && len(families) == 0 {
		return errors.New("there are none")
	}
	return err
}

func (c ageingCluster) Put(key string, content []byte) error {
	ctx, cancel := c.w.requestContext()
	defer cancel()
	_, err := c.w.s3.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(content))
	return err
}

func (c ageingCluster) Get(key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.w.ctx, time.Minute)
	defer cancel()
	found, err := c.w.s3.HeadObject(ctx, bucket, key, "")
	if err != nil {
		return nil, err
	}
	r, err := c.w.s3.OpenObject(ctx, &found, 0, found.Bytes)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content := make([]byte, found.Bytes)
	n, err := io.ReadFull(r, content)
	return content[:n], err
}

func (c ageingCluster) Delete(key string) error {
	ctx, cancel := c.w.requestContext()
	defer cancel()
	_, err := c.w.s3.DeleteObject(ctx, bucket, key, "", account, store.Conditions{})
	return err
}

func (c ageingCluster) Status() (health.Status, error) { return c.w.operator.Status(c.w.ctx) }

func (c ageingCluster) Replace(d *ageing.Drive) error {
	id, err := c.claim(d)
	if err != nil {
		return err
	}
	err = c.awaitMap(func(m *topology.Map) bool {
		disk, n := m.DiskByID(id)
		return disk != nil && m.Live(n)
	})
	if err != nil {
		return fmt.Errorf("the daemon does not use the new %s: %w", d.Name, err)
	}
	if err := drives.DrainPredecessor(c.w.ctx, c.w.operator, c.w.operator.Map(), id); err != nil {
		return err
	}
	return c.Spread()
}

func (c ageingCluster) Spread() error {
	_, err := c.w.operator.Spread(c.w.ctx)
	return err
}

func (c ageingCluster) Clear(disk string) error {
	m := c.w.operator.Map()
	n := slices.IndexFunc(m.Disks, func(d topology.Disk) bool { return d.Name == disk && m.Host(d.Host) != nil })
	_, err := c.w.operator.ClearDisk(c.w.ctx, topology.DiskNum(n))
	return err
}

// inboxTransport hands requests to the inbox without a network.
type inboxTransport struct{ *ageing.Inbox }

func (t inboxTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	t.ServeHTTP(w, req)
	return w.Result(), nil
}

func (c ageingCluster) Subscribe(inbox *ageing.Inbox) error {
	w := c.w
	w.depose()
	w.change(func() { w.quorum.webhook, w.quorum.dir = inboxTransport{inbox}, c.dir })
	w.elect()
	return w.retry(func() error { return inbox.Connect(w.ctx, w.operator, "http://chat.invalid", "") })
}

func (c ageingCluster) Pause(urgent bool) {
	if urgent {
		c.w.setPace(fullPace, time.Time{})
		time.Sleep(step)
		return
	}
	c.w.setPace(slowPace, time.Time{})
	time.Sleep(2 * slowStep)
}

// Idle suspends the polls. The scrub has timers of its own, and continues.
func (c ageingCluster) Idle(d time.Duration) {
	c.w.suspend(d)
	time.Sleep(eventPace)
}

func (c ageingCluster) Compress(d time.Duration) time.Duration { return d }
