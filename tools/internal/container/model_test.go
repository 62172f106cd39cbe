package container

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/placement"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment/segmenttest"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
)

const firstQuorum = "first"

var errModelOffline = errors.New("no response")

type modelQuorum struct {
	m *topology.Map
	// writes were acknowledged, and the first saved of them are in a backup that undoes a restore.
	writes, saved int
	alone         *modelNode // has continued by itself
}

type modelNode struct {
	peer, dir string
	c         *container // nil while it is offline
	quorum    string     // in its member's directory
	runs      map[string]bool
}

type model struct {
	t     *testing.T
	seed  uint64
	info  backup.Info
	tasks sync.WaitGroup

	mu       sync.Mutex
	rand     *rand.Rand
	nodes    []*modelNode
	quorums  map[string]*modelQuorum
	commands uint64
	crashes  bool // a container may be killed while it obeys
	warned   bool // a question has said that the present state is not backed up
	log      strings.Builder
}

// modelMap has one disk on each host, and one placement group.
func modelMap(hosts ...string) *topology.Map {
	m := &topology.Map{Cluster: ashlar.ClusterID{1}, Shards: make([]topology.Shard, 1), Groups: make([]topology.Group, 1)}
	for i, name := range hosts {
		m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(i + 1), Name: name, Addr: name + ".test:7201", State: topology.HostUp})
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{name[0]}, Host: ashlar.HostID(i + 1)})
		m.Groups[0].Disks = append(m.Groups[0].Disks, topology.DiskNum(i))
	}
	return m
}

// newModel starts a cluster with a client that keeps writing. It must run in a synctest bubble.
func newModel(t *testing.T, seed uint64, hosts ...string) *model {
	w := &model{t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), quorums: map[string]*modelQuorum{firstQuorum: {m: modelMap(hosts...)}}}
	w.info = backup.Info{ID: ashlar.ID{1}, Map: modelMap(hosts...)}
	root := segmenttest.MemoryDir(t)
	for _, name := range hosts {
		w.nodes = append(w.nodes, &modelNode{peer: name + ".test", dir: filepath.Join(root, name)})
	}
	for i, n := range w.nodes {
		w.newVolume(n, w.info.Map.Cluster)
		if i < clusterMembers {
			w.join(n, firstQuorum)
		}
		w.start(n)
	}
	w.tasks.Go(func() {
		for ashlar.Sleep(t.Context(), 250*time.Millisecond) == nil {
			w.locked(w.tick)
		}
	})
	t.Cleanup(func() {
		w.tasks.Wait()
		if t.Failed() {
			t.Logf("seed %d:\n%s", seed, &w.log)
		}
	})
	return w
}

func (w *model) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *model) note(format string, args ...any) {
	fmt.Fprintf(&w.log, time.Now().Format("04:05.000 ")+format+"\n", args...)
}

func (w *model) must(err error) {
	if err != nil {
		w.t.Error(err)
	}
}

func (w *model) peers() (all []string) {
	for _, n := range w.nodes {
		all = append(all, n.peer)
	}
	return all
}

func (w *model) newContainer(n *modelNode) *container {
	env, err := peerEnvironment("PEERS="+strings.Join(w.peers(), ","), "NAME="+hostName(n.peer))
	w.must(err)
	c := &container{env: env, instructions: make(chan instruction, 1), Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{ConfigDir: n.dir, StateDir: n.dir, Ports: setup.UsualPorts}}}
	c.Start = func(_ context.Context, service string) error { n.runs[service] = true; return nil }
	c.askOthers = func(context.Context, string) (all []peerState) {
		for _, other := range w.nodes {
			if other != n && other.c != nil {
				all = append(all, peerState{Member: other.c.standing.Load().Member})
			}
		}
		return all
	}
	c.continueMember = func(context.Context, placement.Config) (*topology.Map, error) {
		q := w.quorums[n.quorum]
		for _, other := range w.nodes {
			if other != n && other.quorum == n.quorum && q.alone != n {
				w.t.Errorf("%s continues alone, although %s has the quorum too", n.peer, other.peer)
			}
		}
		q.alone = n
		return q.m, nil
	}
	return c
}

