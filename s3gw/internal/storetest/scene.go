package storetest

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
	"ashlar/s3gw/internal/storetest/faketest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// Scene is one gateway on a small bucket "b". A test prepares it once with steps (steps.go), and
// forks it for each way to disturb an operation. It needs a synctest bubble.
type Scene struct {
	*ClassRig
	T     *testing.T
	Calls *interposed
	Log   *strings.Builder
	Refs  *store.References

	// What steps leave for later ones.
	VersionOf map[string]string // by content
	UploadID  string
	Foreign   []meta.Row // of another history
	Response  string     // of the last step that reads
}

// Step is one operation on a scene. Most act on the key "k".
type Step func(*Scene) error

// NewScene puts all partitions on shard 0, so that no step depends on the bucket's random id.
func NewScene(t *testing.T, partitions int, steps ...Step) *Scene {
	t.Helper()
	s := &Scene{ClassRig: NewClassRig(t), T: t, VersionOf: map[string]string{}}
	s.Ctx, s.Meta = t.Context(), &faketest.Meta{Store: metatest.NewModel()}
	s.Clock.Set(time.Now())
	s = s.Other()
	shards := s.Map.Shards
	s.Map.Shards = shards[:1]
	Want(t, s.CreateBucketWith(s.Ctx, "me", "b", "", store.BucketOptions{Slots: partitions}), nil)
	s.Map.Shards = shards
	s.Do(steps...)
	return s
}

// Do runs steps, and ends the test if one fails.
func (s *Scene) Do(steps ...Step) {
	s.T.Helper()
	for i, step := range steps {
		if err := step(s); err != nil {
			s.T.Fatalf("step %d: %v", i, err)
		}
	}
}

