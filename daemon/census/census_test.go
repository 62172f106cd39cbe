package census

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const hostsOfRig, disksOfHost = 6, 2

// layout is the map of a rig, the pieces on its disks, and what responds for each host.
type layout struct {
	m     *topology.Map
	disks map[ashlar.DiskID][]wire.ListedPiece
	hosts map[ashlar.HostID]wire.Pieces
}

// rig is a few hosts with two disks each, whose indexes are lists, and one census each.
type rig struct {
	layout                        // only for the test, which changes it while the hosts run
	seen   atomic.Pointer[layout] // for the hosts: the copy that publish made

	leader atomic.Uint32 // the host that leads shard 0

	mu      sync.Mutex
	missing map[wire.PieceID]bool
	row     meta.Row
}

// member responds as a host does.
type member struct {
	wire.Pieces
	*Census
	r  *rig
	id ashlar.HostID
}

func (h member) ListPieces(_ context.Context, req wire.ListRequest) (all []wire.DiskList, _ error) {
	seen := h.r.seen.Load()
	for _, d := range seen.m.Disks {
		if d.Host != h.id {
			continue
		}
		l := wire.DiskList{Disk: d.ID}
		for _, p := range seen.disks[d.ID] {
			if bytes.Compare(p.Stripe[:], req.From[:]) < 0 || req.To != (ashlar.StripeID{}) && bytes.Compare(p.Stripe[:], req.To[:]) >= 0 {
				continue
			}
			if l.More = len(l.Pieces) == int(req.Max); l.More {
				break
			}
			l.Pieces = append(l.Pieces, p)
		}
		all = append(all, l)
	}
	return all, nil
}

// gone is a host that the map has up, and that does not respond.
type gone struct {
	wire.Pieces
	wire.Counter
	err error
}

func (g gone) ListPieces(context.Context, wire.ListRequest) ([]wire.DiskList, error) {
	return nil, g.err
}

// store holds the one row.
type store struct {
	meta.Store
	r *rig
}

func (s store) Commit(_ context.Context, _ ashlar.ShardID, txn *meta.Txn) error {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	s.r.row = meta.Row{Key: txn.Puts[0].Key, Value: txn.Puts[0].Value}
	return nil
}

func (s store) Get(context.Context, ashlar.ShardID, []byte) (meta.Row, error) {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	if s.r.row.Key == nil {
		return meta.Row{}, ashlar.E("test", "", ashlar.NotFound, nil)
	}
	return s.r.row, nil
}

