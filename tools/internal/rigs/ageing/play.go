package ageing

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// The stripes of a Cluster. A piece of a full one has three cells.
const (
	StripeBytes = 384 * ashlar.KiB
	SmallMax    = 16 * ashlar.KiB
	parity      = 2
)

// ScrubPeriod is that of a Cluster, in the time of Idle.
const ScrubPeriod = 180 * day

// Cluster is what a schedule is played on.
type Cluster interface {
	Bucket
	Servers
	Bays
	Commands
	Alerts
	Clock
	Logf(format string, args ...any)
}

// Bucket is what a client can do. Its methods are called concurrently.
type Bucket interface {
	Put(key string, content []byte) error
	Get(key string) ([]byte, error)
	Delete(key string) error
}

// Servers runs the daemons.
type Servers interface {
	// Install starts a new cluster with a bucket on blank drives, and names them.
	Install(drives []*Drive) error
	// Stop ends a daemon. Start need not wait until it serves.
	Stop(server int, clean bool) error
	Start(server int) error
	// Scrape fetches the metrics of a daemon.
	Scrape(server int) error
}

// Bays connects drives to their servers.
type Bays interface {
	// Plug makes a drive appear, under a new path each time.
	Plug(*Drive) error
	Unplug(*Drive) error
	SetReadOnly(d *Drive, on bool) error
}

// Commands are those of the operator.
type Commands interface {
	Status() (health.Status, error)
	// Replace is `ashlar disk replace`, with a blank drive that has the name of the old one.
	Replace(*Drive) error
	// Clear is `ashlar disk clear`.
	Clear(disk string) error
	// Spread is `ashlar plan` and `ashlar apply`.
	Spread() error
}

// Clock passes time.
type Clock interface {
	// Pause waits between two looks at the cluster. Unless the caller is urgent, the cluster may poll less often.
	Pause(urgent bool)
	// Idle stands for a long time without requests.
	Idle(time.Duration)
	// Compress returns what a delay of a drive takes on this clock.
	Compress(time.Duration) time.Duration
}

// run is the state of Play.
type run struct {
	Cluster
	schedule Schedule
	rand     *rand.Rand
	paths    pathCounts
	failure  error // the first one

	drives     []*Drive // those in the servers
	drivesMade int
	recovering []*Drive // their fault ends with the step
	returned   []*Drive // those that returned last, at returnedAt
	returnedAt time.Time
	started    time.Time // when a server last restarted, or got the drives that it needs to start
	openedBy   time.Time // when slow and damaged drives must be open after a restart
	later      func()    // more damage, for when the status has named the step's fault
	// uncompared: the only server has started without more than m of its drives. See the package comment.
	uncompared bool

	objects  []*object
	keysMade int
	unwanted []string // keys that are yet to be deleted
	summary  string   // of the last status

	visits  int // of the operator
	inbox   Inbox
	alerted map[string]bool // the disks that a message has named, until another says that they are resolved
}

// Play installs the cluster and takes it through the schedule. It returns how often each hard path
// was reached, and the first violation.
func Play(s Schedule, c Cluster) (paths map[string]int, err error) {
	r := newRun(s, c)
	if err := c.Install(r.drives); err != nil {
		return nil, err
	}
	defer r.endFaults() // a process cannot end while its drive hangs
	r.must(c.Subscribe(&r.inbox))
	r.populate()
	for _, step := range s.Steps {
		if step.After > 0 {
			r.attend()
			r.acquit()
		}
		if r.failure == nil {
			r.play(step)
		}
	}
	r.finish()
	return r.paths.all(), r.failure
}

func newRun(s Schedule, c Cluster) *run {
	r := &run{Cluster: c, schedule: s, rand: rand.New(rand.NewPCG(s.Seed, 1)), paths: pathCounts{counts: map[string]int{}}, alerted: map[string]bool{}}
	for i := range s.Servers * s.Drives {
		r.addDrive(i / s.Drives)
	}
	return r
}

func (r *run) must(err error) {
	if r.failure == nil && err != nil {
		r.failure = err
	}
}

func (r *run) addDrive(server int) *Drive {
	size := smallDrive
	if r.schedule.Large {
		size = largeDrive
	}
	d := newDrive(r.drivesMade, server, size, &r.paths)
	d.retryTime = r.Compress(oneOf[time.Duration](r.rand, 1, 2, 7, 7, 15, 30) * time.Second)
	if r.schedule.Trial != "" {
		d.serial, d.retryTime = true, trialRetry
	}
	r.drivesMade++
	r.drives = append(r.drives, d)
	return d
}

