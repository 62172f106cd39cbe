package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// stepped is a cluster without goroutines or a clock of its own: the test runs the core, the log writer and the
// applier of each host in turn. So it can hold one of them back, and knows when nothing more will happen.
// The replica of shard 0 on a host has the number of that host.
type stepped struct {
	t     *testing.T
	tm    *topology.Map
	hosts []*steppedHost // by id, from 1
	// config is the part of the configuration that all hosts share.
	config Config
	// sendChunk is called in the place of send for each chunk of a snapshot.
	sendChunk func(chunk *wire.SnapshotChunk, send func() error) error
}

type steppedHost struct {
	*Host // nil while it is down
	c     *stepped
	id    ashlar.HostID
	fs    *vfs.MemFS
	core  *core

	// A host that is cut off neither sends nor receives.
	cut, holdLog, holdApply bool
	// sent has its messages, also those that were lost.
	sent []wire.RaftMessage
	logs lockedText
	// tenure is the last one that the journal was given.
	tenure *Tenure

	// readsLeft counts down to a read of a table that fails.
	readsLeft, syncs atomic.Int64
}

type lockedText struct {
	sync.Mutex
	text []byte
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	l.text = append(l.text, p...)
	return len(p), nil
}

func (l *lockedText) count(part string) int {
	l.Lock()
	defer l.Unlock()
	return strings.Count(string(l.text), part)
}

// newStepped returns a cluster that has not started, with a replica on each of the first hosts.
func newStepped(t *testing.T, hosts, replicas int) *stepped {
	c := &stepped{t: t, tm: &topology.Map{Epoch: 1, NextReplica: 100, Shards: make([]topology.Shard, 1)}}
	c.sendChunk = func(_ *wire.SnapshotChunk, send func() error) error { return send() }
	for id := ashlar.HostID(1); int(id) <= hosts; id++ {
		c.hosts = append(c.hosts, &steppedHost{c: c, id: id, fs: newMemFS()})
		c.tm.Hosts = append(c.tm.Hosts, topology.Host{ID: id})
		if int(id) <= replicas {
			c.tm.Shards[0].Replicas = append(c.tm.Shards[0].Replicas, replicaOf(id))
		}
	}
	t.Cleanup(func() {
		for _, h := range c.hosts {
			h.powerCut()
		}
	})
	return c
}

func replicaOf(host ashlar.HostID) topology.Replica {
	return topology.Replica{ID: ashlar.ReplicaID(host), Host: host}
}

func (c *stepped) on(id ashlar.HostID) *steppedHost { return c.hosts[id-1] }

func (c *stepped) withJournal() *stepped {
	c.config.Journal = func(t *Tenure) { c.on(t.h.cfg.Host).tenure = t }
	return c
}

