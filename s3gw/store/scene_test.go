package store

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// scene is one gateway on a small bucket "b". A test prepares it once with steps (steps_test.go), and
// forks it for each way to disturb an operation. It needs a synctest bubble.
type scene struct {
	*classRig
	t     *testing.T
	calls *interposed
	log   *strings.Builder
	refs  *References

	// What steps leave for later ones.
	versionOf map[string]string // by content
	uploadID  string
	foreign   []meta.Row // of another history
	response  string     // of the last step that reads
}

type step func(*scene) error

// newScene puts all partitions on shard 0, so that no step depends on the bucket's random id.
func newScene(t *testing.T, partitions int, steps ...step) *scene {
	t.Helper()
	s := &scene{classRig: newClassRig(t), t: t, versionOf: map[string]string{}}
	s.ctx, s.meta = t.Context(), &hooked{Store: metatest.NewModel()}
	s.clock.set(time.Now())
	s = s.other()
	shards := s.m.Shards
	s.m.Shards = shards[:1]
	want(t, s.CreateBucketWith(s.ctx, "me", "b", "", BucketOptions{Slots: partitions}), nil)
	s.m.Shards = shards
	s.do(steps...)
	return s
}

func (s *scene) do(steps ...step) {
	s.t.Helper()
	for i, step := range steps {
		if err := step(s); err != nil {
			s.t.Fatalf("step %d: %v", i, err)
		}
	}
}

