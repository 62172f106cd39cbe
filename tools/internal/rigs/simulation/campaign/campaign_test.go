package campaign

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/tools/internal/rigs/seeded"
	"ashlar/tools/internal/rigs/simulation"
)

var (
	seeds    = flag.String("seeds", "", "run a campaign over these seeds: N or FIRST-LAST")
	long     = flag.Bool("long-seeds", false, "add to -seeds the fixed seeds that are too long for the sample")
	workers  = flag.Int("workers", runtime.NumCPU(), "processes of a campaign; 0 runs it in this one")
	shrink   = flag.Int("shrink", 3, "shrink the schedules of so many failures")
	failures = flag.Int("failures", 10, "end a campaign after so many failures")
	twice    = flag.Bool("twice", false, "run each seed again in a new worker, and require the same result")
	only     = flag.String("only", "", "skip the seeds whose schedule does not contain this text, such as snapshot")
	restores = flag.Bool("undelete", false, "add versioning, and a restore to a time during each event")
	sites    = flag.Bool("sites", false, "pair the cluster with a site in memory")
	aged     = flag.Bool("aged", false, "add read-only disks and partly damaged pieces")
	allPaths = flag.Bool("hard-paths", true, "require that the sample reaches each hard path")
	verbose  = flag.Bool("log", false, "print the log of all simulated processes (with -workers 0)")
)

const (
	// workerEnv makes the test binary run the seeds that it reads, and print their results.
	workerEnv = "ASHLAR_SIMULATION_WORKER"
	// heapMax is far above the needs of a run. Garbage is collected only while virtual time passes.
	heapMax = 4 << 30
	// workerRuns is how many scenarios one process plays. It gets slower with each one.
	workerRuns = 100
)

// spinningAfter is the CPU time after which a run counts as endless.
var spinningAfter = racetest.Scaled(2*time.Minute, 20*time.Minute)

func TestMain(m *testing.M) {
	if os.Getenv(workerEnv) != "" { // its standard output has only results
		m.Run()
		return
	}
	simulation.Main(m)
}

// besideOthers makes a test parallel if its runs are in other processes: those of one process must not overlap.
func besideOthers(t *testing.T) {
	if *workers > 0 {
		t.Parallel()
	}
}

// longTest marks a slow test, and returns its worker.
func longTest(t *testing.T) *worker {
	integrationtest.Slow(t, "takes over a second")
	besideOthers(t)
	w := &worker{t: t}
	t.Cleanup(w.stop)
	return w
}

// TestCampaign runs the sample, or the seeds of -seeds.
func TestCampaign(t *testing.T) {
	if os.Getenv(workerEnv) != "" {
		work(t)
		return
	}
	if *seeds == "" {
		besideOthers(t)
		playSample(t)
		return
	}
	first, last := seedRange(t)
	var others []uint64
	if *long {
		others = longSeeds
	}
	campaign(t, first, last, others...).Print(os.Stdout)
}

// seedRange reads -seeds.
func seedRange(t *testing.T) (first, last uint64) {
	from, to, isRange := strings.Cut(*seeds, "-")
	if !isRange {
		to = from
	}
	first, err1 := strconv.ParseUint(from, 10, 63)
	last, err2 := strconv.ParseUint(to, 10, 63)
	if err1 != nil || err2 != nil || first > last {
		t.Fatalf("-seeds %s: want a number, or a range such as 1-10000", *seeds)
	}
	return first, last
}

// A seed gives the same run in another process and after other seeds. One may differ, because the
// order of some maps depends on addresses.
func TestSeedsRepeat(t *testing.T) {
	up, down := longTest(t), &worker{t: t}
	defer down.stop()
	if !seeded.Linked() {
		t.Skip("the runtime is not seeded")
	}
	var results []simulation.Result
	for _, seed := range []uint64{2, 3, 4, 5, 6} {
		results = append(results, up.play(simulation.Generate(seed)))
	}
	var differ []string
	for _, r := range slices.Backward(results) {
		if d := difference(r, down.play(simulation.Generate(r.Seed))); d != "" {
			differ = append(differ, d)
		}
	}
	if len(differ) > 1 {
		t.Error(strings.Join(differ, "\n"))
	}
}