// begin starts all hosts and returns host 1, which leads. It serves, and does not wait for a journal.
func (c *stepped) begin() *steppedHost {
	c.t.Helper()
	for _, h := range c.hosts {
		must(c.t, h.open())
	}
	c.settle()
	c.on(1).lead()
	return c.on(1)
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// edit gives all hosts a newer map.
func (c *stepped) edit(change func(m *topology.Map, sh *topology.Shard)) {
	c.tm = c.tm.Clone()
	c.tm.Epoch++
	change(c.tm, &c.tm.Shards[0])
	for _, h := range c.hosts {
		if h.Host != nil {
			h.Update(c.tm)
		}
	}
	c.settle()
}

// settle runs the hosts until none has anything to do.
func (c *stepped) settle() {
	for busy := true; busy; {
		busy = false
		for _, h := range c.hosts {
			busy = h.step() || busy
		}
	}
}

func (h *steppedHost) step() (busy bool) {
	if h.Host == nil || h.ctx.Err() != nil {
		return false
	}
	events := h.events.take(nil)
	busy = len(events)+len(h.core.dirty) > 0 || len(h.core.out) > 0
	for i := range events {
		h.core.handle(&events[i])
	}
	h.core.drain()
	h.done.Wait() // for the senders of snapshots
	if !h.holdLog {
		if tasks := h.logQueue.take(nil); len(tasks) > 0 {
			must(h.c.t, h.writeTasks(tasks))
			busy = true
		}
	}
	if !h.holdApply {
		if tasks := h.applyQueue.take(nil); len(tasks) > 0 {
			must(h.c.t, h.applyTasks(tasks))
			busy = true
		}
	}
	return busy
}

// MaybeError implements errorfs.Injector.
func (h *steppedHost) MaybeError(op errorfs.Op) error {
	switch {
	case op.Kind == errorfs.OpFileSyncData:
		h.syncs.Add(1)
	case op.Kind == errorfs.OpFileReadAt && h.readsLeft.Add(-1) == 0:
		return errorfs.ErrInjected
	}
	return nil
}

func (h *steppedHost) String() string { return h.id.String() }

func (h *steppedHost) open() (err error) {
	cfg := h.c.config
	cfg.Host, cfg.Dir, cfg.FS, cfg.Transport, cfg.Tick = h.id, "/db", errorfs.Wrap(h.fs, h), h, time.Hour
	cfg.Log = slog.New(slog.NewTextHandler(&h.logs, nil))
	if h.Host, err = Open(cfg); err != nil {
		return err
	}
	onCore(h.Host, func(c *core) { h.core = c })
	h.cancel()
	h.done.Wait()
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.cfg.Tick = time.Nanosecond // only the pause before a chunk is sent again uses it
	h.Update(h.c.tm)
	return nil
}

// powerCut stops the host, and keeps only what it has synced.
func (h *steppedHost) powerCut() {
	if h.Host == nil {
		return
	}
	h.fs = h.fs.CrashClone(crashAll)
	h.stop()
	h.Host = nil
	if h.logs.count("meta-close") > 0 {
		h.c.t.Errorf("an iterator or a snapshot is left open: %s", h.logs.text)
	}
}

// restart follows a power cut.
func (h *steppedHost) restart() {
	h.c.t.Helper()
	h.powerCut()
	must(h.c.t, h.open())
	h.c.settle()
}

// sync makes the effects of the applied entries durable.
func (h *steppedHost) sync() { must(h.c.t, h.db.LogData(nil, pebble.Sync)) }

// Send implements Transport.
func (h *steppedHost) Send(to ashlar.HostID, batch *wire.RaftBatch) {
	if to == 0 {
		h.c.t.Errorf("messages without a host: %+v", batch)
		return
	}
	h.sent = append(h.sent, batch.Messages...)
	if other := h.c.on(to); h.reaches(other) {
		other.events.put(0, event{kind: eventMessages, batch: batch})
	}
}

// SendSnapshot implements Transport.
func (h *steppedHost) SendSnapshot(ctx context.Context, to ashlar.HostID, chunk *wire.SnapshotChunk) error {
	return h.c.sendChunk(chunk, func() error {
		if other := h.c.on(to); h.reaches(other) {
			return other.InstallSnapshot(ctx, chunk)
		}
		return errors.New("unreachable")
	})
}

func (h *steppedHost) reaches(other *steppedHost) bool {
	return !h.cut && !other.cut && other.Host != nil
}

// r returns the replica of shard 0.
func (h *steppedHost) r() *replica { return (*h.shards.Load())[0] }

func (h *steppedHost) tick(n int) {
	for range n {
		h.core.ticks++
		for _, r := range h.core.replicas {
			h.core.tick(r)
		}
		h.c.settle()
	}
}

// campaign has the replica stand for election, as if all had waited for their leader in vain.
func (h *steppedHost) campaign() {
	for _, other := range h.c.hosts {
		if other.Host != nil && other.r() != nil && other.r().core.node != nil {
			must(h.c.t, other.r().core.node.ForgetLeader())
		}
	}
	must(h.c.t, h.r().core.node.Campaign())
	h.core.mark(h.r())
	h.c.settle()
}

// lead makes the replica a leader that serves, and does not wait for a journal.
func (h *steppedHost) lead() {
	h.c.t.Helper()
	h.campaign()
	if !h.r().leading.Load() {
		h.c.t.Fatalf("host %d is not elected", h.id)
	}
	if h.cfg.Journal != nil {
		h.tenure.Confirm()
		h.tenure.SetMode(JournalOff)
	}
	h.tick(heartbeatTicks)
}

// receive delivers a message to the replica of shard 0, and returns what the host sends then.
func (h *steppedHost) receive(messages ...wire.RaftMessage) []wire.RaftMessage {
	for i := range messages {
		messages[i].To = h.r().id
	}
	h.sent = nil
	h.events.put(0, event{kind: eventMessages, batch: &wire.RaftBatch{Messages: messages}})
	h.c.settle()
	return h.sent
}

// raftMessage is a message of a peer to the replica of shard 0.
func (h *steppedHost) raftMessage(from ashlar.ReplicaID, kind raftpb.MessageType, term uint64) wire.RaftMessage {
	return wire.RaftMessage{From: from, Raft: &raftpb.Message{Type: &kind, From: new(uint64(from)), To: new(uint64(h.r().id)), Term: &term}}
}

func countSent(messages []wire.RaftMessage, to ashlar.ReplicaID, kind raftpb.MessageType) (n int) {
	for _, m := range messages {
		if m.To == to && m.Raft != nil && m.Raft.GetType() == kind {
			n++
		}
	}
	return n
}

// errWaits is the result of a call that waits for the journal.
var errWaits = errors.New("the call waits for the journal")

// call runs the cluster for a call of the host.
func (h *steppedHost) call(do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(h.c.t.Context())
	defer cancel()
	var waiters <-chan struct{}
	if h.tenure != nil {
		waiters = h.tenure.Waiters()
	}
	done := make(chan error, 1)
	go func() { done <- do(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case <-h.events.wake:
			h.c.settle()
		case <-waiters:
			cancel()
			if err := <-done; !errors.Is(err, errNotJournaled) {
				h.c.t.Errorf("a call that has waited for the journal in vain returns %v", err)
			}
			return errWaits
		}
	}
}

func putting(rows ...meta.Put) *meta.Txn {
	return &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: rows}
}