// other returns another gateway on the same data.
func (s *scene) other() *scene {
	o := *s
	o.classRig = &classRig{rig: new(*s.rig), m: s.m}
	o.calls, o.log = &interposed{Store: s.meta, Stripes: o.classRig}, &strings.Builder{}
	o.Store = New(o.calls, o.calls, func() *topology.Map { return o.m }, Options{
		Clock: s.clock.Now, Keys: s.keys, Day: testDay, Log: slog.New(slog.NewTextHandler(o.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	o.refs = NewReferences(o.calls)
	s.t.Cleanup(o.Close)
	return &o
}

// fork returns a new gateway on a copy of the data.
func (s *scene) fork() *scene {
	s.background.Wait()
	f := *s
	f.versionOf = maps.Clone(s.versionOf)
	f.classRig = &classRig{m: new(*s.m), rig: &rig{
		Store: s.Store, ctx: s.ctx, clock: &fakeClock{now: s.clock.Now()},
		meta: &hooked{Store: metatest.NewModel()}, stripes: &memStripes{live: maps.Clone(s.stripes.live)},
	}}
	for shard := range ashlar.ShardID(testShards) {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, r := range s.rows(s.t, shard) {
			txn.Puts = append(txn.Puts, meta.Put{Key: r.Key, Value: r.Value})
		}
		want(s.t, f.meta.Commit(s.ctx, shard, txn), nil)
	}
	return f.other()
}

func (s *scene) bucket() *catalog.Bucket {
	s.t.Helper()
	r, err := s.meta.Get(s.ctx, 0, row.BucketKey("b"))
	want(s.t, err, nil)
	b, err := catalog.Decode("b", &r)
	want(s.t, err, nil)
	return b
}

// settled completes splits and deletions, audits the rows, and describes them without ids and times.
func (s *scene) settled() string {
	s.t.Helper()
	s.background.Wait()
	synctest.Wait() // other gateways may still be discarding stripes
	running, err := s.splits.Running(s.ctx)
	want(s.t, err, nil)
	for _, op := range running {
		want(s.t, s.Relocate(s.ctx, op.BucketID), nil)
	}
	want(s.t, s.catalog.Settle(s.ctx, "b"), nil)
	s.audit(s.t)
	s.auditAgenda(s.t)
	var lines []string
	counts := map[string]int{}
	for shard := range ashlar.ShardID(testShards) {
		for _, r := range s.rows(s.t, shard) {
			if line := s.describe(&r); line != "" {
				lines = append(lines, line)
			} else if isCounted(r.Key) {
				counts[string(r.Key[:1])]++
			}
		}
	}
	return fmt.Sprintf("%s\nrows of other kinds: %v", strings.Join(lines, "\n"), counts)
}

func (s *scene) describe(r *meta.Row) string {
	key, _, _ := row.UserKey(r.Key)
	switch r.Key[0] {
	case row.KindBucket:
		b, err := catalog.Decode("b", r)
		want(s.t, err, nil)
		var shards []ashlar.ShardID
		for _, pt := range b.Partitions() {
			shards = append(shards, pt.Shard)
		}
		return fmt.Sprint("bucket on ", shards, b.Row.State, b.Row.Versioning, b.Row.DefaultLock, b.Row.Quota, b.Row.Lifecycle, b.Row.Settings)
	case row.KindObject:
		m, err := rowconv.DecodeObject(r)
		want(s.t, err, nil)
		return fmt.Sprintf("%q: %d bytes %x, null %t, marker %t, covers null %t, planned %t, %v %v %v %v", key, m.Bytes, m.EtagMd5,
			m.NullVersion, m.DeleteMarker, m.NullAt != nil, m.DueNs != 0, m.Lock.GetMode(), m.Lock.GetHold(), m.Attributes, m.Extents.GetLayouts())
	case row.KindPart:
		p, err := rowconv.DecodePart(r)
		want(s.t, err, nil)
		return fmt.Sprintf("part %d: %x", p.PartNumber, p.Row.Md5)
	}
	return ""
}

// isCounted leaves out the rows whose number depends on how often something was tried.
func isCounted(key []byte) bool {
	switch key[0] {
	case row.KindAgenda:
		e, _ := row.ParseAgenda(key)
		return e.What != row.AgendaBuild
	case row.KindCounter:
		return key[len(key)-1] == row.CountLimit
	}
	return slices.Contains([]byte{
		row.KindOpen, row.KindClosed, row.KindMark, row.KindUpload, row.KindDone, row.KindEvent, row.KindChange,
		row.KindSubscription, row.KindDerived, row.KindRedo, row.KindRewrite,
	}, key[0])
}

// call is one use of the metadata or the stripes.
type call struct {
	ctx  context.Context
	verb string
	key  []byte    // the first that it reads or writes; nil for stripes
	txn  *meta.Txn // of a commit
	on   ashlar.ShardID
}

func (c call) String() string { return fmt.Sprintf("%s %q", c.verb, c.key) }

// interposed shows a gateway's calls to hooks, which may run concurrently.
type interposed struct {
	meta.Store
	wire.Stripes
	// before may fail a call, and onRow may change a row that was read.
	before func(call) error
	onRow  func(*meta.Row)
	// streams counts those that are open.
	streams atomic.Int64
}

func (p *interposed) announce(c call) error {
	if p.before == nil {
		return nil
	}
	return p.before(c)
}

func (p *interposed) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if err := p.announce(call{ctx: ctx, verb: "get", key: key, on: shard}); err != nil {
		return meta.Row{}, err
	}
	r, err := p.Store.Get(ctx, shard, key)
	if err == nil && p.onRow != nil {
		p.onRow(&r)
	}
	return r, err
}

func (p *interposed) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if err := p.announce(call{ctx: ctx, verb: "scan", key: req.Start, on: shard}); err != nil {
		return meta.ScanPage{}, err
	}
	page, err := p.Store.Scan(ctx, shard, req)
	for i := range page.Rows {
		if !req.KeysOnly && p.onRow != nil {
			p.onRow(&page.Rows[i])
		}
	}
	return page, err
}

func (p *interposed) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	c := call{ctx: ctx, verb: "commit", txn: txn, on: shard}
	if len(txn.Puts) > 0 {
		c.key = txn.Puts[0].Key
	} else if len(txn.Deletes) > 0 {
		c.key = txn.Deletes[0]
	}
	if err := p.announce(c); err != nil {
		return err
	}
	return p.Store.Commit(ctx, shard, txn)
}

func (p *interposed) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	if err := p.announce(call{ctx: ctx, verb: "write stripes"}); err != nil {
		return ashlar.Extent{}, err
	}
	return p.Stripes.WriteStripes(ctx, req, body)
}

func (p *interposed) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	if err := p.announce(call{ctx: ctx, verb: "open stripes"}); err != nil {
		return nil, err
	}
	if err := p.announce(call{ctx: ctx, verb: "read stripes"}); err != nil {
		return io.NopCloser(iotest.ErrReader(err)), nil
	}
	r, err := p.Stripes.ReadStripes(ctx, req)
	if err != nil {
		return nil, err
	}
	p.streams.Add(1)
	return countedStream{r, &p.streams}, nil
}

type countedStream struct {
	io.ReadCloser
	open *atomic.Int64
}

func (s countedStream) Close() error {
	s.open.Add(-1)
	return s.ReadCloser.Close()
}
