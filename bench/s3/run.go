package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/bench/internal/devices"
	"ashlar/bench/report"
)

// Read-back after a Put run is a sample: enough to notice, bounded in time.
const (
	readBackMax      = 512
	readBackBytesMax = 1 * ashlar.GiB
	errorSamplesMax  = 5
)

// errTooManyErrors ends a run that measures nothing but failures.
var errTooManyErrors = fmt.Errorf("more than %d errors", errorsMax)

// ErrLeftover is in the error of a Run that could not remove what it had stored.
var ErrLeftover = errors.New("not everything was removed")

// run is the state of one Run; workers share it read-only but for errors.
type run struct {
	Options
	endpoints []endpoint
	prefix    string // of every object of this run
	workers   []*worker
	set       []setObject
	report    *report.Report
	order     []int        // in which a round reads the set if it is cold, or deletes it
	begun     atomic.Int64 // operations of the round

	errors struct {
		sync.Mutex
		count   int
		samples []string
	}
}

// setObject is what is known of an object that was stored before the measurement.
type setObject struct {
	hash uint64
	etag string
}

// Run does one benchmark run. It returns a report whenever something was
// measured; an error besides it says why the run is not complete: the context
// ended (the report is then marked interrupted), too many errors, wrong bytes.
// What the run stored is removed before it returns, for which it takes up to
// Options.CleanupTimeout even when the context has ended.
func Run(ctx context.Context, options Options) (rep *report.Report, err error) {
	r, err := newRun(options)
	if err != nil {
		return nil, fmt.Errorf("bench s3: %w", err)
	}
	if _, err := r.deviceCounts(); err != nil {
		return nil, fmt.Errorf("bench s3: %w", err)
	}
	if err := r.onDisks(devices.Modelled.Untimed); err != nil {
		return nil, fmt.Errorf("bench s3: %w", err)
	}
	defer func() { err = errors.Join(err, r.onDisks(devices.Modelled.Timed)) }()
	c := r.connection(0)
	defer c.drop()
	stop := context.AfterFunc(ctx, c.interrupt)
	made, err := r.openBucket(ctx, c)
	stop()
	if err != nil {
		return nil, fmt.Errorf("bench s3: bucket %s: %w", r.Bucket, err)
	}
	if err = r.measure(ctx); err != nil {
		r.report.Failure = err.Error()
	}
	r.report.Server, r.report.ErrorSamples = r.workers[0].server, r.errors.samples
	if left := r.cleanup(ctx, made); left != nil {
		left = fmt.Errorf("objects under %s in bucket %s: %w", r.prefix, r.Bucket, left)
		r.report.Leftover = left.Error()
		err = errors.Join(err, fmt.Errorf("%w: %w", ErrLeftover, left))
	}
	if err != nil {
		err = fmt.Errorf("bench s3: %w", err)
	}
	if len(r.report.Rounds) == 0 {
		return nil, err
	}
	return r.report, err
}

func newRun(options Options) (*run, error) {
	options, err := options.withDefaults()
	if err != nil {
		return nil, err
	}
	r := &run{Options: options}
	for _, text := range options.Endpoints {
		e, err := parseEndpoint(text, options.TLS)
		if err != nil {
			return nil, err
		}
		r.endpoints = append(r.endpoints, e)
	}
	if _, err := r.serverUsage(); err != nil {
		return nil, err
	}
	id := ashlar.NewID().String()[:12]
	setDefault(&r.Bucket, "ashlar-bench-"+id)
	r.prefix = strings.TrimSuffix(r.Prefix, "/") + "/" + id + "/"
	r.report = &report.Report{Format: report.FormatVersion, Label: r.Label, Started: time.Now().UTC().Truncate(time.Second), Setup: r.setup()}
	for i := range r.Concurrent {
		r.workers = append(r.workers, newWorker(r, i))
	}
	return r, nil
}

func (r *run) setup() report.Setup {
	return report.Setup{Operation: r.Operation, ObjectBytes: r.Bytes, Objects: r.Objects, Concurrent: r.Concurrent,
		Duration: r.Duration, Count: r.Count, Warmup: r.Warmup, Repeats: r.Repeats, SignedPayload: r.SignedPayload,
		Verify: r.Verify, TLS: r.endpoints[0].tls != nil, Endpoints: len(r.endpoints), CPUs: runtime.NumCPU(), Machine: machine()}
}

// machine names the processor and the kernel of the client.
func machine() string {
	var model string
	info, _ := os.ReadFile("/proc/cpuinfo") // without it the name is shorter
	for line := range strings.Lines(string(info)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			model = strings.TrimSpace(value)
			break
		}
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return strings.TrimSpace(model + ", " + runtime.GOOS + " " + strings.TrimSpace(string(kernel)))
}

// connection makes a connection to the endpoint that is worker i's.
func (r *run) connection(i int) *conn {
	return &conn{to: r.endpoints[i%len(r.endpoints)], sign: newSigner(r.AccessKey, r.SecretKey, r.Region),
		signAll: r.SignedPayload, timeout: r.Timeout}
}

