// Package clocktest runs tests of real logs in virtual time.
//
// A deadline then passes only while everything waits, never because the machine is busy.
// testing/synctest alone does not do for that: package segment pools operations that have
// channels, and a channel that is used outside its bubble ends the process.
//
// Only tests import this package.
package clocktest

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// WithFakeClock is synctest.Test with all pools emptied before and after. No other test may use a
// log meanwhile, so the test must not be parallel.
func WithFakeClock(t *testing.T, test func(*testing.T)) {
	emptyPools()
	defer emptyPools()
	synctest.Test(t, test)
}

// emptyPools relies on sync.Pool keeping nothing for two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
