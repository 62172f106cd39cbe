//go:build integration

package snapshots

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement/health"
	"ashlar/tools/internal/rigs/clustertest"
)

const (
	pollEvery = 300 * time.Millisecond
	// statusLag is how long the status may lag behind the cluster, by docs/reference/health-status.md, and a margin.
	statusLag = 15 * time.Second
)

// run is one case in progress.
type run struct {
	restoreCase
	*cluster
	random  *rand.Rand
	changes changes
	began   time.Time

	chosen                 []*server // those that are restored
	images                 []image
	imageTime, restoreTime time.Time
	model                  model
	readings               int
	damage                 damage

	// newest has the configuration files from before the restore, by path: the operator's own copy.
	newest     map[string]string
	remedies   []string  // what the operator did
	remedyTime time.Time // of the last of those
	namedLost  int
	// lossReport is what the recoveries printed that have said that changes are missing.
	lossReport string
	// report is what the other recoveries printed.
	report string
}

func newRun(t *testing.T, c restoreCase, binary, dir string) *run {
	r := &run{
		restoreCase: c, cluster: &cluster{t: t, binary: binary, dir: dir}, random: rand.New(rand.NewPCG(*seed, uint64(c.number))),
		began: time.Now(), model: model{objects: map[string]object{}}, newest: map[string]string{},
	}
	r.changes = c.drawChanges(*seed, r.random)
	return r
}

func (r *run) play() {
	r.prepare()
	r.writeAcrossImage()
	r.betweenImageAndRestore()
	r.restore()

	r.repair()
	r.must(r.write(r.drawWrites("after", ashlar.MiB/2)))
	r.awaitRedundancy()
	r.failDisk()
	r.checkObjects("after one more disk has failed")
}

// prepare starts the cluster, and chooses what is restored.
func (r *run) prepare() {
	r.create(r.size)
	r.notef("case %d, %s, seed %d, changes %s", r.number, r.restoreCase, *seed, r.changes)
	for _, i := range r.random.Perm(len(r.servers))[:r.restored] {
		s := r.servers[i]
		d := s.disks[r.random.IntN(len(s.disks))]
		r.chosen, r.images = append(r.chosen, s), append(r.images, image{s, d, pathsOf(r.parts, d)})
	}
	r.awaitStatus("the new cluster", isHealthy)
	clustertest.MakeBucket(r.t, r.servers[0].s3)
	r.must(r.write(r.drawWrites("before", ashlar.MiB/2)))
}

// writeAcrossImage takes the images. Those of running servers have writes in flight.
func (r *run) writeAcrossImage() {
	writes, done := r.drawWrites("during", ashlar.MiB/2), make(chan error, 1)
	if !r.running {
		r.must(r.write(writes))
		r.takeImages()
		return
	}
	go func() { done <- r.write(writes) }()
	time.Sleep(time.Duration(r.random.IntN(50)) * time.Millisecond)
	r.takeImages()
	r.must(<-done)
}

// betweenImageAndRestore makes the changes that the image lacks.
func (r *run) betweenImageAndRestore() {
	r.awaitStatus("after the image", isServing)
	bytes := len(r.servers) * ashlar.MiB
	r.must(r.write(r.drawWrites("between", bytes)))
	r.changeCluster()
	r.must(r.write(r.drawWrites("last", ashlar.MiB/2)))
	r.awaitStatus("before the restore", isServing)
}

// restore ends the chosen servers in the way that their image was made, and starts them from it.
func (r *run) restore() {
	r.must(r.place.Refresh(r.t.Context())) // the survey of the devices needs its names key
	if r.restored == 3 && r.running && r.parts.has(metadata) {
		clustertest.AwaitJournaled(r.t, r.place.Status) // only the journal will have the last writes
	}
	if r.running {
		killServices(servicesOf(r.chosen)...)
	} else {
		stopServers(r.chosen)
	}
	r.damage = r.assessDamage()
	for _, s := range r.servers {
		for _, path := range []string{s.config(daemonService), s.keyring()} {
			r.newest[path] = r.readFile(path)
		}
	}
	r.restoreImages()
	r.restoreTime = time.Now()
	startServers(r.chosen)
}

// awaitRedundancy waits for HEALTHY, and checks on the devices that it is true.
func (r *run) awaitRedundancy() {
	var healthy streak
	r.await("full redundancy", time.Second, func() error {
		if st, err := r.status(); err != nil || !isHealthy(st) {
			healthy = streak{}
			return fmt.Errorf("the status is %s, with the error %v", st.Verdict, err)
		}
		healthy.observe(string(health.Healthy))
		err := r.missingPieces()
		if err != nil && healthy.outlastsStatusLag(time.Second) {
			r.failf("the status has been HEALTHY for %v, but %v", healthy.age(), err)
		}
		return err
	})
}

// failDisk fails a disk that has data, and was not restored.
func (r *run) failDisk() {
	var candidates []*disk
	for _, s := range r.servers {
		for _, d := range s.disks {
			if !d.drained && !slices.ContainsFunc(r.images, func(im image) bool { return im.device == d }) {
				candidates = append(candidates, d)
			}
		}
	}
	d := candidates[r.random.IntN(len(candidates))]
	r.notef("%s fails", d.name)
	r.writeFile(daemon.FaultSwitch(r.faultDir(), d.name), "")
	r.awaitStatus("the failure of "+d.name, func(st health.Status) bool { return clustertest.Raised(st, health.DiskFailed, d.name) })
}

// isServing reports whether the status begins with HEALTHY, so that "ashlar status --check" succeeds.
func isServing(st health.Status) bool {
	return st.Verdict == health.Healthy || st.Verdict == health.Repairing
}

func isHealthy(st health.Status) bool { return st.Verdict == health.Healthy }

func (r *run) awaitStatus(what string, want func(health.Status) bool) {
	r.t.Helper()
	r.await(what, pollEvery, func() error {
		st, err := r.status()
		if err == nil && !want(st) {
			err = fmt.Errorf("the status is %s", summary(st))
		}
		return err
	})
	r.notef("%s: done", what)
}

func summary(st health.Status) string {
	words := []string{string(st.Verdict)}
	for _, code := range st.Codes {
		words = append(words, code.Code)
	}
	return strings.Join(slices.Compact(words), " ")
}
