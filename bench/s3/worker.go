package s3

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/bench/measure"
	"ashlar/bench/report"
)

// errorPause keeps a worker from spinning on a server that is away.
const errorPause = 20 * time.Millisecond

// samplePerWorker bounds the keys that a worker keeps for reading back.
const samplePerWorker = 64

// worker does one operation at a time.
type worker struct {
	run     *run
	number  int
	conn    *conn
	conns   []*conn // conn, and for Multipart those of the other parts in flight
	rng     *rand.Rand
	tooMany func()
	server  string
	stored  int       // objects stored so far
	sample  []written // some of them, each equally likely
	aborts  []request // of the uploads that it has not completed
	wrong   error     // the first answer with wrong bytes
	scratch []byte
}

// written is an object that a worker has stored.
type written struct {
	key     string
	content content
}

func newWorker(r *run, number int) *worker {
	w := &worker{run: r, number: number, conn: r.connection(number), rng: rand.New(rand.NewPCG(r.Seed, uint64(number)))}
	w.conns = []*conn{w.conn}
	for r.Operation == Multipart && len(w.conns) < partsInFlight {
		w.conns = append(w.conns, r.connection(number+len(w.conns)))
	}
	return w
}

// buffer is 256 KiB that the worker may overwrite at any time.
func (w *worker) buffer() []byte {
	if w.scratch == nil {
		w.scratch = make([]byte, ioBytes)
	}
	return w.scratch
}

func (w *worker) pathOf(key string) string {
	return "/" + escape(w.run.Bucket, false) + "/" + escape(key, true)
}

// keep offers an object to the sample. After n objects each is in it with the same chance.
func (w *worker) keep(object written) {
	if len(w.sample) < samplePerWorker {
		w.sample = append(w.sample, object)
	} else if at := w.rng.IntN(w.stored + 1); at < samplePerWorker {
		w.sample[at] = object
	}
	w.stored++
}

// wrongResult returns err, and makes the run fail: the server has responded with something that is untrue.
func (w *worker) wrongResult(err error) error {
	if w.wrong == nil {
		w.wrong = err
	}
	return err
}

// tally is what one worker saw in one stretch.
type tally struct {
	latency  measure.Histogram
	timeline measure.Timeline
	errors   int
	bytes    int64
}

// stretch lets all workers work for a duration, or for a count of operations if
// that is not zero, and returns the figures. Operations that the end cuts are
// finished; their latency counts whole, their bytes for the part inside.
func (r *run) stretch(ctx context.Context, duration time.Duration, count int) report.Round {
	var left atomic.Int64
	left.Store(int64(count))
	r.begun.Store(0)
	before, start := r.usage(), time.Now()
	var end time.Time
	if count == 0 {
		end = start.Add(duration)
	}
	// The figures of the processes must be of the same stretch of time as the
	// bytes, so they are read at the end and not when the last worker is done.
	atEnd := make(chan usage, 1)
	done, finish := context.WithCancel(ctx)
	go func() { // ends at the end of the stretch
		if count > 0 {
			<-done.Done()
		} else {
			ashlar.Sleep(done, duration)
		}
		atEnd <- r.usage()
	}()
	tallies := make([]*tally, len(r.workers))
	r.everyWorker(func(w *worker) {
		t := &tally{timeline: measure.Timeline{Start: start, End: end}}
		tallies[w.number] = t
		for ctx.Err() == nil {
			now := time.Now()
			if count > 0 && left.Add(-1) < 0 || count == 0 && !now.Before(end) {
				return
			}
			w.one(ctx, now, t)
		}
	})
	finish()
	after := <-atEnd
	if count > 0 || after.at.Before(end) {
		end = after.at
	}
	return r.round(end.Sub(start), tallies, before, after)
}

func (w *worker) one(ctx context.Context, now time.Time, t *tally) {
	err := w.next(now)
	done := time.Now()
	switch {
	case err == nil:
		t.latency.Add(done.Sub(now))
		moved := MovedBytes(w.run.Operation, w.run.Bytes)
		t.timeline.Add(now, done, moved)
		t.bytes += moved
	case ctx.Err() != nil:
		// the run was stopped, the operation did not fail
	default:
		t.errors++
		w.run.failed(err, w.tooMany)
		ashlar.Sleep(ctx, errorPause)
	}
}

// failed counts an error and keeps the words of the first few.
func (r *run) failed(err error, tooMany func()) {
	r.errors.Lock()
	defer r.errors.Unlock()
	if r.errors.count++; r.errors.count > errorsMax {
		tooMany()
	}
	if len(r.errors.samples) < errorSamplesMax {
		r.errors.samples = append(r.errors.samples, err.Error())
	}
}

// usage is what the processes have used, and when.
type usage struct {
	at             time.Time
	server, client measure.Usage
	err            error
	devices        *report.Devices
	errDevices     error
}

func (r *run) usage() usage {
	u := usage{at: time.Now()}
	var errClient error
	u.server, u.err = r.serverUsage()
	u.client, errClient = measure.ProcessUsage(os.Getpid())
	u.err = errors.Join(u.err, errClient)
	u.devices, u.errDevices = r.deviceCounts()
	return u
}

func (r *run) serverUsage() (measure.Usage, error) {
	if r.ServerChildren {
		return measure.FamiliesUsage(r.ServerPIDs)
	}
	return measure.ProcessesUsage(r.ServerPIDs)
}

func (r *run) round(length time.Duration, tallies []*tally, before, after usage) report.Round {
	var all tally
	for _, t := range tallies {
		all.latency.Merge(&t.latency)
		all.timeline.Merge(&t.timeline)
		all.errors += t.errors
		all.bytes += t.bytes
	}
	total := all.timeline.Total()
	d := report.Round{Seconds: length.Seconds(), Bytes: total.Bytes, Operations: total.Operations, Errors: all.errors,
		Latency: report.LatencyOf(&all.latency), Distribution: report.DistributionOf(&all.latency), Windows: all.timeline.Windows}
	slowest, median, fastest := all.timeline.Spread(length)
	d.Slowest, d.Median, d.Fastest = slowest.Bytes, median.Bytes, fastest.Bytes
	if r.Operation == Get && r.Verify {
		d.VerifiedBytes = all.bytes
	}
	if err := errors.Join(before.errDevices, after.errDevices); err != nil {
		r.failed(fmt.Errorf("device requests are unknown: %w", err), func() {})
	} else if after.devices != nil {
		d.Devices = new(after.devices.Since(*before.devices))
	}
	if before.err == nil && after.err == nil {
		d.ServerCPU = (after.server.CPU - before.server.CPU).Seconds()
		d.ServerResident = after.server.ResidentBytes
		d.ClientCPU = (after.client.CPU - before.client.CPU).Seconds()
	} else {
		r.failed(fmt.Errorf("cpu time is unknown: %w", errors.Join(before.err, after.err)), func() {})
	}
	return d
}
