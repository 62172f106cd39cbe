package journaling

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var (
	errFault = errors.New("injected fault")
	errFull  = ashlar.E("write", "", ashlar.Full, errFault)
	// errNoReply fails a write or a commit after it has had its effect.
	errNoReply = errors.New("the response is lost")
)

// cluster is the map and the data disks, in memory. It has six hosts with one disk each, and all stripes
// belong on the first disks. It records each call under a name, by which a test can also inject a fault.
// It must be used in a synctest bubble.
type cluster struct {
	*testing.T

	mu         sync.Mutex
	m          *topology.Map
	mapChanged chan struct{}
	pieces     [6]map[wire.PieceID]wire.Piece // by disk; Data is the entire stripe
	contents   map[ashlar.StripeID][]byte     // of all stripes that were ever written
	listMax    int
	faults     map[string]fault
	watched    time.Time
	calls      []call
	missed     []stripe.Missed
	log        bytes.Buffer
}

type call struct {
	name   string
	at     time.Duration // since watch
	disk   int
	owner  ashlar.Owner
	header journal.Header
}

type fault func(context.Context, call) error

func diskID(n int) ashlar.DiskID { return ashlar.DiskID{0xd1, byte(n + 1)} }

func newCluster(t *testing.T) *cluster {
	m := &topology.Map{
		Cluster: ashlar.ClusterID{7}, Epoch: 1, Level: topology.Level6, Shards: make([]topology.Shard, 2),
		Settings: topology.Settings{Large: ashlar.Code{K: 2, M: 2}, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: 32 * ashlar.KiB, GroupBits: 6},
		Groups:   slices.Repeat([]topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3}}}, 1<<6),
	}
	c := &cluster{
		T: t, m: m, mapChanged: make(chan struct{}), contents: map[ashlar.StripeID][]byte{}, listMax: surveyPage,
		faults: map[string]fault{}, watched: time.Now(),
	}
	for n := range c.pieces {
		c.pieces[n] = map[wire.PieceID]wire.Piece{}
		m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(n + 1), Name: fmt.Sprint("h", n), Level: topology.Level6})
		m.Disks = append(m.Disks, topology.Disk{ID: diskID(n), Host: ashlar.HostID(n + 1), Name: fmt.Sprint("d", n)})
	}
	return c
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) config() Config {
	dial := func(id ashlar.HostID) (wire.Pieces, error) {
		if err := c.enter(c.Context(), call{name: "dial", disk: int(id - 1)}); err != nil {
			return nil, err
		}
		return diskHost{c: c, disk: int(id - 1)}, nil
	}
	return Config{
		Maps: c.current, Dial: dial, Counters: dial, Stripes: c, Pool: buffer.NewPool(), Log: slog.New(slog.NewTextHandler(c, nil)),
		MapChanged: func() (changed <-chan struct{}) {
			c.locked(func() { changed = c.mapChanged })
			return changed
		},
		Changed:  func() { _ = c.enter(c.Context(), call{name: "report"}) },
		HasSpace: func(context.Context) bool { return true },
		Missing:  func(m stripe.Missed) { c.locked(func() { c.missed = append(c.missed, m) }) },
	}
}

func (c *cluster) current() (m *topology.Map) {
	c.locked(func() { m = c.m })
	return m
}

// editMap publishes the next epoch.
func (c *cluster) editMap(edit func(*topology.Map)) {
	m := c.current().Clone()
	m.Epoch++
	edit(m)
	c.locked(func() {
		close(c.mapChanged)
		c.m, c.mapChanged = m, make(chan struct{})
	})
	synctest.Wait()
}

// Write receives the log.
func (c *cluster) Write(line []byte) (int, error) {
	c.locked(func() { c.log.Write(line) })
	return len(line), nil
}

func (c *cluster) logged(text string) (n int) {
	c.locked(func() { n = strings.Count(c.log.String(), text) })
	return n
}

func (c *cluster) enter(ctx context.Context, this call) error {
	var f fault
	c.locked(func() {
		this.at = time.Since(c.watched)
		c.calls, f = append(c.calls, this), c.faults[this.name]
	})
	if f == nil {
		return ctx.Err()
	}
	return f(ctx, this)
}