// measure prepares, warms up and runs the rounds.
func (r *run) measure(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, w := range r.workers {
		for _, c := range w.conns {
			defer context.AfterFunc(ctx, c.interrupt)()
			defer c.drop()
		}
		w.tooMany = func() { cancel(errTooManyErrors) }
	}
	if r.hasSet() {
		if err := r.prepare(ctx); err != nil {
			return err
		}
	}
	if err := r.roundsAround(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	if ctx.Err() != nil {
		r.report.Interrupted = true
		return context.Cause(ctx)
	}
	if r.readsBack() {
		return r.readBack(ctx)
	}
	return r.wrongBytes()
}

// roundsAround runs the rounds within Options.Around. That may wait for longer than the server
// keeps an idle connection, so none is carried across.
func (r *run) roundsAround(ctx context.Context) (err error) {
	if r.Around == nil {
		return r.rounds(ctx)
	}
	dropAll := func() {
		for _, w := range r.workers {
			for _, c := range w.conns {
				c.drop()
			}
		}
	}
	dropAll()
	defer dropAll()
	around := r.Around(ctx, func() { err = r.rounds(ctx) })
	return errors.Join(err, around)
}

// rounds warms up and measures.
func (r *run) rounds(ctx context.Context) error {
	if r.Warmup > 0 {
		r.Progress(fmt.Sprintf("warming up for %s", r.Warmup))
		r.stretch(ctx, r.Warmup, 0)
	}
	for n := 0; n < r.Repeats && ctx.Err() == nil; n++ {
		if r.Operation == Delete && n > 0 {
			if err := r.prepare(ctx); err != nil {
				return err
			}
		}
		r.Progress(fmt.Sprintf("measuring, round %d of %d", n+1, r.Repeats))
		if err := r.onDisks(devices.Modelled.Evict, devices.Modelled.Timed); err != nil {
			return err
		}
		round := r.stretch(ctx, r.Duration, r.Count)
		r.report.Rounds = append(r.report.Rounds, round)
		if err := r.onDisks(devices.Modelled.Untimed); err != nil {
			return err
		}
		if r.Operation == Delete {
			if err := r.checkDeleted(ctx, int(math.Round(round.Operations))); err != nil {
				return err
			}
		}
	}
	return nil
}

// prepare stores the set; every object must succeed.
func (r *run) prepare(ctx context.Context) error {
	r.Progress(fmt.Sprintf("storing %d objects of %s", r.Objects, report.Size(r.Bytes)))
	r.set = make([]setObject, r.Objects)
	r.order = rand.New(rand.NewPCG(r.Seed, 0)).Perm(r.Objects)
	failed := make([]error, len(r.workers))
	r.everyWorker(func(w *worker) {
		for n := w.number; n < r.Objects && ctx.Err() == nil; n += r.Concurrent {
			key := r.setKey(n)
			if r.set[n].etag, failed[w.number] = w.put(key, time.Now()); failed[w.number] != nil {
				return
			}
			r.set[n].hash = r.contentOf(key).hash(r.Bytes, w.buffer())
		}
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := errors.Join(failed...); err != nil {
		return fmt.Errorf("storing the objects to read: %w", err)
	}
	return nil
}

func (r *run) setPrefix() string { return r.prefix + "set/" }

func (r *run) setKey(n int) string { return fmt.Sprintf("%sset/%07d", r.prefix, n) }

// everyWorker runs f on every worker at once and waits for all.
func (r *run) everyWorker(f func(*worker)) {
	var all sync.WaitGroup
	for _, w := range r.workers {
		all.Go(func() { f(w) })
	}
	all.Wait()
}

// readBack compares a sample of what the run stored, byte by byte.
func (r *run) readBack(ctx context.Context) error {
	var sample []written
	for _, w := range r.workers {
		sample = append(sample, w.sample...)
	}
	rand.Shuffle(len(sample), func(i, j int) { sample[i], sample[j] = sample[j], sample[i] })
	fit := int(max(1, cmp.Or(r.ReadBytesMax, readBackBytesMax)/max(r.Bytes, 1)))
	sample = sample[:min(len(sample), readBackMax, fit)]
	r.Progress(fmt.Sprintf("reading %d objects back", len(sample)))
	failed := make([]error, len(r.workers))
	r.everyWorker(func(w *worker) {
		for n := w.number; n < len(sample) && ctx.Err() == nil; n += r.Concurrent {
			want := sample[n].content.hash(r.Bytes, w.buffer())
			if err := w.get(sample[n].key, want, time.Now()); err != nil {
				failed[w.number] = errors.Join(failed[w.number], err)
			}
		}
	})
	r.report.ReadBack = len(sample)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return errors.Join(append(failed, r.wrongBytes())...)
}

// wrongBytes is an error if any answer had other bytes than were stored.
func (r *run) wrongBytes() error {
	for _, w := range r.workers {
		if w.wrong != nil {
			return w.wrong
		}
	}
	return nil
}

// Check returns the error of options with which a Run would not even begin. It
// connects to nothing.
func Check(options Options) error {
	_, err := newRun(options)
	return err
}

// Remove removes what earlier runs left under Options.Prefix in Options.Bucket, and
// the bucket too if that is asked for. Nothing there is no error.
func Remove(ctx context.Context, options Options, bucketToo bool) error {
	options.ServerPIDs = nil
	r, err := newRun(options)
	if err != nil {
		return fmt.Errorf("bench s3: %w", err)
	}
	r.prefix = strings.TrimSuffix(r.Prefix, "/") + "/"
	if err := r.cleanup(ctx, bucketToo); err != nil && Status(err) != 404 {
		return fmt.Errorf("bench s3: objects under %s in bucket %s: %w", r.prefix, r.Bucket, err)
	}
	return nil
}

// cleanup removes what the run stored; it outlives the run's context.
func (r *run) cleanup(ctx context.Context, removeBucket bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.CleanupTimeout)
	defer cancel()
	r.Progress("removing the objects of this run")
	c := r.connection(0)
	defer c.drop()
	defer context.AfterFunc(ctx, c.interrupt)()
	aborted := r.abortUploads(ctx, c)
	if err := errors.Join(aborted, r.clean(ctx, r.Bucket, r.prefix)); err != nil || !removeBucket {
		return err
	}
	return c.removeBucket(ctx, r.Bucket)
}
