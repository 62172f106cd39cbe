package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/parallel"
	"ashlar/internal/seedtest"
)

const (
	mbit      = 125_000 // bytes a second
	roundTrip = 80 * time.Millisecond
)

var errCut, errFull, errQuota, errBusy = errors.New("cut"), errors.New("full"), errors.New("quota"), errors.New("busy")

// line is a link whose connections take turns. A cut ends those that it meets.
type line struct {
	rate, connectionRate float64
	cutEvery             time.Duration

	mu      sync.Mutex
	free    time.Time
	carried int64
	slowest float64 // of the requests with a chunk or more
}

type blanks struct{}

func (blanks) Read(p []byte) (int, error) { return len(p), nil }

var packet [256 * ashlar.KiB]byte // only its length matters

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (l *line) carry(bytes int64, pace Pace) error {
	began, body := time.Now(), pace(io.LimitReader(blanks{}, bytes))
	for n, _ := body.Read(packet[:]); n > 0; n, _ = body.Read(packet[:]) {
		l.mu.Lock()
		wait := max(time.Until(l.free), 0) + seconds(float64(n)/l.rate)
		l.free = time.Now().Add(wait)
		l.carried += int64(n)
		l.mu.Unlock()
		if l.connectionRate > 0 {
			wait = max(wait, seconds(float64(n)/l.connectionRate))
		}
		time.Sleep(wait)
		if l.cutEvery > 0 && time.Now().Truncate(l.cutEvery).After(began) {
			return errCut
		}
	}
	time.Sleep(roundTrip)
	l.mu.Lock()
	defer l.mu.Unlock()
	if rate := float64(bytes) / time.Since(began).Seconds(); bytes >= chunkBytesMin && (l.slowest == 0 || rate < l.slowest) {
		l.slowest = rate
	}
	return nil
}

// object is a Receiver behind a line, whose lock guards it.
type object struct {
	*line
	older    bool
	assembly error
	missing  map[int]Part
	chunks   map[int]map[Chunk]bool
}

func (l *line) object(parts int, bytes int64) *object {
	o := &object{line: l, missing: map[int]Part{}, chunks: map[int]map[Chunk]bool{}}
	for i := range parts {
		o.missing[i], o.chunks[i] = Part{i, bytes}, map[Chunk]bool{}
	}
	return o
}

func (o *object) send(ctx context.Context, link *Link, m *Meter) error {
	parts := slices.SortedFunc(maps.Values(o.missing), func(a, b Part) int { return a.Index - b.Index })
	return link.Begin(m, "object").Send(ctx, parts, o)
}

func (o *object) locked(fn func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	fn()
}

func (o *object) Put(_ context.Context, part int, pace Pace) error {
	var bytes int64
	o.locked(func() { bytes = o.missing[part].Bytes })
	err := o.carry(bytes, pace)
	if err == nil {
		o.locked(func() { delete(o.missing, part) })
	}
	return err
}

func (o *object) Chunks(_ context.Context, part int) (Chunks, error) {
	if o.older {
		return nil, nil
	}
	time.Sleep(roundTrip)
	return chunksOf{o, part}, nil
}

func (*object) Classify(err error) Failure {
	return map[error]Failure{errCut: Interrupted, errFull: Full, errBusy: Busy}[err]
}

type chunksOf struct {
	*object
	part int
}

func (c chunksOf) Has(chunk Chunk) (has bool) {
	c.locked(func() { has = c.chunks[c.part][chunk] })
	return has
}

func (c chunksOf) Put(_ context.Context, chunk Chunk, pace Pace) error {
	err := c.carry(chunk.Bytes, pace)
	if err == nil {
		c.locked(func() { c.chunks[c.part][chunk] = true })
	}
	return err
}

func (c chunksOf) Assemble(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	end := int64(0)
	for _, chunk := range slices.SortedFunc(maps.Keys(c.chunks[c.part]), func(a, b Chunk) int { return a.Number - b.Number }) {
		if chunk.Offset == end {
			end += chunk.Bytes
		}
	}
	if end != c.missing[c.part].Bytes {
		panic("the chunks do not cover their part")
	}
	if c.assembly == nil {
		delete(c.missing, c.part)
	}
	return c.assembly
}

func (c chunksOf) Drop(context.Context) error {
	c.locked(func() { clear(c.chunks[c.part]) })
	return nil
}

