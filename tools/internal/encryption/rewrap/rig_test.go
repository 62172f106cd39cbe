package rewrap

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/internal/clocktest"
	"ashlar/internal/memorytest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// rig is a cluster of gateways over metadata that can fail and go back in time.
type rig struct {
	*Cluster
	t       *testing.T
	dir     string
	pacer   clocktest.Pacer
	rows    atomic.Pointer[meta.Store]
	cluster atomic.Pointer[topology.Map]
	offline atomic.Bool // the metadata does not respond
	noScans atomic.Bool // the shards of the objects do not respond, but that of the roster does
	silent  atomic.Bool // only the shard of the objects that silentKey has sealed does not respond

	mu      sync.Mutex
	running map[*rigGateway]bool
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, dir: memorytest.Dir(t), running: map[*rigGateway]bool{}}
	r.rows.Store(new(metatest.NewModel()))
	r.cluster.Store(&topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{BucketShards: 1}})
	r.Cluster = &Cluster{Meta: &rigMeta{rig: r}, Shards: 1, Say: func(string, ...any) {}, Status: func(context.Context) (st health.Status, _ error) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for g := range r.running {
			st.Gateways = append(st.Gateways, health.Gateway{Name: g.Self.Name, ReportsKeys: true, KeyringMismatch: g.Mismatched()})
		}
		return st, nil
	}}
	must(0, store.New(r.Meta, nil, r.cluster.Load, store.Options{}).CreateBucket(t.Context(), "me", "bucket", ""))
	return r
}

// rigMeta is one client's connection to the metadata.
type rigMeta struct {
	meta.Store // nil: only the methods below are used
	rig        *rig
	commits    atomic.Int64
}

const silentKey = "silent"

var errOffline = ashlar.E("rig", "", ashlar.Unavailable, errors.New("the metadata is offline"))

func (m *rigMeta) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if m.rig.offline.Load() {
		return meta.Row{}, errOffline
	}
	return (*m.rig.rows.Load()).Get(ctx, shard, key)
}

func (m *rigMeta) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if m.rig.offline.Load() || m.rig.noScans.Load() {
		return meta.ScanPage{}, errOffline
	}
	page, err := (*m.rig.rows.Load()).Scan(ctx, shard, req)
	if m.rig.silent.Load() {
		page.Rows = slices.DeleteFunc(page.Rows, func(r meta.Row) bool {
			k, _ := store.SealedKeyOf(r)
			return k.KeyID == silentKey
		})
		return page, errOffline
	}
	return page, err
}

func (m *rigMeta) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if m.rig.offline.Load() {
		return errOffline
	}
	m.commits.Add(1)
	return (*m.rig.rows.Load()).Commit(ctx, shard, txn)
}

// snapshot has all rows by key.
type snapshot map[string][]byte

var rosterRow = string([]byte{row.KindIdentity, 'w', 0})

func (r *rig) snapshot() snapshot {
	var scan meta.Scanner = func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		return (*r.rows.Load()).Scan(ctx, 0, req)
	}
	all := snapshot{}
	for found, err := range scan.Rows(r.t.Context(), meta.ScanRequest{Start: []byte{0}, End: []byte{0xff}}) {
		all[string(found.Key)] = must(found, err).Value
	}
	return all
}

// restore replaces the metadata below the running gateways, as a recovery does.
func (r *rig) restore(s snapshot) {
	rows := metatest.NewModel()
	for key, value := range s {
		must(0, rows.Commit(r.t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: []byte(key), Value: value}}}))
	}
	next := *r.cluster.Load()
	next.Generation++
	r.rows.Store(&rows)
	r.cluster.Store(&next)
}

// restoreRoster is a rollback of shard 0 while the objects are in other shards.
func (r *rig) restoreRoster(s snapshot) {
	now := r.snapshot()
	now[rosterRow] = s[rosterRow]
	if s[rosterRow] == nil {
		delete(now, rosterRow)
	}
	r.restore(now)
}

// unreadable returns the names of the keys whose objects a gateway cannot open.
func (r *rig) unreadable(g *rigGateway) map[string]bool {
	names := map[string]bool{}
	for key, value := range r.snapshot() {
		if k, ok := store.SealedKeyOf(meta.Row{Key: []byte(key), Value: value}); ok {
			if _, err := g.Open(r.t.Context(), k.Mode, k.KeyID, k.Sealed, k.AAD); err != nil {
				names[k.KeyID] = true
			}
		}
	}
	return names
}

type rigGateway struct {
	*keyring.Live
	rig   *rig
	path  string
	rows  *rigMeta
	store *store.Store
	stop  func()
}

// start runs a gateway, without a keyring-file if the text is empty.
func (r *rig) start(name, text string, change ...func(*keyring.Live)) *rigGateway {
	g := &rigGateway{rig: r, rows: &rigMeta{rig: r}}
	if text != "" {
		g.path = filepath.Join(r.dir, name)
		g.copy(text)
	}
	g.Live = must(keyring.Follow(g.path))
	g.Self.Name = name
	for _, f := range change {
		f(g.Live)
	}
	follow := g.Join(keyring.Cluster{Meta: g.rows, Maps: r.cluster.Load, Status: r.Status, Secrets: directory.SampleSealedKeys})
	g.store = store.New(g.rows, nil, r.cluster.Load, store.Options{Keys: g.Live})
	ctx, cancel := context.WithCancel(ashlar.WithPacer(r.t.Context(), &r.pacer))
	var done sync.WaitGroup
	done.Go(func() { follow(ctx) })
	g.stop = func() {
		cancel()
		done.Wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.running, g)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running[g] = true
	return g
}

func (g *rigGateway) copy(text string) { must(0, os.WriteFile(g.path, []byte(text), 0o600)) }

func (g *rigGateway) ready() bool { return g.Check(g.rig.t.Context()) == nil }

// put writes an object with SSE-S3, or with a named SSE-KMS key. It returns the name of the key.
func (g *rigGateway) put(key, kms string) (string, error) {
	e := &store.Encryption{Mode: store.SSES3}
	if kms != "" {
		e = &store.Encryption{Mode: store.SSEKMS, KeyID: kms}
	}
	_, err := g.store.PutObject(g.rig.t.Context(), &store.PutRequest{Bucket: "bucket", Key: key, Encryption: e}, slowBody{func() {}})
	return g.Selects(e.Mode, kms), err
}

// line returns the line of a new random key.
func line(kind, name string) string { return string(must(keyring.Append(nil, kind, name))) }

// pass gives gateways the time to load a file, compare it, and agree on a key.
func pass() { time.Sleep(15 * time.Second) }