// newVolume has no member. Cluster is that of its disks, or zero if they are empty too.
func (w *model) newVolume(n *modelNode, cluster ashlar.ClusterID) {
	w.must(errors.Join(os.RemoveAll(n.dir), os.MkdirAll(n.dir, 0o700)))
	c := w.newContainer(n)
	e := c.env.cluster
	c.Record = &setup.Record{Name: hostName(n.peer), Address: n.peer, Member: e.index < clusterMembers, Members: e.members(), Done: cluster != ashlar.ClusterID{},
		Plan: setup.Plan{ID: cluster, Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}}, Container: &setup.ContainerState{Cluster: true}}
	w.must(c.SaveRecord())
	n.c, n.runs, n.quorum = nil, nil, ""
}

func (n *modelNode) memberFile() string { return n.dir + "/placement/etcd/member/wal/quorum.wal" }

// join keeps a previous directory, as a member that is rebuilt does.
func (w *model) join(n *modelNode, id string) {
	if dir := n.dir + "/placement/etcd"; setup.Exists(dir) {
		w.must(os.Rename(dir, dir+".replaced-"+setup.Timestamp()))
	}
	w.must(errors.Join(os.MkdirAll(filepath.Dir(n.memberFile()), 0o700), os.WriteFile(n.memberFile(), []byte(id), 0o600)))
	n.quorum = id
	if w.quorums[id] == nil {
		w.quorums[id] = &modelQuorum{m: &topology.Map{}}
	}
	if n.c != nil {
		n.c.updateStanding(func(s *standing) { s.Member = true })
	}
}

