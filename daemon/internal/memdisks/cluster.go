// Package memdisks is a cluster of disks in memory, for tests of the daemon's background work.
//
// Each disk is on a host of its own, behind the real piece.Store, so that epochs are checked as
// in production. Unlike a real log, a disk costs nothing to open and starts no goroutine. A test
// can therefore afford a new cluster for every case, and run it in virtual time.
//
// The cluster records every call, and a test can fail or delay any of them. To try each failure of
// an operation, run it once, and then again with Fail for each of its Calls.
package memdisks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/piece"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Cluster is safe for concurrent use. Disk n is on host n+1, and is named "dn".
type Cluster struct {
	Disks  []*Disk
	Stores []*piece.Store

	m atomic.Pointer[topology.Map]

	mu        sync.Mutex
	calls     []Call
	contexts  []context.Context // of the calls
	repeats   map[Call]int      // by the first of equal calls
	intercept func(context.Context, Call) error
}

// New returns a cluster at epoch 1. The number of placement groups must be a power of two.
func New(disks int, groups ...[]topology.DiskNum) *Cluster {
	c, m := &Cluster{repeats: map[Call]int{}}, &topology.Map{Epoch: 1, Shards: []topology.Shard{{}}}
	for _, g := range groups {
		m.Groups = append(m.Groups, topology.Group{Moved: 1, Disks: slices.Clone(g)})
	}
	for 1<<m.Settings.GroupBits < len(groups) {
		m.Settings.GroupBits++
	}
	for n := range disks {
		d := &Disk{ID: ashlar.DiskID{byte(n + 1)}, cluster: c, number: n, pieces: map[segment.Key]*stored{}}
		store, host := piece.NewStore(c.Map), ashlar.HostID(n+1)
		store.Add(d.ID, d)
		c.Disks, c.Stores = append(c.Disks, d), append(c.Stores, store)
		m.Hosts = append(m.Hosts, topology.Host{ID: host})
		m.Disks = append(m.Disks, topology.Disk{ID: d.ID, Host: host, Name: fmt.Sprint("d", n)})
	}
	c.m.Store(m)
	return c
}

// Map returns the newest map.
func (c *Cluster) Map() *topology.Map { return c.m.Load() }

// Edit publishes a changed map with the next epoch.
func (c *Cluster) Edit(change func(*topology.Map)) {
	m := c.Map().Clone()
	m.Epoch++
	change(m)
	c.m.Store(m)
}

// Move assigns a position to another disk, which is then being filled.
func (c *Cluster) Move(group int, position uint8, to topology.DiskNum) {
	c.Edit(func(m *topology.Map) {
		g := &m.Groups[group]
		g.Fills = append(g.Fills, topology.Fill{Position: position, From: g.Disks[position], Since: m.Epoch})
		g.Disks[position], g.Moved = to, m.Epoch
	})
}

// SetState changes the state of some disks in the map.
func (c *Cluster) SetState(state topology.DiskState, disks ...int) {
	c.Edit(func(m *topology.Map) {
		for _, n := range disks {
			m.Disks[n].State, m.Disks[n].Since = state, time.Now()
		}
	})
}

// SetLastResort is SetState for disks that still serve reads, and are to be asked last.
func (c *Cluster) SetLastResort(state topology.DiskState, disks ...int) {
	c.Edit(func(m *topology.Map) {
		for _, n := range disks {
			m.Disks[n].State, m.Disks[n].Since, m.Disks[n].LastResort = state, time.Now(), true
		}
	})
}

// Readable returns the pieces of a stripe whose byte at off is intact on a disk that serves reads.
func (c *Cluster) Readable(s Stripe, off int) (pieces []int) {
	for i := range s.Code.Pieces() {
		has := func(d *Disk) bool { return c.Map().Readable(topology.DiskNum(d.number)) && d.Intact(s.Key(i), off, 1) }
		if slices.ContainsFunc(c.Disks, has) {
			pieces = append(pieces, i)
		}
	}
	return pieces
}

// Stripe describes what Store stores.
type Stripe struct {
	ID      ashlar.StripeID
	Code    ashlar.Code
	Bytes   uint32
	Owner   ashlar.Owner
	Written time.Time
}

// Key returns the key of piece i.
func (s Stripe) Key(i int) segment.Key { return segment.Key{Stripe: s.ID, Piece: uint8(i)} }

// Pieces returns the data and parity of the stripe, which depend only on its id, code and length.
func (s Stripe) Pieces() [][]byte {
	var seed [32]byte
	copy(seed[:], s.ID[:])
	random, pieces := rand.NewChaCha8(seed), make([][]byte, s.Code.Pieces())
	layout := ec.NewLayout(s.Code, int(s.Bytes))
	for i := range pieces {
		pieces[i] = make([]byte, layout.PieceBytes())
		random.Read(pieces[i])
	}
	for padding := range layout.Spans(layout.Bytes(), layout.Capacity()-layout.Bytes()) {
		clear(pieces[padding.Piece][padding.Off:][:padding.Bytes])
	}
	coder, err := ec.For(s.Code)
	if err == nil {
		err = coder.Encode(pieces, 0, len(pieces[0]))
	}
	if err != nil {
		panic(err) // the test has an impossible code
	}
	return pieces
}

// Store puts piece i on disks[i], or nowhere for -1. That is no call, and no host is told.
func (c *Cluster) Store(s Stripe, disks ...int) {
	pieces := s.Pieces()
	for i, n := range disks {
		if n >= 0 {
			c.Disks[n].Put(segment.Record{Key: s.Key(i), Code: s.Code, StripeBytes: s.Bytes, Owner: s.Owner, Written: s.Written, Data: pieces[i]})
		}
	}
}

// Holders returns the disks that have a piece.
func (c *Cluster) Holders(key segment.Key) (disks []int) {
	for n, d := range c.Disks {
		if d.Has(key) {
			disks = append(disks, n)
		}
	}
	return disks
}

// Dial returns the disk of a host.
func (c *Cluster) Dial(id ashlar.HostID) (wire.Pieces, error) {
	n := int(id) - 1
	if err := c.enter(context.Background(), Call{Op: Dial, Disk: n}); err != nil {
		return nil, err
	}
	return host{c.Stores[n], c, n}, nil
}

// host makes HasPieces a call that can fail, which Disk.Has cannot.
type host struct {
	wire.Pieces
	cluster *Cluster
	number  int
}

func (h host) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	if err := h.cluster.enter(ctx, Call{Op: Has, Disk: h.number}); err != nil {
		return nil, err
	}
	return h.Pieces.HasPieces(ctx, disk, ids)
}
