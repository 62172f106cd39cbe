package journaling

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"maps"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// rig runs a Writer for one shard on a cluster. The replica is real, and the only voter. The number of
// replicas in the cluster's map only tells the Writer whether responses wait.
type rig struct {
	*cluster
	shard ashlar.ShardID
	rows  map[string]string // what the test has committed
	self  ashlar.HostID     // 0 for a host without disks

	fs         vfs.FS
	host       *replica.Host
	term       *replica.Tenure
	w          *Writer
	stopWriter func()
	writing    chan struct{} // of capacity 1: keeps stripes from being written during change
}

// withRig runs a test with a rig that has not been started.
func withRig(t *testing.T, shard ashlar.ShardID, replicas int, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{cluster: newCluster(t), shard: shard, rows: map[string]string{}, fs: vfs.NewMem(), writing: make(chan struct{}, 1)}
		r.setReplicas(replicas)
		defer r.stop()
		test(r)
	})
}

// withJournal runs a test with a journal that has a checkpoint and a change, and is idle.
func withJournal(t *testing.T, shard ashlar.ShardID, replicas int, test func(*rig)) {
	withRig(t, shard, replicas, func(r *rig) {
		r.start()
		r.put("first", "row")
		sleep(time.Minute)
		r.watch()
		test(r)
	})
}

func (r *rig) setReplicas(n int) {
	r.editMap(func(m *topology.Map) { m.Shards[r.shard].Replicas = make([]topology.Replica, n) })
}

// start opens the replica, and gives its leadership to a new Writer.
func (r *rig) start() {
	own := &topology.Map{Epoch: 1, Hosts: []topology.Host{{ID: 1}}, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, r.shard+1)}
	own.Shards[r.shard].Replicas = []topology.Replica{{ID: 1, Host: 1}}
	led := make(chan *replica.Tenure, 1)
	host, err := replica.Open(replica.Config{
		Host: 1, Dir: "meta", FS: r.fs, Map: own, Transport: struct{ replica.Transport }{}, Tick: time.Minute, CacheBytes: ashlar.MiB,
		Journal: func(t *replica.Tenure) { led <- t },
	})
	r.must(err)
	r.host, r.term = host, <-led
	r.watch()

	cfg := r.config()
	cfg.Self = r.self
	cfg.Stripes, cfg.Store, cfg.Replicas = r, recordedStore{r.cluster, host}, func() *replica.Host { return host }
	w, ended := New(cfg), make(chan struct{})
	ctx, cancel := context.WithCancel(r.Context())
	go func() {
		defer close(ended)
		w.Run(ctx, cfg.Store)
	}()
	r.w, r.stopWriter = w, func() {
		cancel()
		<-ended
	}
	synctest.Wait()
	w.Lead(r.term)
	synctest.Wait()
}

// stop ends the Writer without a flush, as a crash does.
func (r *rig) stop() {
	if r.host != nil {
		r.stopWriter()
		r.must(r.host.Close(r.Context()))
		r.host = nil
	}
}

func (r *rig) restart() {
	r.stop()
	r.start()
}

// snapshot stops the rig, and copies its state directory. Restore starts the rig from the copy.
func (r *rig) snapshot() (restore func()) {
	r.stop()
	fs, rows := vfs.NewMem(), maps.Clone(r.rows)
	_, err := vfs.Clone(r.fs, fs, "meta", "meta")
	r.must(err)
	return func() {
		r.stop()
		r.fs, r.rows = fs, rows
		r.start()
	}
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) WriteJournal(ctx context.Context, s ashlar.Stripe, owner ashlar.Owner, data []byte, memory *buffer.Share) error {
	r.writing <- struct{}{}
	<-r.writing
	return r.cluster.WriteJournal(ctx, s, owner, data, memory)
}

func (r *rig) commit(txn meta.Txn) error {
	txn.ID = ashlar.RequestID(ashlar.NewID())
	return r.host.Commit(r.Context(), r.shard, &txn)
}

func putOf(key, value string) meta.Txn {
	return meta.Txn{Puts: []meta.Put{{Key: []byte(key), Value: []byte(value)}}}
}

// put commits a row, and waits for the journal.
func (r *rig) put(key, value string) {
	r.Helper()
	r.must(r.commit(putOf(key, value)))
	r.rows[key] = value
	synctest.Wait()
}

func (r *rig) remove(key string) {
	r.Helper()
	r.must(r.commit(meta.Txn{Deletes: [][]byte{[]byte(key)}}))
	delete(r.rows, key)
	synctest.Wait()
}

// change commits a row as a shard with three replicas does: nobody waits for the journal.
func (r *rig) change(key string) {
	r.Helper()
	synctest.Wait()
	r.writing <- struct{}{}
	mode := r.term.Mode()
	r.term.SetMode(replica.JournalOff)
	err := r.commit(putOf(key, "changed"))
	r.term.SetMode(mode)
	<-r.writing
	r.must(err)
	r.rows[key] = "changed"
	synctest.Wait()
}

// head returns the committed head.
func (r *rig) head() *head {
	r.Helper()
	synctest.Wait()
	h, err := readHeadRow(r.Context(), r.term.Get, r.current(), r.shard)
	r.must(err)
	if h == nil {
		r.Fatal("the shard has no head")
	}
	return h
}

func (r *rig) session() uint64 {
	r.Helper()
	last, err := lastSession(r.Context(), r.term.Get, r.shard)
	r.must(err)
	return last.id
}

