package courier

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"ashlar/s3gw/notify"
)

// place is a target behind a gate.
type place struct {
	*gate
	config Config
	// has returns the records that the target has, in its order.
	has func(t *testing.T) []string
}

var places = map[string]func(*testing.T) *place{KindWebhook: webhookPlace, KindKafka: kafkaPlace, KindNATS: natsPlace}

func webhookPlace(t *testing.T) *place {
	p := &place{gate: newGate()}
	var mu sync.Mutex
	var records []string
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			records = append(records, string(b))
		}
	}))
	s.Listener = &gated{s.Listener, p.gate}
	s.Start()
	t.Cleanup(func() { p.shut(false); s.Close() })
	p.config = Config{Name: "x", Kind: KindWebhook, Address: s.URL}
	p.has = func(*testing.T) []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(records)
	}
	return p
}

func kafkaPlace(t *testing.T) *place {
	p := &place{gate: newGate()}
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "events"), kfake.ListenFn(p.listen))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.shut(false); c.Close() })
	p.config = Config{Name: "x", Kind: KindKafka, Address: strings.Join(c.ListenAddrs(), ","), Topic: "events"}
	p.has = func(t *testing.T) (records []string) {
		reader, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.ConsumeTopics("events"))
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		for int64(len(records)) < c.PartitionInfo("events", 0).HighWatermark {
			reader.PollFetches(bounded(t)).EachRecord(func(r *kgo.Record) { records = append(records, string(r.Value)) })
		}
		return records
	}
	return p
}

func natsPlace(t *testing.T) *place {
	p := &place{gate: newGate()}
	s := streaming(t, 0, t.TempDir())
	js, err := jetstream.New(login(t, s))
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"events.>"}, Storage: jetstream.MemoryStorage})
	if err != nil {
		t.Fatal(err)
	}
	address := p.proxy(t, func() string { return s.Addr().String() })
	p.config = Config{Name: "x", Kind: KindNATS, Address: "nats://" + address, Topic: "events.photos", TokenFile: file(t, "t0ken")}
	p.has = func(t *testing.T) (records []string) {
		info, err := stream.Info(bounded(t))
		if err != nil {
			t.Fatal(err)
		}
		for i := uint64(1); i <= info.State.LastSeq; i++ {
			m, err := stream.GetMsg(bounded(t), i)
			if err != nil {
				t.Fatal(err)
			}
			records = append(records, string(m.Data))
		}
		return records
	}
	return p
}

// send sends once. How soon Send and Close end is checked in virtual time, in target_test.go.
func (p *place) send(t *testing.T, target Target, key string, n int, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	record := fmt.Sprintf("%s %d", key, n)
	return target.Send(ctx, &notify.Event{Name: notify.Put, Bucket: "b", Key: key, ID: record}, []byte(record))
}

// TestSendEnds: whatever a target does, a Send and the end of the target come in time, and the events
// arrive when it is healthy again.
func TestSendEnds(t *testing.T) {
	t.Parallel()
	const delay = time.Second
	faults := map[string]func(p *place, on bool){
		"silent": func(p *place, on bool) { p.shut(on) },
		"cuts":   func(p *place, on bool) { p.cutAll(on) },
		"late": func(p *place, on bool) {
			if on {
				p.delay(delay)
			} else {
				p.delay(0)
			}
		},
	}
	for kind, open := range places {
		for fault, set := range faults {
			for _, known := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s %s known=%v", kind, fault, known), func(t *testing.T) {
					t.Parallel()
					p := open(t)
					target := opened(t, p.config)
					if known {
						until(t, bounded(t), func(context.Context) error { return p.send(t, target, "k", 0, time.Second) })
					}
					set(p, true)
					for range 3 {
						begun := time.Now()
						err := p.send(t, target, "k", 1, 200*time.Millisecond)
						// If the process stalls, the response of a late target arrives before Send gives up.
						if responded := fault == "late" && time.Since(begun) >= delay; err == nil && !responded {
							t.Error("taken by a target that does not answer")
						}
					}
					set(p, false)
					healed := time.Now()
					until(t, bounded(t), func(context.Context) error { return p.send(t, target, "k", 1, time.Second) })
					t.Logf("taken after %v", time.Since(healed))
					set(p, true)
					_ = p.send(t, target, "k", 2, 50*time.Millisecond)
					target.Close() // it must return although the fault lasts
				})
			}
		}
	}
}

// TestOrderThroughFaults: what is repeated until it is accepted arrives intact and, at first, in order for
// each key.
func TestOrderThroughFaults(t *testing.T) {
	slow(t)
	for kind, open := range places {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			p := open(t)
			target := opened(t, p.config)
			const keys, faults = 4, 3
			var sent [keys]int
			var senders sync.WaitGroup
			var stop atomic.Bool
			accepted := make(chan struct{})
			for k := range keys {
				senders.Go(func() {
					for ; !stop.Load(); sent[k]++ {
						until(t, bounded(t), func(context.Context) error { return p.send(t, target, fmt.Sprint(k), sent[k], 300*time.Millisecond) })
						select {
						case accepted <- struct{}{}:
						default:
						}
					}
				})
			}
			for range faults {
				for range 10 * keys { // so that the fault meets a stream of events
					select {
					case <-accepted:
					case <-bounded(t).Done():
						stop.Store(true)
						senders.Wait()
						t.Fatal("the target accepts nothing")
					}
				}
				p.shut(true)
				time.Sleep(time.Second) // sends time out, and are repeated
				p.shut(false)
				p.cutAll(false)
			}
			stop.Store(true)
			senders.Wait()
			checkOrder(t, p.has(t), sent[:])
		})
	}
}

// checkOrder wants all that was acknowledged, and no event for the first time before the
// one that happened before it.
func checkOrder(t *testing.T, records []string, sent []int) {
	t.Helper()
	next, repeated := make([]int, len(sent)), 0
	for _, r := range records {
		var key, n int
		if _, err := fmt.Sscan(r, &key, &n); err != nil {
			t.Fatal(err)
		}
		switch {
		case n == next[key]:
			next[key]++
		case n > next[key]:
			t.Errorf("event %d of key %d came before event %d", n, key, next[key])
		default:
			repeated++
		}
	}
	if !slices.Equal(next, sent) {
		t.Errorf("%v arrived, %v were acknowledged", next, sent)
	}
	t.Logf("%v events, %d repeated", sent, repeated)
}