func newRig(t *testing.T) *rig {
	r := &rig{missing: map[wire.PieceID]bool{}}
	r.disks, r.hosts = map[ashlar.DiskID][]wire.ListedPiece{}, map[ashlar.HostID]wire.Pieces{}
	r.m = &topology.Map{Epoch: 1, Shards: []topology.Shard{{}}, Settings: topology.Settings{GroupBits: 2}, Groups: make([]topology.Group, 4)}
	for h := range hostsOfRig {
		r.m.Hosts = append(r.m.Hosts, topology.Host{ID: ashlar.HostID(h + 1), Name: fmt.Sprint("h", h+1)})
		for d := range disksOfHost {
			r.m.Disks = append(r.m.Disks, topology.Disk{ID: ashlar.DiskID{byte(h + 1), byte(d + 1)}, Host: ashlar.HostID(h + 1), Name: fmt.Sprintf("h%d/d%d", h+1, d+1)})
		}
	}
	for g := range r.m.Groups {
		for i := range hostsOfRig {
			r.m.Groups[g].Disks = append(r.m.Groups[g].Disks, topology.DiskNum(i*disksOfHost+g%disksOfHost))
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	for h := range hostsOfRig {
		c := New(Config{
			Maps:  func() *topology.Map { return r.seen.Load().m },
			Dial:  func(id ashlar.HostID) (wire.Pieces, error) { return r.seen.Load().hosts[id], nil },
			Store: store{r: r}, Leads: func() bool { return r.leader.Load() == uint32(h+1) }, Settle: time.Minute, Period: time.Hour, confirm: time.Microsecond,
			Whose: func(_ context.Context, _ topology.Seat, id wire.PieceID) (string, bool, error) {
				return "b/" + id.Stripe.String()[30:], id.Stripe[15] != 0xff, nil
			},
			Missing: func(m stripe.Missed) bool {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.missing[m.PieceID] = true
				return true
			},
		})
		r.hosts[ashlar.HostID(h+1)] = member{Census: c, r: r, id: ashlar.HostID(h + 1)}
	}
	r.publish()
	for _, h := range r.hosts {
		wg.Go(func() { h.(member).Run(ctx) })
	}
	return r
}

// publish shows the hosts what the test has changed in the layout.
func (r *rig) publish() {
	next := layout{m: r.m.Clone(), disks: map[ashlar.DiskID][]wire.ListedPiece{}, hosts: maps.Clone(r.hosts)}
	for id, pieces := range r.disks {
		next.disks[id] = slices.Clone(pieces)
	}
	r.seen.Store(&next)
}

// put stores a piece on a disk.
func (r *rig) put(id ashlar.StripeID, code ashlar.Code, i int, disk topology.DiskNum, written time.Time) {
	d := r.m.Disks[disk].ID
	r.disks[d] = append(r.disks[d], wire.ListedPiece{PieceID: wire.PieceID{Stripe: id, Index: uint8(i)}, Code: code, Written: written})
}

func (r *rig) sort() {
	for _, l := range r.disks {
		slices.SortFunc(l, func(a, b wire.ListedPiece) int { return bytes.Compare(a.Stripe[:], b.Stripe[:]) })
	}
}

// count publishes the layout, and lets a host count everything.
func (r *rig) count(t *testing.T, by ashlar.HostID) wire.Count {
	t.Helper()
	r.publish()
	req := wire.CountRequest{ID: ashlar.NewID()}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		c, err := r.hosts[by].(member).CountStripes(t.Context(), req)
		if err != nil && !ashlar.Is(err, ashlar.Unavailable) { // it has just begun to run
			t.Fatal(err)
		}
		if !c.Ended.IsZero() {
			return c
		}
	}
	t.Fatal("the count does not end")
	return wire.Count{}
}

// TestEveryStripeIsCountedOnce lays stripes with random holes on random disks and compares
// the count with what was laid.
func TestEveryStripeIsCountedOnce(t *testing.T) {
	r := newRig(t)
	rng := rand.New(rand.NewPCG(5, 5))
	codes := []ashlar.Code{{K: 4, M: 2}, {K: 1, M: 2}}
	want := map[string][]uint64{"4+2": make([]uint64, 7), "1+2": make([]uint64, 4)}
	var displaced, leftover, young, lost, atRisk uint64
	missing := map[wire.PieceID]bool{}
	for n := range 5 * listMax {
		code := codes[n%2]
		id := ashlar.StripeID{byte(rng.Uint32()), byte(rng.Uint32()), byte(rng.Uint32()), 14: byte(n >> 8), 15: byte(n)}
		written := time.Now().Add(-time.Hour)
		left := code.Pieces()
		if rng.IntN(10) == 0 {
			left = 1 + rng.IntN(code.Pieces())
		}
		if rng.IntN(50) == 0 {
			written = time.Now()
		}
		_, g := r.m.Group(id)
		stray := rng.IntN(20) == 0
		for i := range left {
			on := g.Disks[i]
			if stray && i == 0 {
				on ^= 1 // the other disk of the host
			}
			r.put(id, code, i, on, written)
		}
		switch {
		case left < code.Pieces() && written.After(time.Now().Add(-time.Minute)):
			young++
			continue
		case left < code.Pieces() && left <= int(code.K) && id[15] == 0xff:
			leftover++
		default:
			want[code.String()][left]++
			for i := left; i < code.Pieces(); i++ {
				missing[wire.PieceID{Stripe: id, Index: uint8(i)}] = true
			}
			if left < int(code.K) {
				lost++
			} else if left == int(code.K) {
				atRisk++
			}
		}
		if stray {
			displaced++
		}
	}
	r.sort()
	check := func(c wire.Count) {
		t.Helper()
		for _, code := range c.Codes {
			if !slices.Equal(code.Have, want[code.Code]) {
				t.Errorf("%s: %v, laid were %v", code.Code, code.Have, want[code.Code])
			}
		}
		if len(c.Codes) != 2 || c.Displaced != displaced || c.Leftover != leftover || c.Young != young || c.Lost != lost || c.AtRisk != atRisk ||
			c.Done != c.Ranges || c.Ranges != 4 || len(c.Objects) != objectsMax || c.Objects[0].Pieces != 1 {
			t.Errorf("%+v; laid were %d displaced, %d leftover, %d young, %d lost, %d at risk", c, displaced, leftover, young, lost, atRisk)
		}
		for i, o := range c.Objects { // stripes that are only at risk displace no lost one
			if code, _ := ashlar.ParseCode(o.Code); (o.Pieces < int(code.K)) != (uint64(i) < lost) {
				t.Fatalf("%d stripes are lost, and number %d of the list is %+v", lost, i, o)
			}
		}
	}
	check(r.count(t, 1))
	check(r.count(t, 4))
	if !maps.Equal(r.missing, missing) {
		t.Errorf("repair was told of %d pieces, %d are missing", len(r.missing), len(missing))
	}
	last, err := Last(t.Context(), store{r: r})
	if err != nil || last == nil {
		t.Fatal(last, err)
	}
	check(*last)
}

// TestHostsThatDoNotCount names them, and counts their shares elsewhere.
func TestHostsThatDoNotCount(t *testing.T) { synctest.Test(t, hostsThatDoNotCount) }

func hostsThatDoNotCount(t *testing.T) {
	r := newRig(t)
	code := ashlar.Code{K: 4, M: 2}
	for n := range 100 {
		id := ashlar.StripeID{byte(n * 7), 15: byte(n)}
		_, g := r.m.Group(id)
		for i := range code.Pieces() {
			r.put(id, code, i, g.Disks[i], time.Time{})
		}
	}
	r.sort()
	r.hosts[5] = gone{err: ashlar.E("test", "", ashlar.Unavailable, errors.New("no response"))}
	r.m.Hosts[4].State, r.m.Hosts[2].State = topology.HostUp, topology.HostDown
	for range runsMax { // counts that have ended are forgotten
		r.count(t, 1)
	}
	c := r.count(t, 1)
	if c.Codes[0].Have[4] != 100 || c.AtRisk != 100 || len(r.missing) != 0 || !slices.Equal(c.Silent, []string{"h5"}) {
		t.Errorf("%+v", c)
	}
	if offline := c.Objects[0].Away; len(offline) != 1 || offline[0][:2] != "h3" {
		t.Errorf("of a stripe whose third host is down, more may be on %v", offline)
	}
}

// TestCountsOnceInAPeriod lets hours go by, in no time, and gives shard 0 another leader: it
// knows when the last count was.
func TestCountsOnceInAPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var ended []time.Time
		for n := range 6 * 6 {
			r.leader.Store(uint32(1 + n/12))
			time.Sleep(10 * time.Minute)
			last, err := Last(t.Context(), store{r: r})
			if err != nil {
				t.Fatal(err)
			}
			if last != nil && (len(ended) == 0 || last.Ended.After(ended[len(ended)-1])) {
				ended = append(ended, last.Ended)
			}
		}
		for i, at := range ended {
			if i > 0 && at.Sub(ended[i-1]) < time.Hour {
				t.Errorf("counted at %v", ended)
			}
		}
		if len(ended) != 6 {
			t.Errorf("counted %d times in 6 hours: %v", len(ended), ended)
		}
	})
}
