package recovery

// A cluster in memory, for recoveries that run from beginning to end. A test writes the histories of its
// shards (history_test.go), and says what is left of them. The placement quorum (fakequorum_test.go) and
// the daemons (fakehost_test.go) then play their parts.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/memorytest"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// errInjected has a kind for which no client repeats its call.
var errInjected = ashlar.E("test", "", ashlar.Full, errors.New("injected failure"))

// cluster has the hosts h1 to h3, and two shards with a replica on each. Shard 0 serves, and has the record
// of a bucket. The objects of that are in shard 1, which is unavailable.
//
// Nothing runs between two recoveries, so a test needs no lock then.
type cluster struct {
	*testing.T
	workDir string
	// directory and objects are the first histories of the two shards.
	directory, objects *history
	histories          []*history
	names              map[string]string // of the rows that histories have written, by key
	now                time.Time         // of the histories
	// out is what the last recovery has printed, and known the last map that it has seen.
	out   string
	known *topology.Map

	mu sync.Mutex
	m  *topology.Map
	// These are passed on by the quorum. It fills in the state of a shard, unless that is set.
	shardStates map[ashlar.ShardID]health.Shard
	hostStates  []health.Host
	codes       []health.Code
	// stores has the rows of the shards that serve or are being imported.
	stores map[ashlar.ShardID]meta.Store
	// lineages are those with which recovered shards continue.
	lineages map[ashlar.ShardID]journal.Lineage

	stripes      []*storedStripe
	replicas     []*heldReplica
	damagedStore map[ashlar.HostID]bool
	pins         map[ashlar.RequestID][]meta.Row
	// writes are those of objects whose pieces the disks have.
	writes []ashlar.WriteID

	// calls names every call of the quorum or a host, and orders those that have changed the cluster.
	calls, orders []string
	// before is called with the lock held, and can make a call fail.
	before func(call string) error
}

// withCluster runs a test in virtual time.
func withCluster(t *testing.T, name string, test func(c *cluster)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(newCluster(t)) }) })
}

func newCluster(t *testing.T) *cluster {
	copies := ashlar.Code{K: 1, M: 2}
	m := &topology.Map{
		Cluster: ashlar.ClusterID{9}, Name: "main", Level: topology.LevelMin, Epoch: 10, NextHost: 4, NextReplica: 20,
		Settings: topology.Settings{Large: copies, Small: copies},
		Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}}},
		Shards:   make([]topology.Shard, 2),
	}
	for id := ashlar.HostID(1); id <= 3; id++ {
		m.Hosts = append(m.Hosts, topology.Host{ID: id, Name: fmt.Sprintf("h%d", id), Level: topology.CurrentLevel()})
		m.Disks = append(m.Disks, topology.Disk{ID: diskOf(id), Host: id, Name: fmt.Sprintf("d%d", id)})
		for shard := range m.Shards {
			m.Shards[shard].Replicas = append(m.Shards[shard].Replicas, listedReplica(ashlar.ShardID(shard), id))
		}
	}
	c := &cluster{
		T: t, m: m, workDir: filepath.Join(memorytest.Dir(t), "work"), now: time.Unix(1000, 0).UTC(), names: map[string]string{},
		shardStates: map[ashlar.ShardID]health.Shard{}, stores: map[ashlar.ShardID]meta.Store{}, lineages: map[ashlar.ShardID]journal.Lineage{},
		damagedStore: map[ashlar.HostID]bool{}, pins: map[ashlar.RequestID][]meta.Row{},
	}
	c.directory, c.objects = c.newHistory(0), c.newHistory(1)
	c.directory.put(firstBucket).saveMap(m).serve()
	return c
}

func diskOf(host ashlar.HostID) ashlar.DiskID { return ashlar.DiskID{byte(host)} }

func listedReplica(shard ashlar.ShardID, host ashlar.HostID) topology.Replica {
	return topology.Replica{ID: 10*ashlar.ReplicaID(shard) + ashlar.ReplicaID(host), Host: host}
}

// enter begins a call of the quorum or a host. The caller holds the lock.
func (c *cluster) enter(ctx context.Context, call string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.calls = append(c.calls, call)
	if c.before != nil {
		return c.before(call)
	}
	return nil
}

// on makes do precede each call whose name begins with prefix.
func (c *cluster) on(prefix string, do func() error) {
	c.before = func(call string) error {
		if strings.HasPrefix(call, prefix) {
			return do()
		}
		return nil
	}
}

// failNext makes only the next call fail whose name begins with prefix.
func (c *cluster) failNext(prefix string) {
	c.on(prefix, func() error {
		c.before = nil
		return errInjected
	})
}

// failAfter is failNext from another call on.
func (c *cluster) failAfter(earlier, prefix string) {
	c.on(earlier, func() error {
		c.failNext(prefix)
		return nil
	})
}

// edit begins the next epoch, and returns its map.
func (c *cluster) edit() *topology.Map {
	c.m = c.m.Clone()
	c.m.Epoch++
	return c.m
}

// later makes a change that takes the cluster some time.
func (c *cluster) later(d time.Duration, change func()) {
	time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		change()
	})
}

// command is what an operator gives to `ashlar recover`.
type command struct {
	shards         []ashlar.ShardID
	dryRun, accept bool
	// prepared is what Prepare has found, if that has run before the quorum was started.
	prepared *Findings
}

