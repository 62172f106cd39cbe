package rebuildtest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/mover"
	"ashlar/daemon/piece"
	"ashlar/daemon/repair"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
	"ashlar/segment/simdev"
)

var copies, coded = ashlar.Code{K: 1, M: 2}, ashlar.Code{K: 4, M: 2}

type log interface {
	piece.Log
	rollcall.Log
}

// rig is a cluster with placement groups of six disks. Disk 0 is the one that is lost or drained.
type rig struct {
	*memdisks.Cluster
	t       *testing.T
	random  *rand.Rand
	logs    []log
	drives  []*drive // nil without real logs
	stripes []stored
	trash   map[ashlar.WriteID]time.Time

	memoryBytes int64 // of each host
	tempSpace   func() error
	stop        func()
	listed      func() health.Listed // of the host that started last

	mu       sync.Mutex
	arrivals []arrival
}

type stored struct {
	memdisks.Stripe
	pieces [][]byte
}

type arrival struct {
	wire.PieceID
	at    time.Time
	bytes int
}

// newRig places the groups on the first used disks.
func newRig(t *testing.T, seed uint64, disks, used, perHost, groups int) *rig {
	r := &rig{t: t, random: rand.New(rand.NewPCG(seed, 0)), memoryBytes: 384 * ashlar.MiB, stop: func() {}}
	table := make([][]topology.DiskNum, groups)
	for g := range table {
		for _, n := range r.random.Perm(used)[:6] {
			table[g] = append(table[g], topology.DiskNum(n))
		}
	}
	r.Cluster = memdisks.New(disks, table...)
	r.Edit(func(m *topology.Map) {
		m.Hosts = m.Hosts[:disks/perHost]
		for n := range m.Disks {
			m.Disks[n].Host = ashlar.HostID(1 + n/perHost)
			r.logs = append(r.logs, r.Disks[n])
		}
	})
	t.Cleanup(r.close)
	return r
}

// close may be called twice.
func (r *rig) close() {
	r.stop()
	for _, d := range r.drives {
		d.log.Close()
	}
	*r = rig{stop: func() {}} // frees the memory
	time.Sleep(time.Minute)   // abandoned reads end
}

// drive is a device with the timing of a hard disk.
type drive struct {
	*simdev.Device
	model blockdev.HardDisk
	index *vfs.MemFS
	log   *segment.Log
}

func (d *drive) ReadAt(p []byte, off int64) (int, error) {
	d.model.Read(off, int64(len(p)))()
	return d.Device.ReadAt(p, off)
}

func (d *drive) WriteAt(p []byte, off int64) (int, error) {
	d.model.Write(off, int64(len(p)))()
	return d.Device.WriteAt(p, off)
}

func (d *drive) Flush() error {
	d.model.Flush()()
	return d.Device.Flush()
}

// newServer returns one host with six hard disks in use, and a blank one with the number 6.
func newServer(t *testing.T, seed uint64, segmentBytes int64) *rig {
	r := newRig(t, seed, 7, 6, 7, 256)
	r.drives = make([]*drive, 7)
	for n := range r.drives {
		r.open(n, simdev.New(16*segmentBytes, 4096, seed), nil)
	}
	return r
}

