package dircache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
)

const (
	modelKind = 'b'
	modelLag  = time.Second
	modelRows = 5
)

// revision is a row from one write until the next.
type revision struct {
	ended   time.Time // zero while the row has it
	endedBy *Cache[*revision]
	expires time.Time // zero if it does not
}

// flakyRows fails some reads of the counters.
type flakyRows struct {
	meta.Store
	rnd *rand.Rand
}

var errNoLeader = ashlar.E("test", "", ashlar.Unavailable, nil)

func (f flakyRows) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if f.rnd.IntN(10) == 0 {
		return meta.Row{}, errNoLeader
	}
	return f.Store.Get(ctx, shard, key)
}

func (f flakyRows) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if f.rnd.IntN(10) == 0 {
		return meta.ScanPage{}, errNoLeader
	}
	return f.Store.Scan(ctx, shard, req)
}

// gateways share rows, and each has a cache of them.
type gateways struct {
	*testing.T
	rnd     *rand.Rand
	now     time.Time
	rows    meta.Store
	cluster *topology.Map
	caches  []*Cache[*revision]
	current map[string]*revision
	// reading are the reads of rows that have not reached their cache yet.
	reading []func()
	hits    int
}

func newGateways(t *testing.T, seed uint64) *gateways {
	g := &gateways{T: t, rnd: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), rows: metatest.NewModel(), current: map[string]*revision{}}
	g.cluster = &topology.Map{Level: topology.Level6}
	for range 2 {
		c := &Cache[*revision]{Kind: modelKind, Meta: flakyRows{g.rows, g.rnd}, Lag: modelLag, Map: func() *topology.Map { return g.cluster }, Now: func() time.Time { return g.now }}
		// The entries of a small cache expire so soon that a missing announcement would not show.
		for i := range int(time.Minute / expiryInterval) {
			c.Put(fmt.Sprint("other", i), nil, c.Begin())
		}
		g.caches = append(g.caches, c)
	}
	return g
}

func rowName(n int) string { return fmt.Sprintf("%c%d", modelKind, n) }

// write creates, replaces or deletes one or two rows in a transaction.
func (g *gateways) write(c *Cache[*revision]) {
	txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID())}
	for _, n := range g.rnd.Perm(modelRows)[:1+g.rnd.IntN(2)] {
		name := rowName(n)
		old := g.current[name]
		if old != nil {
			old.ended, old.endedBy = g.now, c
		} else if g.rnd.IntN(2) == 0 {
			txn.Conds = append(txn.Conds, meta.Cond{Key: []byte(name), Kind: meta.CondAbsent})
		}
		if old != nil && g.rnd.IntN(2) == 0 {
			txn.Deletes = append(txn.Deletes, []byte(name))
			delete(g.current, name)
		} else {
			txn.Puts = append(txn.Puts, meta.Put{Key: []byte(name), Value: []byte("value")})
			g.current[name] = &revision{}
			if g.rnd.IntN(5) == 0 {
				g.current[name].expires = g.now.Add(2 * modelLag)
			}
		}
	}
	changed := c.Announce(txn)
	if err := g.rows.Commit(g.Context(), 0, txn); err != nil {
		g.Fatal(err)
	}
	c.Invalidate(changed)
}

// nextMap publishes a changed cluster map.
func (g *gateways) nextMap(change func(*topology.Map)) {
	g.cluster = &topology.Map{Epoch: g.cluster.Epoch + 1, Level: g.cluster.Level, Generation: g.cluster.Generation, Restore: g.cluster.Restore}
	change(g.cluster)
}

// changeUncounted replaces all rows in one of the ways that the counters miss, and that only the map shows.
func (g *gateways) changeUncounted() {
	if g.rnd.IntN(2) == 0 {
		g.nextMap(func(m *topology.Map) { m.Generation++ })
	} else {
		g.nextMap(func(m *topology.Map) { m.Restore.Run = ashlar.NewID() })
	}
	for name, old := range g.current {
		old.ended, g.current[name] = g.now, &revision{}
	}
	g.now = g.now.Add(modelLag)
	g.read(g.caches[0], rowName(0))
}

// read checks what the cache has, or reads the row.
func (g *gateways) read(c *Cache[*revision], name string) {
	got, ok := c.Get(g.Context(), name)
	if !ok {
		from, r := c.Begin(), g.current[name]
		if r != nil {
			from.Add([]byte(name), 1)
			if !r.expires.IsZero() {
				from.Expire(r.expires)
			}
			put := func() { c.Put(name, r, from) }
			if g.rnd.IntN(3) == 0 {
				g.reading = append(g.reading, put)
			} else {
				put()
			}
		}
		return
	}
	g.hits++
	if !got.expires.IsZero() && !g.now.Before(got.expires) {
		g.Fatalf("%s is served %v after it has expired", name, g.now.Sub(got.expires))
	}
	if age := g.now.Sub(got.ended); !got.ended.IsZero() && (age >= modelLag || got.endedBy == c) {
		g.Fatalf("%s is served %v after a change; by this gateway: %v, deleted: %v", name, age, got.endedBy == c, g.current[name] == nil)
	}
}

// A change of any kind takes effect at once in its own gateway, and within Lag in the others.
// That holds also if the counters cannot be read, or miss the change.
func TestCachesFollowTheRows(t *testing.T) {
	for seed := range uint64(5) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			g := newGateways(t, seed)
			const steps = 2000
			for range steps {
				switch c, n := g.caches[g.rnd.IntN(len(g.caches))], g.rnd.IntN(20); {
				case n == 0 && g.rnd.IntN(8) == 0:
					g.changeUncounted()
				case n == 0:
					g.write(c)
				case n < 3:
					g.now = g.now.Add(modelLag / 4)
				case n < 7 && len(g.reading) > 0:
					g.reading[0]()
					g.reading = g.reading[1:]
				default:
					g.read(c, rowName(g.rnd.IntN(modelRows)))
				}
			}
			if g.hits < steps/10 {
				t.Errorf("only %d hits in %d steps", g.hits, steps)
			}
		})
	}
}
