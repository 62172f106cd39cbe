package rewrite

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

const (
	objects     = 40
	objectBytes = 1000
	// objectCost is what the disks do to rewrite one to 8+4.
	objectCost = 2*objectBytes + objectBytes*3/2
)

var narrow, wide = ashlar.Code{K: 2, M: 2}, ashlar.Code{K: 8, M: 4}

// rig is a cluster in memory, with objects in the narrow code. It frees nothing by itself.
type rig struct {
	*Cluster
	t *testing.T

	mu       sync.Mutex
	m        *topology.Map
	data     map[ashlar.WriteID][]byte
	usable   uint64
	used     uint64
	gateways int
	lost     string // a key that cannot be read
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, data: map[ashlar.WriteID][]byte{}, usable: 1 << 40, m: &topology.Map{
		Hosts: []topology.Host{{ID: 1}}, Disks: []topology.Disk{{Host: 1}}, Shards: make([]topology.Shard, 3),
		Groups:   []topology.Group{{Disks: make([]topology.DiskNum, wide.Pieces())}},
		Settings: topology.Settings{Large: narrow, Small: narrow, StripeBytes: ashlar.MiB, MoveBytes: objectCost},
	}}
	r.Cluster = &Cluster{Meta: metatest.NewModel(), Maps: r.maps, Status: r.status}
	r.Store = store.New(r.Meta, r, r.maps, store.Options{Day: time.Minute})
	r.must(r.Store.CreateBucket(t.Context(), "me", "b", ""))
	for n := range objects {
		_, err := r.Store.PutObject(t.Context(), &store.PutRequest{Bucket: "b", Key: fmt.Sprint(n)}, body{bytes.NewReader(make([]byte, objectBytes))})
		r.must(err)
	}
	return r
}

type body struct{ *bytes.Reader }

func (b body) Bytes() int64                    { return b.Size() }
func (body) Algorithm() string                 { return "" }
func (body) Sums() ([16]byte, *store.Checksum) { return [16]byte{}, nil }

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) change(edit func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.m = r.m.Clone()
	edit()
}

func (r *rig) maps() *topology.Map {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m
}

func (r *rig) status(context.Context) (health.Status, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	st := health.Status{Gateways: make([]health.Gateway, r.gateways)}
	capacity := &health.Room{ReclaimableBytes: r.usable - r.used, UsedPercent: int(r.used * 100 / r.usable)}
	for _, class := range r.m.Classes() {
		st.Classes = append(st.Classes, health.ClassStatus{Class: class, Room: capacity})
	}
	return st, nil
}

func (r *rig) WriteStripes(_ context.Context, req wire.WriteRequest, from io.Reader) (ashlar.Extent, error) {
	data, err := io.ReadAll(from)
	r.mu.Lock()
	defer r.mu.Unlock()
	c, _ := r.m.Class(req.Class)
	x := ashlar.Extent{Write: ashlar.NewWriteID(), Bytes: uint64(len(data)), StripeBytes: c.StripeBytes, Large: c.Large, Small: c.Small, Table: c.Table}
	r.data[x.Write], r.used = data, r.used+x.Bytes
	return x, err
}

func (r *rig) ReadStripes(_ context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if req.Key == r.lost {
		return nil, ashlar.E("test: read", "", ashlar.Unavailable, nil)
	}
	return io.NopCloser(bytes.NewReader(r.data[req.Extents[0].Write])), nil
}

func (r *rig) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

// gateway runs a worker until the returned function is called.
func (r *rig) gateway() (stop func()) {
	own := *r.Cluster
	own.Store = store.New(r.Meta, r, r.maps, store.Options{Day: time.Minute})
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() { own.Run(ctx, time.Second) })
	r.change(func() { r.gateways++ })
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		r.change(func() { r.gateways-- })
	})
	r.t.Cleanup(stop)
	return stop
}

func (r *rig) setCode(code ashlar.Code) {
	r.change(func() {
		table := r.m.Table(0)
		table.Large, table.Former = code, []topology.Former{{Code: table.Large}}
		r.m.SetTable(0, table)
	})
}