// inUse returns the drives that hold data and have no fault as a whole.
func (r *run) inUse() []*Drive {
	stripes := r.stripes()
	return slices.DeleteFunc(slices.Clone(r.drives), func(d *Drive) bool {
		return d.impaired() || d.replaced || len(piecesOn(d, stripes, 1)) == 0
	})
}

func (r *run) play(step Step) {
	r.rand = rand.New(rand.NewPCG(step.Pick, 0))
	if step.After > 0 && !step.Latent {
		r.Idle(step.After)
	}
	r.Logf("%v", step)
	if step.Fault == noFault {
		r.plannedRestarts()
		return
	}
	d := oneOf(r.rand, r.inUse()...)
	f := faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == step.Fault })]
	if step.WhileOff {
		r.restart(d.Server, func() { f.apply(r, d) })
	} else {
		f.apply(r, d)
	}
	if step.Latent {
		before := r.paths.all()[pathBadData]
		r.Idle(step.After)
		if r.paths.all()[pathBadData] > before {
			r.paths.reach(pathScrubbed)
		}
	}
	r.check()
	if r.later != nil {
		r.later()
		r.later = nil
		r.check()
	}
	if step.Pick%growEvery == 0 {
		r.grow(d.Server)
	}
	r.cutPath(step, d.Server)
	if step.Restart && d.mode != hanging {
		remembered := d.fault() != ""
		r.restart(d.Server, func() {})
		r.check()
		if remembered {
			r.paths.reach(pathRemembered)
		}
	}
	if len(r.recovering) > 0 {
		r.linger(r.Compress(oneOf(r.rand, 0, 0, 90*time.Second))) // the latter outlasts the grace period of a disk
		r.endFaults()
		r.check()
	}
}

// restart stops a server cleanly or cuts its power, and starts it again.
func (r *run) restart(server int, meanwhile func()) {
	r.checkStatus() // a server cannot remember what it met in its last moment
	if r.failure != nil {
		return
	}
	drives := slices.DeleteFunc(slices.Clone(r.drives), func(d *Drive) bool { return d.Server != server })
	unnamed := slices.DeleteFunc(slices.Clone(drives), func(d *Drive) bool { return d.fault() != "" })
	clean := r.rand.IntN(2) == 0
	r.Logf("  server %d stops, cleanly: %t", server+1, clean)
	r.must(r.Stop(server, clean))
	for _, d := range drives {
		d.cutPower()
	}
	for _, d := range unnamed {
		d.forgetMet()
	}
	meanwhile()
	r.must(r.Start(server))
	r.started = time.Now()
	if slices.ContainsFunc(drives, func(d *Drive) bool { return d.mode == slow || len(d.bursts) > 0 }) {
		r.openedBy = r.started.Add(openLag)
	}
	absent := slices.DeleteFunc(slices.Clone(drives), func(d *Drive) bool { return !d.impaired() || d.mode == slow || d.mode == readOnly })
	r.uncompared = r.schedule.Servers == 1 && len(absent) > parity
	r.noteSharedSerial(drives)
	r.checkMetrics() // the daemon itself must not wait for them
	if slices.ContainsFunc(drives, (*Drive).impaired) {
		r.paths.reach(pathWhileOff)
	}
}

func (r *run) linger(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		r.Pause(false)
	}
}

// endFaults ends those that last for one step.
func (r *run) endFaults() {
	if len(r.recovering) > parity {
		r.paths.reach(pathReturned)
	}
	for _, d := range r.recovering {
		r.setMode(d, working)
	}
	if r.uncompared {
		r.started = time.Now()
	}
	r.returned, r.returnedAt = r.recovering, time.Now()
	r.recovering, r.uncompared = nil, false
}

const finalScrubsMax = 3

// finish requires that the scrub, the repairs and the operator leave no damage. A repaired piece may
// land on a bad sector that nobody knows yet, which takes another scrub.
func (r *run) finish() {
	r.attend()
	for n := 0; n < finalScrubsMax && r.failure == nil; n++ {
		r.Logf("a final scrub")
		inVain := r.paths.all()[pathWriteInVain]
		r.Idle(ScrubPeriod + day)
		r.attend()
		if r.redundant() == nil || r.paths.all()[pathWriteInVain] == inVain {
			break
		}
	}
	r.eventually(statusLag, r.redundant)
	r.check()
}

func (r *run) redundant() error {
	s := takeSurvey(r.drives)
	for _, o := range r.objects {
		if !s.holds(o, parity, anywhere) {
			return fmt.Errorf("the cluster is HEALTHY, but %s lacks redundancy:%s", o.key, s.describe(o))
		}
	}
	return nil
}