func (c *cluster) inject(name string, f fault) { c.locked(func() { c.faults[name] = f }) }

func (c *cluster) heal() { c.locked(func() { clear(c.faults) }) }

// fail fails the calls of a name: those to some disks, or all if none is given.
func (c *cluster) fail(name string, err error, disks ...int) {
	c.inject(name, func(_ context.Context, this call) error {
		if len(disks) == 0 || slices.Contains(disks, this.disk) {
			return err
		}
		return nil
	})
}

func (c *cluster) delay(name string, d time.Duration) {
	c.inject(name, func(ctx context.Context, _ call) error { return ashlar.Sleep(ctx, d) })
}

// hold blocks the calls of a name until release is called.
func (c *cluster) hold(name string) (release func()) {
	released := make(chan struct{})
	c.inject(name, func(ctx context.Context, _ call) error {
		select {
		case <-released:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	return func() {
		close(released)
		synctest.Wait()
	}
}

// watch forgets the calls so far, and starts the clock of the next ones.
func (c *cluster) watch() {
	synctest.Wait()
	c.locked(func() { c.watched, c.calls, c.missed = time.Now(), nil, nil })
}

// called returns the calls whose names have one of the prefixes.
func (c *cluster) called(prefixes ...string) (all []call) {
	synctest.Wait()
	c.locked(func() { all = slices.Clone(c.calls) })
	return slices.DeleteFunc(all, func(this call) bool {
		return !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(this.name, p) })
	})
}

// wantAt checks at which times such calls were made.
func (c *cluster) wantAt(prefix string, want ...time.Duration) {
	c.Helper()
	var got []time.Duration
	for _, this := range c.called(prefix) {
		got = append(got, this.at)
	}
	if got = slices.Compact(got); !slices.Equal(got, want) {
		c.Errorf("%s at %v, want %v", prefix, got, want)
	}
}

// wantOrder checks the sequence of the calls that have one of these names.
func (c *cluster) wantOrder(want ...string) {
	c.Helper()
	var got []string
	for _, this := range c.called(want...) {
		got = append(got, this.name)
	}
	if !slices.Equal(got, want) {
		c.Errorf("calls %q, want %q", got, want)
	}
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// kindOf names what a stripe holds. One that shows a successor counts as changes.
func kindOf(key string) string {
	stream, ok := journal.ParseKey(key)
	if !ok {
		return key[strings.LastIndex(key, "/")+1:] // witness or restores
	}
	return [...]string{journal.Changes: "changes", journal.Checkpoint: "checkpoint", journal.Map: "map"}[stream.Kind]
}

// WriteJournal also checks what holds for every stripe.
func (c *cluster) WriteJournal(ctx context.Context, s ashlar.Stripe, owner ashlar.Owner, data []byte, _ *buffer.Share) error {
	header, record, err := journal.Open(owner, data)
	if err != nil || int(s.Bytes) != len(data) || header.Cluster != c.current().Cluster {
		c.Errorf("%s is written with %d of %d bytes and the header %+v: %v", owner.Key, s.Bytes, len(data), header, err)
	}
	kind := kindOf(owner.Key)
	if !header.First && !header.Last && len(record) == 0 {
		kind = "successor"
	}
	if err = c.enter(ctx, call{name: "write " + kind, owner: owner, header: header}); err != nil && err != errNoReply {
		return err
	}
	c.locked(func() {
		if before, ok := c.contents[s.ID]; ok && !bytes.Equal(before, data) {
			c.Errorf("stripe %d of %s is written again with other bytes", owner.Part, owner.Key)
		}
		c.contents[s.ID] = bytes.Clone(data)
	})
	c.place(s, owner, data)
	return err
}

func (c *cluster) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	if err := c.enter(ctx, call{name: "delete " + kindOf(key)}); err != nil {
		return err
	}
	for _, x := range extents {
		for s := range x.Stripes(bucket, key, 0, x.Bytes) {
			c.lose(s.ID)
		}
	}
	return nil
}

// place stores piece i on disks[i], or nowhere for -1. Without disks, it follows the map.
func (c *cluster) place(s ashlar.Stripe, owner ashlar.Owner, data []byte, disks ...int) {
	if len(disks) == 0 {
		_, group := c.current().Group(s.ID)
		for _, n := range group.Disks[:s.Code.Pieces()] {
			disks = append(disks, int(n))
		}
	}
	for i, n := range disks {
		if n >= 0 {
			id := wire.PieceID{Stripe: s.ID, Index: uint8(i)}
			p := wire.Piece{PieceID: id, Code: s.Code, StripeBytes: uint32(len(data)), Owner: owner, Written: time.Now(), Data: bytes.Clone(data)}
			c.locked(func() { c.pieces[n][id] = p })
		}
	}
}

// plant stores a record without rows as copies, as if another leader had written it.
func (c *cluster) plant(key string, part uint32, index uint64, disks ...int) ashlar.Stripe {
	owner, data := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: key, Part: part}, make([]byte, journal.HeaderBytes)
	journal.Header{First: true, Last: true, To: index}.Seal(owner, data)
	s := span{Code: c.current().Settings.JournalCopies()}.extent(part).Stripe(owner.Bucket, key, 0)
	c.place(s, owner, data, disks...)
	return s
}