// open takes a nil index for a blank device, which is then not searched for records.
func (r *rig) open(n int, dev *simdev.Device, index *vfs.MemFS) {
	blank := index == nil
	if blank {
		index = vfs.NewCrashableMem()
	}
	d := &drive{Device: dev, index: index}
	d.model.SetUntimed(true)
	var err error
	d.log, err = segment.Open(r.t.Context(), d, segment.Options{
		Disk: r.Disks[n].ID, IndexDir: "index", IndexFS: index, SegmentBytes: dev.Bytes() / 16, Rotating: true, Unused: blank,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.drives[n], r.logs[n] = d, d.log
}

// fill stores stripes until disk 0 has so many more pieces. With onlyThose, it leaves out the other stripes.
func (r *rig) fill(pieces int, code ashlar.Code, stripeBytes uint32, onlyThose bool) {
	var contents [3][][]byte // few, because making them takes long
	for pieces > 0 {
		write := r.random.Uint64() >> 16
		owner := ashlar.Owner{Bucket: ashlar.BucketID{1}, Key: fmt.Sprint(write)}
		id := ashlar.NewStripeID(owner.Bucket, owner.Key, 0, 0, ashlar.WriteID(write))
		_, g := r.Map().Group(id)
		if slices.Contains(g.Disks[:code.Pieces()], 0) {
			pieces--
		} else if onlyThose {
			continue
		}
		s := memdisks.Stripe{ID: id, Code: code, Bytes: stripeBytes, Owner: owner, Written: time.Now().Add(time.Duration(len(r.stripes)) - time.Hour)}
		content := &contents[len(r.stripes)%len(contents)]
		if *content == nil {
			*content = s.Pieces()
		}
		for i, data := range *content {
			record := &segment.Record{Key: s.Key(i), Code: code, StripeBytes: stripeBytes, Owner: owner, Written: s.Written, Data: data}
			if err := r.logs[g.Disks[i]].Append(r.t.Context(), record); err != nil {
				r.t.Fatal(err)
			}
		}
		r.stripes = append(r.stripes, stored{s, *content})
	}
}

// reassign gives each position of disk 0 to the next disk that is not in its group.
func (r *rig) reassign(state topology.DiskState) {
	r.Edit(func(m *topology.Map) {
		m.Disks[0].State, m.Disks[0].Since = state, time.Now()
		var to topology.DiskNum
		for n := range m.Groups {
			g := &m.Groups[n]
			position := slices.Index(g.Disks, 0)
			if position < 0 {
				continue
			}
			for to++; int(to) == len(m.Disks) || slices.Contains(g.Disks, to); {
				to = (to + 1) % topology.DiskNum(len(m.Disks))
			}
			g.Fills = append(g.Fills, topology.Fill{Position: uint8(position), From: 0, Since: m.Epoch})
			g.Disks[position], g.Moved = to, m.Epoch
		}
	})
}

// start runs the hosts with default settings and no earlier state.
func (r *rig) start() {
	for _, d := range r.drives {
		d.model.SetUntimed(false)
	}
	time.Sleep(5 * time.Second) // the logs forget the clients that filled them
	m, pool := r.Map(), buffer.NewPool()
	stores := map[ashlar.HostID]*piece.Store{}
	for n, d := range m.Disks {
		if stores[d.Host] == nil {
			stores[d.Host] = piece.NewStore(r.Map)
			stores[d.Host].Stored = r.arrived
		}
		stores[d.Host].Add(d.ID, r.logs[n])
	}
	dial := func(id ashlar.HostID) (wire.Pieces, error) { return stores[id], nil }
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for host := range stores {
		memory := pool.Share(r.memoryBytes)
		q, err := repair.Open(repair.Config{Dir: "repair", FS: vfs.NewMem(), Maps: r.Map, Dial: dial, Memory: memory})
		if err != nil {
			r.t.Fatal(err)
		}
		q.SetRate(m.MoveBudget(host))
		q.SetUnlimited(true)
		roll := rollcall.New(rollcall.Config{
			Dir: "rollcall", FS: vfs.NewMem(), Maps: r.Map, Dial: dial, Missing: q.Take, Untried: q.Untried, TempSpace: r.tempSpace,
			SharesRebuilds: true,
			TrashDue:       func(_ context.Context, id ashlar.WriteID) time.Time { return r.trash[id] },
		})
		moves := mover.New(mover.Config{Maps: r.Map, Dial: dial, Memory: memory, Missing: q.Take, Waits: q.Waits, TempSpace: r.tempSpace})
		for n, d := range m.Disks {
			if d.Host == host && d.State == topology.DiskUp {
				roll.Add(d.ID, r.logs[n])
				moves.Add(d.ID, r.logs[n])
			}
		}
		r.listed = func() health.Listed {
			all := moves.Moves().Listed
			all.Add(roll.Listed())
			all.Add(q.Left())
			return all
		}
		running.Go(func() { moves.Run(ctx) })
		running.Go(func() {
			roll.Run(ctx)
			q.Close()
		})
	}
	r.stop = func() {
		cancel()
		running.Wait()
		pool.Close()
	}
}

func (r *rig) arrived(p *wire.Piece) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.arrivals = append(r.arrivals, arrival{p.PieceID, time.Now(), len(p.Data)})
}

// await returns the arrivals once there are so many.
func (r *rig) await(pieces int) []arrival {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		r.mu.Lock()
		all := r.arrivals
		r.mu.Unlock()
		if len(all) >= pieces {
			return all
		}
		if time.Since(began) > 5*time.Minute {
			r.t.Fatalf("%d of %d pieces have arrived", len(all), pieces)
		}
	}
}

// rate returns MB/s from the first arrival to the last.
func rate(all []arrival) float64 {
	sum := 0
	for _, a := range all {
		if a.at.After(all[0].at) {
			sum += a.bytes
		}
	}
	return float64(sum) / 1e6 / all[len(all)-1].at.Sub(all[0].at).Seconds()
}

// verify reads every piece of the positions that are being filled.
func (r *rig) verify() {
	var got []byte
	for _, s := range r.stripes {
		_, g := r.Map().Group(s.ID)
		for i, want := range s.pieces {
			if g.Fill(i) == nil {
				continue
			}
			got = slices.Grow(got[:0], len(want))[:len(want)]
			if err := r.logs[g.Disks[i]].ReadAt(r.t.Context(), s.Key(i), got, 0); err != nil || !bytes.Equal(got, want) {
				r.t.Fatalf("piece %v is missing or wrong: %v", s.Key(i), err)
			}
		}
	}
}