func (c *cluster) run(cmd command) (*Report, error) { return c.runUntil(c.Context(), cmd) }

// runUntil runs one recovery, and then lets the cluster complete what that has begun.
func (c *cluster) runUntil(ctx context.Context, cmd command) (*Report, error) {
	place, err := placement.New(placement.Config{Members: []string{"quorum"}, Dial: func(string) grpc.ClientConnInterface { return fakeQuorum{c} }})
	must(c.T, err)
	hosts := client.NewHosts(place.Map)
	for _, h := range c.m.Hosts {
		hosts.Direct(h.ID, fakeHost{c: c, id: h.ID})
	}
	following, stop := context.WithCancel(c.Context())
	go place.Run(following)
	var out strings.Builder
	r := &Run{Place: place, Hosts: hosts, WorkDir: c.workDir, Out: &out, DryRun: cmd.dryRun, AcceptDataLoss: cmd.accept, StartHosts: func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.enter(ctx, "start hosts")
	}}
	r.prepared = cmd.prepared
	// The command has no deadline, and one would replace the time limits of single reads.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	overdue := time.AfterFunc(time.Hour, cancel)
	report, err := r.Recover(ctx, cmd.shards)
	if !overdue.Stop() {
		c.Errorf("the recovery does not end:\n%s", &out)
	}
	c.expectNoScratch()
	c.out, c.known = out.String(), place.Map()
	stop()
	time.Sleep(time.Minute)
	synctest.Wait()
	return report, err
}

func (c *cluster) mustRun(cmd command) *Report {
	c.Helper()
	report, err := c.run(cmd)
	if err != nil {
		c.Fatalf("%v\n%s", err, c.out)
	}
	return report
}

// mustFail expects an error with some text.
func (c *cluster) mustFail(cmd command, text string) error {
	c.Helper()
	_, err := c.run(cmd)
	if err == nil || !strings.Contains(err.Error(), text) {
		c.Fatalf("the recovery ends with %v, want %q\n%s", err, text, c.out)
	}
	return err
}

// mustReject expects a Refusal with some text, for which nothing was changed.
func (c *cluster) mustReject(cmd command, text string) {
	c.Helper()
	c.orders = nil
	if err := c.mustFail(cmd, text); !errors.As(err, new(Refusal)) || len(c.orders) > 0 {
		c.Fatalf("%v is no refusal, or follows the orders %q", err, c.orders)
	}
}

// interruptAt runs a recovery up to a call, which fails.
func (c *cluster) interruptAt(call string) {
	c.Helper()
	c.on(call, func() error { return errInjected })
	c.mustFail(command{accept: true}, errInjected.Error())
	c.before, c.orders = nil, nil
}

// expectLines expects one line for each text, which contains it.
func expectLines(t *testing.T, what string, lines []string, texts ...string) {
	t.Helper()
	if !slices.EqualFunc(lines, texts, strings.Contains) {
		t.Errorf("%s:\n got %q\nwant %q", what, lines, texts)
	}
}

// expectOrders expects a list with commas. Shards are imported in parallel, so the orders for shard 0 may
// interleave with those for shard 1.
func (c *cluster) expectOrders(want string) {
	c.Helper()
	for _, shard := range []string{" 0", " 1"} {
		isOfShard := func(order string) bool { return strings.HasPrefix(order, "import") && strings.HasSuffix(order, shard) }
		got, rest := slices.DeleteFunc(slices.Clone(c.orders), isOfShard), slices.DeleteFunc(strings.Split(want, ", "), isOfShard)
		if strings.Join(got, ", ") != strings.Join(rest, ", ") {
			c.Errorf("the orders are %q, want %q", c.orders, want)
			return
		}
	}
}

// expectOutput expects each text once.
func (c *cluster) expectOutput(texts ...string) {
	c.Helper()
	for _, text := range texts {
		if n := strings.Count(c.out, text); n != 1 {
			c.Errorf("%q is printed %d times:\n%s", text, n, c.out)
		}
	}
}

// expectRows expects the names of all rows that the shards have, besides firstBucket.
func (c *cluster) expectRows(want string) {
	c.Helper()
	var got []string
	for key, name := range c.names {
		if name != firstBucket && c.hasRow([]byte(key)) {
			got = append(got, name)
		}
	}
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		c.Errorf("the shards have %q, want %q\n%s", got, want, c.out)
	}
}

func (c *cluster) hasRow(key []byte) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(c.stores)), func(id ashlar.ShardID) bool {
		_, err := c.stores[id].Get(c.Context(), id, key)
		return err == nil
	})
}

// files returns the paths in the work directory that match a pattern.
func (c *cluster) files(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(c.workDir, pattern))
	must(c.T, err)
	return paths
}

// path returns that of a file in the work directory. ID in its name stands for the cluster's id.
func (c *cluster) path(name string) string {
	return filepath.Join(c.workDir, strings.Replace(name, "ID", ashlar.ClusterID{9}.String(), 1))
}

// obstruct puts a directory in the place of a file, so that even root can neither write nor remove it.
func obstruct(path string) error {
	return errors.Join(os.RemoveAll(path), os.MkdirAll(filepath.Join(path, "obstacle"), 0o700))
}