// start is a new process on the volume.
func (w *model) start(n *modelNode) {
	c := w.newContainer(n)
	var err error
	c.Record, err = c.ReadRecord()
	w.must(err)
	id, _ := os.ReadFile(n.memberFile())
	n.c, n.quorum, n.runs = c, string(id), map[string]bool{}
	c.noteStanding()
	held := c.Record.Container.Hold
	w.note("%s starts with the quorum %q, held: %+v", n.peer, id, held)
	if held == nil {
		n.runs = map[string]bool{setup.PlacementService.Name: c.Record.Member, setup.DaemonService.Name: true, setup.GatewayService.Name: true}
		return
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if err := c.awaitRelease(ended); !errors.Is(err, context.Canceled) {
		w.t.Errorf("%s does not wait for its release: %v", n.peer, err)
	}
	if n.runs[setup.PlacementService.Name] && n.quorum == "" {
		w.join(n, held.Restore.String())
	}
}

// crash stops a container for some time.
func (w *model) crash(n *modelNode, pause time.Duration) {
	if n.c == nil {
		return
	}
	n.c, n.runs = nil, nil
	w.tasks.Go(func() {
		time.Sleep(pause)
		w.locked(func() { w.start(n) })
	})
}

// leader returns the quorum that has one, or nil.
func (w *model) leader() (string, *modelQuorum) {
	votes := map[string]int{}
	for _, n := range w.nodes {
		if q := w.quorums[n.quorum]; q != nil && n.runs[setup.PlacementService.Name] {
			votes[n.quorum]++
			if votes[n.quorum] == 2 || q.alone == n {
				return n.quorum, q
			}
		}
	}
	return "", nil
}

func (w *model) running(s setup.Service) (count int) {
	for _, n := range w.nodes {
		if n.runs[s.Name] {
			count++
		}
	}
	return count
}

// serving returns the quorum whose metadata can be read and written, or nil.
func (w *model) serving() *modelQuorum {
	if _, q := w.leader(); q != nil && q.m.Formed() && 2*w.running(setup.DaemonService) > len(w.nodes) {
		return q
	}
	return nil
}

// tick lets the members follow the leader, the client write, and leases end.
func (w *model) tick() {
	id, q := w.leader()
	for _, n := range w.nodes {
		if q != nil && n.runs[setup.PlacementService.Name] && n.quorum != id {
			w.join(n, id)
			q.alone = nil
		}
	}
	if q := w.serving(); q != nil && w.running(setup.GatewayService) > 0 {
		q.writes++
	}
	for _, n := range w.nodes {
		if n.c != nil {
			w.mayInstruct(n, n.c.endAbandonedPause)
		}
	}
}

// killer ends obey where that logs, which is between its changes of the volume.
type killer struct{}

func (killer) Write([]byte) (int, error) { panic(killer{}) }

// obey does what untilInstruction does with an instruction.
func (w *model) obey(n *modelNode, c *container, o instruction) {
	if n.c != c {
		return
	}
	kill := w.crashes && w.rand.IntN(12) == 0
	defer w.crash(n, w.delay(w.rand, time.Second))
	w.note("%s obeys %s, killed: %v", n.peer, o.Do, kill)
	if kill {
		c.Out = killer{}
		defer func() {
			if cause := recover(); cause != nil && cause != (killer{}) {
				panic(cause)
			}
			// It may also have been killed before the rename.
			if kept := n.dir + "/placement/etcd.before-" + setup.Timestamp(); setup.Exists(kept) && w.rand.IntN(2) == 0 {
				w.must(os.Rename(kept, n.dir+"/placement/etcd"))
			}
		}()
	}
	w.must(c.obey(context.Background(), o))
}

// delay has nanoseconds, so that no two events coincide and a seed repeats.
func (w *model) delay(r *rand.Rand, most time.Duration) time.Duration {
	return time.Millisecond + time.Duration(r.Int64N(int64(most)))
}

func (w *model) deliver(n *modelNode, path string, o *instruction, result *standing) error {
	if n.c == nil {
		return errModelOffline
	}
	body, err := json.Marshal(o)
	response := httptest.NewRecorder()
	w.mayInstruct(n, func() { n.c.serveInstructions(response, httptest.NewRequest("POST", path, bytes.NewReader(body))) })
	return errors.Join(err, json.Unmarshal(response.Body.Bytes(), result))
}

// mayInstruct lets the container obey the instruction that f gives it, if any.
func (w *model) mayInstruct(n *modelNode, f func()) {
	c := n.c
	taken := len(c.instructions) > 0
	f()
	if !taken && len(c.instructions) > 0 {
		stopping := w.delay(w.rand, time.Second)
		w.tasks.Go(func() {
			time.Sleep(stopping)
			w.locked(func() { w.obey(n, c, <-c.instructions) })
		})
	}
}

// modelCommand is one run of a command. Each of its calls is a step.
type modelCommand struct {
	*Running
	w     *model
	ctx   context.Context
	kill  func()
	left  int // steps until it is killed; negative: never
	rands map[string]*rand.Rand
	seen  *topology.Map
}

func (w *model) command(steps int) *modelCommand {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commands++
	c := &modelCommand{w: w, left: steps, rands: map[string]*rand.Rand{}}
	for i, peer := range append(w.peers(), "") {
		c.rands[peer] = rand.New(rand.NewPCG(w.seed, w.commands<<8|uint64(i)))
	}
	c.ctx, c.kill = context.WithTimeout(w.t.Context(), 3*time.Minute) // an operator's patience
	c.Running = &Running{Installer: setup.Installer{Out: io.Discard, Machine: &setup.Machine{}}, members: w.peers()[:clusterMembers], peers: w.peers()}
	c.onQuorum = func(f func(quorum) error) error { return f(c) }
	c.call = func(_ context.Context, peer, path string, o *instruction, result *standing) error {
		return c.step(peer, func() error { return w.deliver(w.nodes[slices.Index(w.peers(), peer)], path, o, result) })
	}
	c.command = func(context.Context, ...string) error { return c.backUp() }
	return c
}

// step takes effect after a delay, also if the command is killed meanwhile.
func (c *modelCommand) step(peer string, f func() error) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	var delay time.Duration
	c.w.locked(func() { delay = c.w.delay(c.rands[peer], 400*time.Millisecond) })
	time.Sleep(delay)
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	err := f()
	c.left--
	if c.left == 0 {
		c.kill()
	}
	return errors.Join(c.ctx.Err(), err)
}

func (c *modelCommand) Status(context.Context) (st health.Status, err error) {
	err = c.step("", func() error {
		id, q := c.w.leader()
		if q == nil {
			return errModelOffline
		}
		st.Placement.Leader, st.Formed = id, q.m.Formed()
		if c.w.serving() == nil {
			st.Worst.NoMajority, st.Codes = 1, []health.Code{{Code: health.ShardsUnavailable}}
		}
		return nil
	})
	return st, err
}