func (r *rig) plan() Plan {
	p, err := r.Plan(r.t.Context())
	r.must(err)
	return p
}

func (r *rig) start(code ashlar.Code) {
	r.setCode(code)
	r.must(r.Apply(r.t.Context(), r.plan().ID))
}

// after lets time pass, and returns the report.
func (r *rig) after(d time.Duration) *Report {
	time.Sleep(d)
	report, err := r.Report(r.t.Context())
	r.must(err)
	return report
}

// count returns the number of objects whose extent passes a test.
func (r *rig) count(ok func(ashlar.Extent) bool) (n int) {
	for key := range objects {
		if o, err := r.Store.HeadObject(r.t.Context(), "b", fmt.Sprint(key), ""); err == nil && ok(o.Extents[0]) {
			n++
		}
	}
	return n
}

func (r *rig) widened() int { return r.count(func(x ashlar.Extent) bool { return x.Large == wide }) }

func TestJobFollowsPlanBudgetAndPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		first, second := r.gateway(), r.gateway()
		if p := r.plan(); p.ID != "" {
			t.Fatalf("a plan without a change: %+v", p)
		}
		r.setCode(wide)
		p := r.plan()
		want := ClassPlan{topology.Standard, wide, narrow, objects, objects * objectBytes, objects * objectBytes * 2, objects * objectBytes * 3 / 2}
		if len(p.Classes) != 1 || p.Classes[0] != want || p.Seconds != objects || p.Estimated {
			t.Fatalf("plan %+v", p)
		}
		if r.after(time.Minute) != nil || r.widened() > 0 {
			t.Fatal("the job began without apply")
		}
		r.must(r.Apply(t.Context(), p.ID))
		if report, n := r.after(12*time.Second), r.widened(); n < 4 || n > 14 || report.Versions == 0 || report.State != Running {
			t.Fatalf("after 12 s at one object a second, %d are rewritten: %+v", n, report)
		}
		r.change(func() { r.m.Settings.MovesPaused = true })
		r.must(r.Apply(t.Context(), p.ID)) // it does not start over
		paused := r.after(5 * time.Second)
		if later := r.after(2 * time.Minute); *later != *paused || paused.State != Paused || int(paused.Versions) != r.widened() {
			t.Fatalf("paused at %+v, later %+v", paused, later)
		}
		if again := r.plan(); again.ID != "" || again.Running == nil {
			t.Errorf("plan during the job: %+v", again)
		}
		r.change(func() { r.m.Settings.MovesPaused = false })
		time.Sleep(5 * time.Second)
		first()
		second()
		if report := r.after(2 * time.Minute); !strings.Contains(report.Waiting, "no gateway") {
			t.Errorf("without gateways: %+v", report)
		}
		r.gateway()
		if report := r.after(time.Minute); report.State != Finished || report.Versions != objects || r.widened() != objects || r.plan().ID != "" {
			t.Errorf("at the end: %+v, %d objects", report, r.widened())
		}
	})
}

func TestJobWaitsForFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		stored := r.used
		r.change(func() { r.usable, r.m.Settings.MoveBytes = stored*5/4, 1<<30 })
		r.gateway()
		r.start(wide)
		waits := 0
		for report := r.after(time.Minute); report.State != Finished; report = r.after(time.Minute) {
			r.change(func() {
				waits++
				if r.used > r.usable*91/100 || waits > objects || !strings.Contains(report.Waiting, "free space") {
					t.Fatalf("%d of %d bytes are used: %+v", r.used, r.usable, report)
				}
				r.used = stored // the trash is emptied
			})
		}
		if waits < 5 || r.widened() != objects {
			t.Errorf("%d waits, %d objects", waits, r.widened())
		}
	})
}

func TestJobReportsWhatFailsAndDoesTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change(func() { r.lost = "17" })
		r.gateway()
		r.start(wide)
		if report := r.after(2 * time.Minute); report.State != Running || report.Failed != 1 || !strings.Contains(report.Error, `"17"`) || r.widened() != objects-1 {
			t.Fatalf("%+v, %d objects", report, r.widened())
		}
		r.change(func() { r.lost = "" })
		if report := r.after(3 * time.Minute); report.State != Finished || report.Failed != 0 || r.widened() != objects {
			t.Errorf("%+v, %d objects", report, r.widened())
		}
	})
}

func TestAnotherCodeNeedsAnotherPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.gateway()
		r.start(wide)
		old, other := r.after(10*time.Second).Plan, ashlar.Code{K: 4, M: 2}
		changed := func() int { return r.count(func(x ashlar.Extent) bool { return x.Large == other }) }
		r.setCode(other)
		if report := r.after(2 * time.Minute); report.State != Superseded || changed() > 0 {
			t.Fatalf("%+v, %d objects", report, changed())
		}
		if err := r.Apply(t.Context(), old); !ashlar.Is(err, ashlar.Stale) {
			t.Errorf("the old plan: %v", err)
		}
		r.must(r.Apply(t.Context(), r.plan().ID))
		if report := r.after(2 * time.Minute); report.State != Finished || changed() != objects {
			t.Errorf("%+v, %d objects", report, changed())
		}
	})
}

func TestTransitionsNeedNoPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.change(func() {
			r.m.SetTable(1, topology.Table{Class: "COLD", Large: wide, Small: wide, StripeBytes: ashlar.MiB})
			r.m.Groups, r.m.Settings.MovesPaused, r.lost = append(r.m.Groups, r.m.Groups[0]), true, "0"
		})
		rule := lifecycle.Rule{Enabled: true, Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "COLD"}}}
		r.must(r.Store.SetLifecycle(t.Context(), "b", &lifecycle.Config{Rules: []lifecycle.Rule{rule}}))
		r.must(r.Store.Expire(t.Context(), time.Minute))
		r.gateway()
		for _, step := range []struct {
			edit     func()
			wait     time.Duration
			from, to int
		}{
			{func() {}, time.Minute, 0, 0},
			{func() { r.m.Settings.MovesPaused = false }, 12 * time.Second, 4, 14},
			{func() {}, time.Minute, objects - 1, objects - 1},
			{func() { r.lost = "" }, 2 * time.Minute, objects, objects},
		} {
			r.change(step.edit)
			time.Sleep(step.wait)
			if n := r.count(func(x ashlar.Extent) bool { return x.Table == 1 }); n < step.from || n > step.to {
				t.Fatalf("%d objects have moved, want %d to %d", n, step.from, step.to)
			}
		}
	})
}

func TestSpaceIsThatOfTheDestination(t *testing.T) {
	cold := topology.Class{Name: "COLD", Large: wide, Small: narrow, Table: 1, SmallTable: 2}
	free, full := &health.Room{WritableBytes: 1 << 30}, &health.Room{WritableBytes: 1 << 30, UsedPercent: 96}
	for _, capacities := range [][2]*health.Room{{free, full}, {full, free}, {nil, free}} {
		st := &health.Status{Room: free, Classes: []health.ClassStatus{{Room: free}, {Class: cold, Room: capacities[0], SmallRoom: capacities[1]}}}
		for i, capacity := range capacities {
			if err := hasSpace(st, cold, i == 1, 1); (err == nil) != (capacity == free) {
				t.Errorf("small %t in %+v: %v", i == 1, capacity, err)
			}
		}
	}
}

func TestJobContinuesAfterItWasSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.start(wide)
		first, err := r.job(t.Context())
		r.must(err)
		stop := r.gateway()
		r.after(5 * time.Minute)
		stop()
		last, err := r.job(t.Context())
		r.must(err)
		if last.Round == first.Round {
			t.Fatalf("the job had one round: %+v", last)
		}
		r.must(r.write(t.Context(), 0, jobKey, last.version, first))
		r.gateway()
		if report := r.after(5 * time.Minute); report.State != Finished {
			t.Errorf("%+v", report)
		}
	})
}