// lose removes the pieces of a stripe from some disks, or from all if none is given.
func (c *cluster) lose(id ashlar.StripeID, disks ...int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := range c.pieces {
		if len(disks) == 0 || slices.Contains(disks, n) {
			maps.DeleteFunc(c.pieces[n], func(p wire.PieceID, _ wire.Piece) bool { return p.Stripe == id })
		}
	}
}

// stored returns a piece of each stripe that holds this kind, or of all stripes for "".
func (c *cluster) stored(kind string) []wire.Piece {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[ashlar.StripeID]wire.Piece{}
	for _, disk := range c.pieces {
		for _, p := range disk {
			if kind == "" || kindOf(p.Owner.Key) == kind {
				all[p.Stripe] = p
			}
		}
	}
	return slices.Collect(maps.Values(all))
}

// diskHost is one host of a cluster.
type diskHost struct {
	wire.Pieces
	wire.Counter
	c    *cluster
	disk int
}

func (h diskHost) HasPieces(ctx context.Context, _ ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	if err := h.c.enter(ctx, call{name: "has", disk: h.disk}); err != nil {
		return nil, err
	}
	has := make([]bool, len(ids))
	h.c.locked(func() {
		for i, id := range ids {
			_, has[i] = h.c.pieces[h.disk][id]
		}
	})
	return has, nil
}

func (h diskHost) DeletePiece(_ context.Context, _ ashlar.DiskID, _ ashlar.Epoch, id wire.PieceID) error {
	h.c.locked(func() { delete(h.c.pieces[h.disk], id) })
	return nil
}

func (h diskHost) piece(ctx context.Context, name string, id wire.PieceID) (p wire.Piece, err error) {
	if err := h.c.enter(ctx, call{name: name, disk: h.disk}); err != nil {
		return p, err
	}
	h.c.locked(func() { p = h.c.pieces[h.disk][id] })
	if p.Data == nil {
		err = ashlar.E(name, "", ashlar.NotFound, nil)
	}
	return p, err
}

func (h diskHost) DescribePiece(ctx context.Context, at wire.PieceRange) (wire.Piece, error) {
	return h.piece(ctx, "describe", at.PieceID)
}

func (h diskHost) GetPiece(ctx context.Context, at wire.PieceRange, b []byte) error {
	p, err := h.piece(ctx, "read", at.PieceID)
	copy(b, p.Data)
	return err
}

func (h diskHost) ListPieces(ctx context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	if err := h.c.enter(ctx, call{name: "list", disk: h.disk}); err != nil {
		return nil, err
	}
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	var all []wire.ListedPiece
	for id, p := range h.c.pieces[h.disk] {
		if bytes.Compare(id.Stripe[:], req.From[:]) >= 0 {
			all = append(all, wire.ListedPiece{PieceID: id, Code: p.Code})
		}
	}
	slices.SortFunc(all, func(a, b wire.ListedPiece) int { return bytes.Compare(a.Stripe[:], b.Stripe[:]) })
	n := min(len(all), int(req.Max), h.c.listMax)
	return []wire.DiskList{{Disk: diskID(h.disk), Pieces: all[:n], More: n < len(all)}}, nil
}