func (r *rig) changesOf(session uint64) string {
	return journal.Stream{Shard: r.shard, Session: session}.Key()
}

func (r *rig) status() health.Journal {
	synctest.Wait()
	return r.w.Status()[r.shard]
}

func (r *rig) wantStatus(want health.Journal) {
	r.Helper()
	if got := r.status(); got != want {
		r.Errorf("status %+v, want %+v", got, want)
	}
}

func (r *rig) wantState(want health.JournalState) {
	r.Helper()
	if got := r.status(); got.State != want {
		r.Fatalf("status %+v, want state %d", got, want)
	}
}

func (r *rig) wantMode(want replica.JournalMode) {
	r.Helper()
	synctest.Wait()
	if r.term.Mode() != want {
		r.Errorf("mode %d, want %d", r.term.Mode(), want)
	}
}

// wantRecovery checks that the disks alone have every row.
func (r *rig) wantRecovery() {
	r.Helper()
	synctest.Wait()
	d := reader{rig: r, streams: map[journal.Stream]map[uint64]wire.Piece{}, rows: map[string]string{}}
	var newest uint64
	for _, p := range r.stored("") {
		stream, ok := journal.ParseKey(p.Owner.Key)
		if h, _, _ := journal.Open(p.Owner, p.Data); !ok || stream.Kind == journal.Map || h.Time.Year() < 2000 { // it holds no rows
			continue
		}
		if d.streams[stream] == nil {
			d.streams[stream] = map[uint64]wire.Piece{}
		}
		d.streams[stream][uint64(p.Owner.Part)+p.Owner.Offset/uint64(r.current().Settings.StripeBytes)] = p
		newest = max(newest, stream.Session)
	}
	d.session(newest, math.MaxUint32)
	delete(d.rows, string(journal.LineageKey()))
	if !maps.Equal(d.rows, r.rows) {
		r.Fatalf("a recovery finds the rows %.20q, want %.20q", d.rows, r.rows)
	}
}

// reader recovers a shard as package journal describes it.
type reader struct {
	rig     *rig
	streams map[journal.Stream]map[uint64]wire.Piece // by the number of the stripe
	rows    map[string]string
	index   uint64
}

// session reads the journal up to a stripe of a session's changes.
func (d *reader) session(id, end uint64) {
	changes := journal.Stream{Shard: d.rig.shard, Session: id}
	checkpoint := changes
	for s := range d.streams {
		if _, _, n := d.record(s, 0); n > 0 && s.Kind == journal.Checkpoint && s.Session == id && s.Number <= end && s.Number > checkpoint.Number {
			checkpoint = s
		}
	}
	if checkpoint != changes {
		h, rows, _ := d.record(checkpoint, 0)
		d.apply(h, rows)
	} else if h, _, _ := d.record(changes, 0); h.Parent != 0 {
		d.session(h.Parent, uint64(h.ParentEnd))
	} else {
		d.rig.Fatalf("session %d has no checkpoint, and continues no other", id)
	}
	for at := checkpoint.Number; at < end; {
		h, rows, n := d.record(changes, at)
		if n == 0 {
			return
		}
		if h.From != d.index || h.To < h.From {
			d.rig.Fatalf("a record from %d to %d follows log index %d", h.From, h.To, d.index)
		}
		d.apply(h, rows)
		at += n
	}
}

// record returns the record that begins at a stripe, and the number of its stripes. That is 0 if one is missing.
func (d *reader) record(s journal.Stream, at uint64) (header journal.Header, rows []byte, n uint64) {
	for !header.Last {
		p := d.streams[s][at+n]
		h, part, err := journal.Open(p.Owner, p.Data)
		if err != nil {
			return header, nil, 0
		}
		header, rows, n = h, append(rows, part...), n+1
	}
	return header, rows, n
}

func (d *reader) apply(h journal.Header, rows []byte) {
	d.index = h.To
	for in := bufio.NewReader(bytes.NewReader(rows)); ; {
		key, value, err := journal.ReadRow(in)
		if err == io.EOF {
			return
		}
		d.rig.must(err)
		d.rows[string(key)] = string(value)
		if value == nil {
			delete(d.rows, string(key))
		}
	}
}

// recordedStore passes the Writer's calls to the replica.
type recordedStore struct {
	c    *cluster
	host *replica.Host
}

func (s recordedStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if bytes.Equal(key, journal.SessionRow(0).Key) {
		if err := s.c.enter(ctx, call{name: "get claim"}); err != nil {
			return meta.Row{}, err
		}
	}
	if shard == 0 { // it has no replica here
		m := s.c.current()
		if row := comparedRow(m, &m.Hosts[0]); bytes.Equal(key, row.Key) {
			return meta.Row{Value: row.Value}, s.c.enter(ctx, call{name: "get compared"})
		}
	}
	return s.host.Get(ctx, shard, key)
}

// Scan does not wait for the journal, like that of a shard with three replicas.
func (s recordedStore) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if err := s.c.enter(ctx, call{name: "scan"}); err != nil {
		return meta.ScanPage{}, err
	}
	return meta.Bind(s.host, meta.Options{Unjournaled: true}).Scan(ctx, shard, req)
}

func (s recordedStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	name := "commit head"
	if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return bytes.Equal(p.Key, journal.SessionRow(0).Key) }) {
		name = "commit claim"
	}
	fault := s.c.enter(ctx, call{name: name})
	if fault != nil && fault != errNoReply {
		return fault
	}
	if err := s.host.Commit(ctx, shard, txn); err != nil {
		return err
	}
	return fault
}