func play(t *testing.T, s simulation.Scenario) simulation.Result {
	done := make(chan struct{})
	defer close(done)
	go watch(s.Seed, done)
	var log *slog.Logger
	if *verbose {
		log = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	return simulation.Run(t, s, log)
}

// watch panics if a run spins, fills the memory, or uses no CPU: virtual time stands still while a
// goroutine waits for a mutex whose holder sleeps. CPU time does not depend on the load of the machine.
func watch(seed uint64, done <-chan struct{}) {
	began := cpuTime()
	for last, idle := began, 0; idle < 3 && last-began < spinningAfter; {
		select {
		case <-done:
			return
		case <-time.After(5 * time.Second):
		}
		if heap := simulation.HeapBytes(); heap > heapMax {
			debug.SetTraceback("all")
			panic(fmt.Sprintf("seed %d has a heap of %d MiB", seed, heap>>20))
		}
		now := cpuTime()
		idle++
		if now-last > time.Millisecond {
			idle = 0
		}
		last = now
	}
	debug.SetTraceback("all")
	panic(fmt.Sprintf("seed %d makes no progress", seed))
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func work(t *testing.T) {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var s simulation.Scenario
		if in.Decode(&s) != nil {
			return
		}
		if err := out.Encode(play(t, s)); err != nil {
			t.Fatal(err)
		}
	}
}

// worker is a process that runs scenarios, so that a panic costs one seed and names it.
type worker struct {
	t      *testing.T
	cmd    *exec.Cmd
	in     *os.File
	out    *bufio.Reader
	stderr bytes.Buffer
	runs   int
}

func (w *worker) play(s simulation.Scenario) (r simulation.Result) {
	if *workers == 0 {
		return play(w.t, s)
	}
	w.runs++
	if w.runs%workerRuns == 0 {
		w.stop()
	}
	err := w.start()
	if err == nil {
		err = json.NewEncoder(w.in).Encode(s)
	}
	var line []byte
	if err == nil {
		line, err = w.out.ReadBytes('\n')
	}
	if err == nil {
		err = json.Unmarshal(line, &r)
	}
	if err != nil {
		w.stop()
		return simulation.Result{Seed: s.Seed, Failure: &simulation.Failure{Property: "no process crashes", Text: fmt.Sprintf("%v\n%s%s", err, line, &w.stderr)}}
	}
	return r
}

func (w *worker) start() error {
	if w.cmd != nil {
		return nil
	}
	r, in, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	w.stderr.Reset()
	w.cmd, w.in = exec.Command(os.Args[0], "-test.run=^TestCampaign$"), in
	w.cmd.Env, w.cmd.Stdin, w.cmd.Stderr = append(os.Environ(), workerEnv+"=1"), r, &w.stderr
	out, err := w.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	w.out = bufio.NewReader(out)
	return w.cmd.Start()
}

func (w *worker) stop() {
	if w.cmd != nil {
		w.in.Close()
		_ = w.cmd.Wait() // a crash is reported with its seed
		w.cmd = nil
	}
}

// campaign runs the seeds from first to last, and the others.
func campaign(t *testing.T, first, last uint64, others ...uint64) *simulation.Totals {
	var (
		mu          sync.Mutex
		wg          sync.WaitGroup
		totals      simulation.Totals
		next        = first
		all         = last - first + 1 + uint64(len(others))
		began, told = time.Now(), time.Now()
	)
	take := func() (uint64, bool) {
		mu.Lock()
		defer mu.Unlock()
		if len(others) > 0 {
			seed := others[0]
			others = others[1:]
			return seed, true
		}
		next++
		return next - 1, next-1 <= last && totals.Failed < *failures
	}
	for range max(1, *workers) {
		wg.Go(func() {
			w := &worker{t: t}
			defer w.stop()
			for seed, ok := take(); ok; seed, ok = take() {
				s := simulation.Generate(seed)
				if *restores {
					s = s.WithUndelete()
				}
				if *aged {
					s = s.WithAgedDisks()
				}
				if *sites {
					s = s.WithSites()
				}
				if !strings.Contains(s.String(), *only) {
					continue
				}
				r := w.play(s)
				if *twice {
					fresh := &worker{t: t}
					if d := difference(r, fresh.play(s)); d != "" {
						t.Error(d)
					}
					fresh.stop()
				}
				mu.Lock()
				totals.Add(r)
				failed := totals.Failed
				if time.Since(told) > 30*time.Second {
					told = time.Now()
					fmt.Printf("%d of %d seeds after %v, %d failed\n", totals.Seeds, all, time.Since(began).Round(time.Second), failed)
				}
				mu.Unlock()
				if r.Failure != nil {
					t.Fail()
					fmt.Print(report(w, s, r, failed <= *shrink))
				}
			}
		})
	}
	wg.Wait()
	if err := totals.CheckStopped(); err != nil {
		t.Error(err)
	}
	return &totals
}

// difference describes how two runs of a seed differ. It is empty if they made the same choices.
func difference(first, again simulation.Result) string {
	if reflect.DeepEqual(first, again) {
		return ""
	}
	return fmt.Sprintf("seed %d does not repeat. Compare two runs with -log, and look for a loop over a map with pointers as keys.\n%s\nand then\n%s\n",
		first.Seed, strings.Join(first.History, "\n"), strings.Join(again.History, "\n"))
}

// report describes a failure, with the smallest schedule that shows it if that is wanted.
func report(w *worker, s simulation.Scenario, r simulation.Result, shrunk bool) string {
	head := fmt.Sprintf("FAILED seed %d: %v\n", s.Seed, r.Failure)
	events := len(s.Events)
	if shrunk && r.History != nil {
		s = simulation.Shrink(s, func(smaller simulation.Scenario) bool {
			again := w.play(smaller)
			if again.Failure == nil || again.Failure.Property != r.Failure.Property {
				return false
			}
			r = again
			return true
		})
		head += fmt.Sprintf("shrunk from %d events to %d, ", events, len(s.Events))
	}
	return fmt.Sprintf("%s%vhistory:\n%s\n\n", head, s, strings.Join(r.History, "\n"))
}