func TestEachByteTravelsOnceAndFillsTheLink(t *testing.T) {
	for _, rate := range []float64{2 * mbit, 10 * mbit, 100 * mbit} {
		total := int64(min(rate*200, 1e9)) // at least 80 s, so it meets a cut
		for _, shape := range []struct{ parts, bytes int64 }{{1, total}, {4, 5*ashlar.MiB + 1}, {1, 700_000}} {
			for _, trouble := range []string{"none", "older", "cuts", "restarts", "limit", "slow connections"} {
				t.Run(fmt.Sprint(rate/mbit, shape, trouble), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						crossLine(t, rate, int(total/shape.parts/shape.bytes), int(shape.parts), shape.bytes, trouble)
					})
				})
			}
		}
	}
}

func crossLine(t *testing.T, rate float64, objects, parts int, bytes int64, trouble string) {
	l, limit, life, trafficMax := &line{rate: rate}, 0.0, time.Hour, 1.0
	switch trouble {
	case "cuts":
		l.cutEvery, trafficMax = 70*time.Second, 1.3
	case "restarts":
		life = 50 * time.Second
	case "limit":
		l.rate, limit = 1000*mbit, rate
	case "slow connections":
		l.connectionRate = 12 * mbit
	}
	var left []*object
	for range objects {
		o := l.object(parts, bytes)
		o.older = trouble == "older"
		left = append(left, o)
	}
	began, size := time.Now(), float64(objects*parts)*float64(bytes)
	for len(left) > 0 && time.Since(began) < time.Hour {
		ctx, cancel := context.WithTimeout(t.Context(), life)
		link, meter := NewLink(RequestsDefault, limit), &Meter{}
		err := parallel.Try(RequestsDefault, len(left), func(i int) error { return left[i].send(ctx, link, meter) })
		cancel()
		left = slices.DeleteFunc(left, func(o *object) bool { return len(o.missing) == 0 })
		if (err == nil) != (len(left) == 0) || link.mu.requests != 0 || link.mu.weight != 0 || len(meter.mu.requests) != 0 {
			t.Fatalf("%v with %d objects left; %d requests still count", err, len(left), link.mu.requests)
		}
	}
	if trouble == "restarts" { // a part with some chunks may then travel in one request
		trafficMax = 1.05
	}
	traffic, used := float64(l.carried)/size, float64(l.carried)/rate/time.Since(began).Seconds()
	if len(left) > 0 || traffic > trafficMax || used < 0.85 || used > 1.01 || l.slowest != 0 && l.slowest < 64*ashlar.KiB {
		t.Errorf("%d objects are left; traffic %.2f, use %.2f, slowest request %.0f B/s", len(left), traffic, used, l.slowest)
	}
}

func TestSmallObjectsUseOnlyTheRequestsThatTheyNeed(t *testing.T) {
	const objects, bytes = 2000, 64 * ashlar.KiB
	for _, rate := range []float64{2 * mbit, 10 * mbit, 100 * mbit} {
		for _, response := range []time.Duration{0, time.Second, 3 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				l, link, meter := &line{rate: rate}, NewLink(RequestsDefault, 0), &Meter{}
				began := time.Now()
				var busy atomic.Int64 // the sum of the requests' times
				err := parallel.Try(RequestsDefault, objects, func(i int) error {
					return link.Begin(meter, fmt.Sprint(i)).Once(t.Context(), bytes, func(pace Pace) error {
						defer func(start time.Time) { busy.Add(int64(time.Since(start))) }(time.Now())
						defer time.Sleep(response)
						return l.carry(bytes, pace)
					})
				})
				took := time.Since(began)
				alone := (seconds(bytes/rate) + roundTrip + response).Seconds()
				requests := float64(RequestsDefault)
				if response > window/2 {
					requests = smallRequestsFew
				}
				possible := min(rate, requests*bytes/alone)
				if got := objects * bytes / took.Seconds(); err != nil || got < 0.8*possible {
					t.Errorf("%v Mbit/s, responses after %v: %.0f of %.0f B/s, %v", rate/mbit, response, got, possible, err)
				}
				if atOnce := busy.Load() / int64(took); rate == 2*mbit && response == 0 && atOnce > 8 {
					t.Errorf("%d requests share a slow line", atOnce)
				}
			})
		}
	}
}

func TestAnObjectArrivesBetweenFrequentCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, o := NewLink(RequestsDefault, 0), (&line{rate: 2 * mbit, cutEvery: 8 * time.Second}).object(1, 8*chunkBytesMin)
		for began := time.Now(); len(o.missing) > 0; {
			err := o.send(t.Context(), link, &Meter{})
			if time.Since(began) > 3*time.Minute {
				t.Fatalf("%d bytes have travelled: %v", o.carried, err)
			}
		}
	})
}

func TestChunksThatCannotBeAssembled(t *testing.T) {
	const size = 64 * ashlar.MiB // over four minutes
	for _, c := range []struct {
		cause error
		lasts time.Duration
		times int64
	}{{errCut, time.Hour, 1}, {errFull, 150 * time.Second, 1}, {errBusy, 150 * time.Second, 1}, {errFull, time.Hour, 2}, {errBusy, time.Hour, 2}, {errQuota, 0, 2}} {
		synctest.Test(t, func(t *testing.T) {
			link, o := NewLink(RequestsDefault, 0), (&line{rate: 2 * mbit}).object(1, size)
			o.assembly = c.cause
			err := o.send(t.Context(), link, &Meter{})
			for began := time.Now(); errors.Is(err, c.cause) && time.Since(began) < 2*time.Hour; time.Sleep(30 * time.Second) {
				if time.Since(began) > c.lasts {
					o.assembly = nil
				}
				err = o.send(t.Context(), link, &Meter{})
			}
			if err != nil || o.carried != c.times*size {
				t.Errorf("after %v for %v: %v, with %d bytes", c.cause, c.lasts, err, o.carried)
			}
		})
	}
}

func TestOnlyARequestThatRunsCanStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, m := NewLink(1, 0), &Meter{}
		var all sync.WaitGroup
		for _, name := range []string{"first", "second"} {
			all.Go(func() {
				_ = link.Begin(m, name).Once(t.Context(), 10, func(pace Pace) error {
					_, _ = pace(blanks{}).Read(packet[:5])
					time.Sleep(time.Minute)
					return errCut
				})
			})
			synctest.Wait()
		}
		for _, want := range []string{"", "first", "", "second"} {
			time.Sleep(25 * time.Second)
			if r := m.Read(); r.Stalled != want || r.Done != 5 {
				t.Errorf("%+v, want %q", r, want)
			}
		}
		all.Wait()
		if r := m.Read(); r != (Reading{}) {
			t.Errorf("at the end: %+v", r)
		}
	})
}

func TestCompare(t *testing.T) {
	random := seedtest.Rand(t)
	// An item is its position, its id and its state.
	id := func(s *string) string { return (*s)[:2] }
	c := Comparison[string]{
		Position: func(s *string) string { return (*s)[:1] },
		Agree:    func(here, there *string) bool { return *here == *there },
		ID:       id,
		CopyOf:   func(s *string, copies map[string]*string) *string { return copies[id(s)] },
	}
	for range 200 {
		var sides [2][]string
		want, got := map[string]Result{}, map[string]Result{}
		for _, name := range []string{"a1", "b2", "b1", "b3", "c1", "d1", "d2"} {
			result := []Result{Equal, Differs, OnlyHere, OnlyThere}[random.IntN(4)]
			if result != OnlyThere {
				sides[0] = append(sides[0], name+string(Equal))
			}
			if result != OnlyHere {
				sides[1] = append(sides[1], name+string(result))
			}
			want[name] = result
		}
		there, callsLeft, failed := ListingOf(sides[1]), random.IntN(16), false
		failing := func() (*string, error) {
			callsLeft--
			if callsLeft < 0 {
				return nil, errCut
			}
			return there()
		}
		for p, err := range c.Pairs(ListingOf(sides[0]), failing) {
			if failed = err != nil; failed {
				continue
			}
			name := id(cmp.Or(p.Here, p.There))
			if got[name] != "" || p.Result != want[name] {
				t.Fatalf("%q: %s is %s", sides, name, p.Result)
			}
			got[name] = p.Result
		}
		if failed != (callsLeft < 0) || !failed && !maps.Equal(got, want) {
			t.Fatalf("%q: %v, failed %t", sides, got, failed)
		}
	}
	for _, err := range c.Pairs(ListingOf[string](nil), ListingOf([]string{"b1", "a1"})) {
		if err != errOrder {
			t.Errorf("out of order: %v", err)
		}
	}
}