func deleting(key string) *meta.Txn {
	return &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{[]byte(key)}}
}

func (h *steppedHost) commit(txn *meta.Txn) error {
	return h.call(func(ctx context.Context) error { return h.Commit(ctx, 0, txn) })
}

// put commits rows whose values are their keys, one at a time.
func (h *steppedHost) put(keys ...string) {
	h.c.t.Helper()
	for _, key := range keys {
		must(h.c.t, h.commit(simplePut(key, key)))
	}
}

// propose is commit without a caller that waits.
func (h *steppedHost) propose(txn *meta.Txn) {
	h.events.put(0, event{kind: eventPropose, r: h.r(), prop: proposal{id: txn.ID, data: encodeCommand(1, txn)}})
	h.c.settle()
}

func (h *steppedHost) get(key string) error {
	return h.call(func(ctx context.Context) error { _, err := h.Get(ctx, 0, []byte(key)); return err })
}

func (h *steppedHost) backup(req wire.BackupRequest) (reply wire.BackupReply, err error) {
	err = h.call(func(ctx context.Context) (err error) { reply, err = h.Backup(ctx, req); return err })
	return reply, err
}

// wantRows compares the keys that the replica has applied, whether it serves or not.
func (h *steppedHost) wantRows(want ...string) {
	h.c.t.Helper()
	page, err := h.rows(h.c.t.Context(), "", h.r(), &meta.ScanRequest{})
	var keys []string
	for _, row := range page.Rows {
		keys = append(keys, string(row.Key))
	}
	if err != nil || !slices.Equal(keys, want) {
		h.c.t.Errorf("host %d has %q, want %q: %v", h.id, keys, want, err)
	}
}

// stored counts the keys with a prefix.
func (h *steppedHost) stored(prefix []byte) (n int) {
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: successor(prefix)})
	must(h.c.t, err)
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	must(h.c.t, it.Close())
	return n
}

func isNotLeader(err error) bool {
	_, ok := errors.AsType[*wire.NotLeader](err)
	return ok
}

func isNoReplica(err error) bool {
	_, ok := errors.AsType[*wire.NoReplica](err)
	return ok
}

// signalled takes the token of a channel, if it has one.
func signalled(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
