// Package parallel calls one function for many items, a bounded number at a time.
//
// Calls start in the order of the items, each in a goroutine of its own. The next item is taken
// only when it is the next to start, so a long sequence costs no more memory than a short one.
// Nothing is cancelled: work that must stop at its first error, or that is found while other work
// runs, uses errgroup. All waiting is on channels and wait groups, so it works in virtual time.
package parallel

import (
	"iter"
	"sync"
)

// Each calls do for all, at most limit at once, and waits for them. Limit must be positive.
func Each[K, V any](limit int, all iter.Seq2[K, V], do func(K, V)) {
	var wg sync.WaitGroup
	running := make(chan struct{}, limit)
	for k, v := range all {
		running <- struct{}{}
		wg.Go(func() { do(k, v); <-running })
	}
	wg.Wait()
}

// Try is Each for the indexes 0 to n-1 and a function that can fail. It makes all calls, also after
// one has failed, and returns the error that occurred first.
func Try(limit, n int, do func(i int) error) error {
	var first error
	var once sync.Once
	Each(limit, indexes(n), func(i int, _ struct{}) {
		if err := do(i); err != nil {
			once.Do(func() { first = err })
		}
	})
	return first
}

func indexes(n int) iter.Seq2[int, struct{}] {
	return func(yield func(int, struct{}) bool) {
		for i := range n {
			if !yield(i, struct{}{}) {
				return
			}
		}
	}
}