func (c *modelCommand) Refresh(context.Context) error {
	return c.step("", func() error {
		_, q := c.w.leader()
		if q == nil {
			return errModelOffline
		}
		c.seen = q.m.Clone()
		return nil
	})
}

func (c *modelCommand) Map() *topology.Map { return c.seen }

// backUp has the writes of its start.
func (c *modelCommand) backUp() error {
	var q *modelQuorum
	var writes int
	err := c.step("", func() error {
		if q = c.w.serving(); q == nil {
			return errModelOffline
		}
		writes = q.writes
		return nil
	})
	if err != nil {
		return err
	}
	return c.step("", func() error { q.saved = max(q.saved, writes); return nil })
}

// await repeats a step while the quorum has no leader, or the step fails with errModelOffline.
func (c *modelCommand) await(f func(*modelQuorum) error) error {
	return setup.Await(c.ctx, time.Minute, "the quorum", func() error {
		return c.step("", func() error {
			if _, q := c.w.leader(); q != nil {
				return f(q)
			}
			return errModelOffline
		})
	})
}

// restore runs the command, with the steps of backup.Restore.
func (c *modelCommand) restore(info backup.Info, steps RestoreSteps) error {
	w := c.w
	steps.Confirm = func(question string) error {
		return c.step("", func() error {
			w.warned = w.warned || strings.Contains(question, "not backed up")
			return nil
		})
	}
	adopt := func(q *modelQuorum) error {
		if q.m.Restore.Importing && q.m.Restore.Backup == info.ID {
			return nil
		} else if len(q.m.Hosts) > 0 {
			return denied("the cluster is not empty")
		}
		if w.running(setup.GatewayService) > 0 {
			w.t.Error("a gateway runs while a backup replaces the quorum")
		}
		q.m = info.Map.Clone()
		q.m.Restore = topology.Restore{Backup: info.ID, Importing: true}
		return nil
	}
	finish := func(q *modelQuorum) error {
		if q.m.Restore.Backup != info.ID {
			return denied("this backup is not being restored here")
		} else if w.running(setup.DaemonService) < len(w.nodes) {
			return errModelOffline
		}
		q.m.Restore.Importing = false
		return nil
	}
	steps.Restore = func(_ context.Context, startDaemons func() error) error {
		if err := c.await(adopt); err != nil {
			return err
		}
		if err := startDaemons(); err != nil {
			return err
		}
		return c.await(finish)
	}
	return c.ended("restore", c.Running.restore(c.ctx, info, steps))
}

func (c *modelCommand) recover(acceptLoss bool) error {
	run := &recovery.Run{Out: c.Out, AcceptDataLoss: acceptLoss}
	return c.ended("recover", c.Recover(c.ctx, run.Approve))
}

func (c *modelCommand) ended(name string, err error) error {
	c.kill()
	c.w.locked(func() { c.w.note("%s ends: %v", name, err) })
	return err
}

// checkServes requires that all containers run as usual.
func (w *model) checkServes() {
	time.Sleep(5 * time.Second)
	w.locked(func() {
		if w.serving() == nil || w.running(setup.GatewayService) < len(w.nodes) {
			w.t.Errorf("the store does not serve: %d gateways run", w.running(setup.GatewayService))
		}
	})
}

// checkUntouched requires that no container was stopped.
func (w *model) checkUntouched() {
	w.locked(func() {
		if strings.Contains(w.log.String(), " obeys ") {
			w.t.Error("a container got an order")
		}
	})
}

// checkNothingLost requires that each replaced quorum can be brought back, unless the operator was told otherwise.
func (w *model) checkNothingLost(mayWarn bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	present, _ := w.leader()
	for id, q := range w.quorums {
		if id != present && q.saved < q.writes && !(mayWarn && w.warned) {
			w.t.Errorf("the quorum %q has acknowledged %d writes, and a backup has %d", id, q.writes, q.saved)
		}
	}
	for _, n := range w.nodes[:clusterMembers] {
		files, _ := filepath.Glob(n.dir + "/placement/*/member/wal/quorum.wal")
		if !slices.ContainsFunc(files, func(path string) bool { return fileHas(path, firstQuorum) }) {
			w.t.Errorf("%s has not kept its first directory", n.peer)
		}
	}
}
