package fairshare

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/internal/seedtest"
)

// takeAll takes amounts of 1 while it need not wait, and returns them.
func takeAll(b *Budget, c Client) (holds []*Hold) {
	for {
		h, err := b.Take(context.Background(), c, 1)
		if err != nil {
			return holds
		}
		holds = append(holds, h)
	}
}

func TestAClientAloneLeavesAReserveForOthers(t *testing.T) {
	b := New(7000, 0, 0)
	if n := len(takeAll(b, Client{"a", "first"})); n != 6000 {
		t.Errorf("alone it got %d of 7000", n)
	}
	for _, c := range []Client{{"a", "second"}, {"b", "first"}, {"c", "first"}} {
		if n := len(takeAll(b, c)); n < 50 {
			t.Errorf("%v got %d", c, n)
		}
	}
}

func TestWaitingIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := New(70, 70, time.Second), time.Now()
		for range 60 {
			b.Take(t.Context(), Client{"a", "u"}, 1)
		}
		took := make(chan time.Duration, 100)
		for range cap(took) {
			go func() {
				if _, err := b.Take(t.Context(), Client{"a", "u"}, 1); !errors.Is(err, ErrBusy) {
					t.Error(err)
				}
				took <- time.Since(began)
			}()
		}
		synctest.Wait()
		if _, waiting := b.Load(); waiting != 60 || len(took) != 40 {
			t.Errorf("%d wait, and %d were rejected at once", waiting, len(took))
		}
		if _, err := b.Take(t.Context(), Client{"b", "u"}, 30); !errors.Is(err, ErrBusy) || time.Since(began) != time.Second {
			t.Errorf("another account got %v after %v, want a place in the queue", err, time.Since(began))
		}
		synctest.Wait()
		if len(took) != cap(took) {
			t.Errorf("%d still wait", cap(took)-len(took))
		}
	})
}

// Each client keeps more requests in flight than fit. Its share is what it is served.
func TestSharesOfBusyClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type load struct {
			Client
			requests int
			amount   int64
		}
		loads := []load{{Client{"many", "1"}, 400, 1}, {Client{"many", "2"}, 40, 10}, {Client{"many", "3"}, 100, 2}, {Client{"one", "1"}, 20, 40}}
		b, served := New(600, 10000, time.Hour), make([]int64, len(loads))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var mu sync.Mutex
		var wg sync.WaitGroup
		for i, l := range loads {
			for n := range l.requests {
				wg.Go(func() {
					for d := time.Duration(100+n) * time.Millisecond; ctx.Err() == nil; {
						h, err := b.Take(ctx, l.Client, l.amount)
						if err != nil {
							return
						}
						time.Sleep(d)
						mu.Lock()
						served[i] += l.amount * d.Milliseconds()
						mu.Unlock()
						h.Release()
					}
				})
			}
		}
		wg.Wait()
		ratio := func(a, b int64) float64 { return float64(max(a, b)) / float64(min(a, b)) }
		if ratio(served[0]+served[1]+served[2], served[3]) > 1.6 || ratio(served[0], served[1]) > 1.6 || ratio(served[0], served[2]) > 1.6 {
			t.Errorf("shares %v of %v", served, loads)
		}
	})
}

func TestNothingIsOverdrawnOrLeft(t *testing.T) {
	seed := seedtest.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		const size, places = 1000, 20
		b := New(size, places, 30*time.Millisecond)
		var wg sync.WaitGroup
		for i := range uint64(60) {
			wg.Go(func() {
				r := rand.New(rand.NewPCG(uint64(seed), i))
				pause := func() time.Duration { return time.Duration(r.IntN(50)) * time.Millisecond }
				for range 100 {
					ctx, cancel := context.WithTimeout(t.Context(), pause())
					h, err := b.Take(ctx, Client{fmt.Sprint(r.IntN(3)), fmt.Sprint(r.IntN(3))}, 1<<r.IntN(12))
					cancel()
					if err == nil {
						h.Grow(r.Int64N(50))
						h.Shrink(r.Int64N(200))
					}
					if held, waiting := b.Load(); held > size || waiting > places {
						t.Errorf("%d held, %d waiting", held, waiting)
					}
					time.Sleep(pause())
					h.Release()
					h.Release()
				}
			})
		}
		wg.Wait()
		if b.free != (usage{size, places}) || len(b.accounts)+len(b.waiting) > 0 {
			t.Errorf("left: %+v free, %d accounts, %d waiting", b.free, len(b.accounts), len(b.waiting))
		}
	})
}

func BenchmarkTakeAndRelease(b *testing.B) {
	budget, c := New(1<<30, 1000, time.Second), Client{"account", "arn:aws:iam::000000000001:user/name"}
	for b.Loop() {
		h, _ := budget.Take(b.Context(), c, 1<<15)
		h.Release()
	}
}

func TestEqualsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(200, 100, time.Hour) // an account has one share of 100 at a time
		served := make(chan string, 5)
		for _, user := range []string{"busy", "busy", "busy", "busy", "other"} {
			go func() {
				h, _ := b.Take(t.Context(), Client{"a", user}, 100)
				served <- user
				time.Sleep(time.Second)
				h.Release()
			}()
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		if first, second, third := <-served, <-served, <-served; third != "other" {
			t.Errorf("served %s, %s and %s", first, second, third)
		}
	})
}