// Other returns another gateway on the same data.
func (s *Scene) Other() *Scene {
	o := *s
	o.ClassRig = &ClassRig{Rig: new(*s.Rig), Map: s.Map}
	o.Calls, o.Log = &interposed{Store: s.Meta, Stripes: o.ClassRig}, &strings.Builder{}
	o.Store = store.New(o.Calls, o.Calls, func() *topology.Map { return o.Map }, store.Options{
		Clock: s.Clock.Now, Keys: *s.Internals().Keys, Day: Day, Log: slog.New(slog.NewTextHandler(o.Log, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	o.Refs = store.NewReferences(o.Calls)
	s.T.Cleanup(o.Close)
	return &o
}

// Fork returns a new gateway on a copy of the data.
func (s *Scene) Fork() *Scene {
	s.Internals().Background.Wait()
	f := *s
	f.VersionOf = maps.Clone(s.VersionOf)
	f.ClassRig = &ClassRig{Map: new(*s.Map), Rig: &Rig{
		Store: s.Store, Ctx: s.Ctx, Clock: faketest.NewClock(s.Clock.Now()),
		Meta: &faketest.Meta{Store: metatest.NewModel()}, Stripes: &faketest.Stripes{Live: maps.Clone(s.Stripes.Live)},
	}}
	for shard := range ashlar.ShardID(Shards) {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
		for _, r := range s.Rows(s.T, shard) {
			txn.Puts = append(txn.Puts, meta.Put{Key: r.Key, Value: r.Value})
		}
		Want(s.T, f.Meta.Commit(s.Ctx, shard, txn), nil)
	}
	return f.Other()
}

func (s *Scene) Bucket() *catalog.Bucket {
	s.T.Helper()
	return s.StoredBucket(s.T, "b")
}

// Settled completes splits and deletions, audits the rows, and describes them without ids and times.
func (s *Scene) Settled() string {
	s.T.Helper()
	s.Internals().Background.Wait()
	synctest.Wait() // other gateways may still be discarding stripes
	running, err := s.Internals().Splits.Running(s.Ctx)
	Want(s.T, err, nil)
	for _, op := range running {
		Want(s.T, s.Relocate(s.Ctx, op.BucketID), nil)
	}
	Want(s.T, s.Internals().Catalog.Settle(s.Ctx, "b"), nil)
	s.Audit(s.T)
	s.AuditAgenda(s.T)
	var lines []string
	counts := map[string]int{}
	for shard := range ashlar.ShardID(Shards) {
		for _, r := range s.Rows(s.T, shard) {
			if line := s.describe(&r); line != "" {
				lines = append(lines, line)
			} else if isCounted(r.Key) {
				counts[string(r.Key[:1])]++
			}
		}
	}
	return fmt.Sprintf("%s\nrows of other kinds: %v", strings.Join(lines, "\n"), counts)
}

func (s *Scene) describe(r *meta.Row) string {
	key, _, _ := row.UserKey(r.Key)
	switch r.Key[0] {
	case row.KindBucket:
		b, err := catalog.Decode("b", r)
		Want(s.T, err, nil)
		var shards []ashlar.ShardID
		for _, pt := range b.Partitions() {
			shards = append(shards, pt.Shard)
		}
		return fmt.Sprint("bucket on ", shards, b.Row.State, b.Row.Versioning, b.Row.DefaultLock, b.Row.Quota, b.Row.Lifecycle, b.Row.Settings)
	case row.KindObject:
		m, err := rowconv.DecodeObject(r)
		Want(s.T, err, nil)
		return fmt.Sprintf("%q: %d bytes %x, null %t, marker %t, covers null %t, planned %t, %v %v %v %v", key, m.Bytes, m.EtagMd5,
			m.NullVersion, m.DeleteMarker, m.NullAt != nil, m.DueNs != 0, m.Lock.GetMode(), m.Lock.GetHold(), m.Attributes, m.Extents.GetLayouts())
	case row.KindPart:
		p, err := rowconv.DecodePart(r)
		Want(s.T, err, nil)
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

// Call is one use of the metadata or the stripes.
type Call struct {
	Ctx  context.Context
	Verb string
	Key  []byte    // the first that it reads or writes; nil for stripes
	Txn  *meta.Txn // of a commit
	On   ashlar.ShardID
}

func (c Call) String() string { return fmt.Sprintf("%s %q", c.Verb, c.Key) }

// interposed shows a gateway's calls to hooks, which may run concurrently.
type interposed struct {
	meta.Store
	wire.Stripes
	// Before may fail a call, and OnRow may change a row that was read.
	Before func(Call) error
	OnRow  func(*meta.Row)
	// streams counts those that are open.
	streams atomic.Int64
}

func (p *interposed) announce(c Call) error {
	if p.Before == nil {
		return nil
	}
	return p.Before(c)
}

func (p *interposed) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if err := p.announce(Call{Ctx: ctx, Verb: "get", Key: key, On: shard}); err != nil {
		return meta.Row{}, err
	}
	r, err := p.Store.Get(ctx, shard, key)
	if err == nil && p.OnRow != nil {
		p.OnRow(&r)
	}
	return r, err
}

func (p *interposed) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if err := p.announce(Call{Ctx: ctx, Verb: "scan", Key: req.Start, On: shard}); err != nil {
		return meta.ScanPage{}, err
	}
	page, err := p.Store.Scan(ctx, shard, req)
	for i := range page.Rows {
		if !req.KeysOnly && p.OnRow != nil {
			p.OnRow(&page.Rows[i])
		}
	}
	return page, err
}

func (p *interposed) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	c := Call{Ctx: ctx, Verb: "commit", Txn: txn, On: shard}
	if len(txn.Puts) > 0 {
		c.Key = txn.Puts[0].Key
	} else if len(txn.Deletes) > 0 {
		c.Key = txn.Deletes[0]
	}
	if err := p.announce(c); err != nil {
		return err
	}
	return p.Store.Commit(ctx, shard, txn)
}

func (p *interposed) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	if err := p.announce(Call{Ctx: ctx, Verb: "write stripes"}); err != nil {
		return ashlar.Extent{}, err
	}
	return p.Stripes.WriteStripes(ctx, req, body)
}

func (p *interposed) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	if err := p.announce(Call{Ctx: ctx, Verb: "open stripes"}); err != nil {
		return nil, err
	}
	if err := p.announce(Call{Ctx: ctx, Verb: "read stripes"}); err != nil {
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
