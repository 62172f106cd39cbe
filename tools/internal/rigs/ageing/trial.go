package ageing

// A trial measures what bad areas cost, on drives that serve one request at a time.

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// Trial is a measurement on one server, whose drives take 7 seconds for a failed read.
type Trial string

// The trials. Each returns the figures that its comment names.
const (
	// Serving has clients before and after two drives get bad areas: GetBefore, PutBefore, GetAfter and PutAfter.
	Serving Trial = "clients use two drives with bad areas"
	// Replacing and Pulling replace a drive with bad areas, which stays in its bay or does not: Healed.
	Replacing Trial = "a drive with bad areas is replaced"
	Pulling   Trial = "a drive with bad areas is pulled and replaced"
)

// Figures are what a trial has measured.
type Figures struct {
	// The median latencies.
	GetBefore, PutBefore, GetAfter, PutAfter time.Duration
	// Healed is the time from `ashlar disk replace` until the store is HEALTHY and nothing moves.
	Healed time.Duration
}

const (
	trialRetry   = 7 * time.Second
	trialObjects = 600
	trialClients = 4
	thinkTime    = 500 * time.Millisecond
	// A request takes accessTime, and byteTime for each byte.
	accessTime = 4 * time.Millisecond
	byteTime   = 5 * time.Nanosecond
)

// Measure installs the cluster and runs the trial of the schedule. Any request that fails is an error.
func Measure(s Schedule, c Cluster) (f Figures, err error) {
	r := newRun(s, c)
	if err := c.Install(r.drives); err != nil {
		return f, err
	}
	for i := range trialObjects {
		size := 20_000
		if i%10 == 0 {
			size = 340 * ashlar.KiB
		}
		r.eventually(serveLag, func() error { return r.put(size) })
	}
	if s.Trial == Serving {
		f.GetBefore, f.PutBefore = r.serve(20 * time.Second)
		r.badArea(r.drives[0], 5, 256*ashlar.KiB)
		r.badArea(r.drives[1], 20, 4*ashlar.MiB)
		f.GetAfter, f.PutAfter = r.serve(100 * time.Second)
		r.wantMet(r.drives[0], r.drives[1])
	} else {
		f.Healed = r.timeReplacement(r.drives[0], s.Trial == Pulling)
	}
	r.eventually(statusLag, r.redundant)
	return f, r.failure
}

// badArea spoils a drive from the piece of an object on.
func (r *run) badArea(d *Drive, object int, bytes int64) {
	from := blockAt(piecesOn(d, takeSurvey(r.drives).objects[r.objects[object].key], 1)[0].head.from).from
	if !r.damage(d, span{from, from + bytes}, worn, pathBadArea) {
		r.must(fmt.Errorf("the objects would not survive a bad area on %s", d.Name))
	}
}

func (r *run) wantMet(drives ...*Drive) {
	for _, d := range drives {
		if d.fault() == "" {
			r.must(fmt.Errorf("nothing has met the bad area of %s", d.Name))
		}
	}
}

// serve has clients read the objects in the order of the drives, and write others. It returns the median latencies.
func (r *run) serve(length time.Duration) (get, put time.Duration) {
	var (
		mu      sync.Mutex
		took    = map[string][]time.Duration{}
		clients sync.WaitGroup
	)
	timed := func(method string, request func() error) {
		began := time.Now()
		err := request()
		mu.Lock()
		defer mu.Unlock()
		took[method] = append(took[method], time.Since(began))
		if err != nil {
			r.must(fmt.Errorf("a %s fails after %v: %w", method, time.Since(began), err))
		}
	}
	end := time.Now().Add(length)
	for client := range trialClients {
		clients.Go(func() {
			for n := client; time.Now().Before(end); n += trialClients {
				o := r.objects[n%len(r.objects)]
				timed("GET", func() error {
					got, err := r.Get(o.key)
					if err == nil && !bytes.Equal(got, o.content) {
						return fmt.Errorf("%s has wrong bytes", o.key)
					}
					return err
				})
				if n%3 == 0 {
					timed("PUT", func() error { return r.Put(fmt.Sprint("w", end.Unix(), "-", n), o.content) })
				}
				time.Sleep(thinkTime)
			}
		})
	}
	clients.Wait()
	median := func(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }
	return median(took["GET"]), median(took["PUT"])
}

// timeReplacement gives a drive a bad area that a client meets, and one that nobody has met.
func (r *run) timeReplacement(d *Drive, pulled bool) time.Duration {
	r.badArea(d, 5, 2*ashlar.MiB)
	r.badArea(d, trialObjects*3/4, 2*ashlar.MiB)
	for i := 5; i < trialObjects/4 && d.fault() == ""; i++ {
		r.must(r.read(r.objects[i : i+1])[0])
	}
	r.wantMet(d)
	r.checkStatus()
	if pulled {
		r.pull(d)
		r.eventually(statusLag, r.statusIs(func(st health.Status) bool { return d.namedIn(st) }))
	}
	began := time.Now()
	successor := r.replace(d)
	r.eventually(statusLag, r.statusIs(func(st health.Status) bool {
		filled := len(piecesOn(successor, r.stripes(), trialObjects)) == trialObjects
		return st.Verdict == health.Healthy && st.Moves == nil && st.RepairPieces == 0 && filled
	}))
	return time.Since(began)
}

func (r *run) statusIs(wanted func(health.Status) bool) func() error {
	return func() error {
		st, err := r.status()
		if err == nil && !wanted(st) {
			return fmt.Errorf("the trial still waits, with %d pieces to repair and the moves %+v", st.RepairPieces, st.Moves)
		}
		return err
	}
}

// occupyLocked waits until a drive of a trial has served the requests before this one, and this one for so long.
func (d *Drive) occupyLocked(length time.Duration) {
	if now := time.Now(); d.freeAt.Before(now) {
		d.freeAt = now
	}
	d.freeAt = d.freeAt.Add(length)
	d.sleepLocked(time.Until(d.freeAt))
}
