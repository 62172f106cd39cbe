package s3gw

import (
	"flag"
	"runtime/debug"
	"sync"
	"testing"
)

// TestMain raises the default of -parallel, because these tests mostly wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "32"); err != nil {
		panic(err)
	}
	if flag.Parse(); flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400) // less CPU time
	}
	m.Run()
}

var computing sync.Mutex

// computes runs a test that keeps a core busy beside the tests that wait, but not beside another one
// of its kind. The test must have no parallel subtests, whose turn might never come.
func computes(t *testing.T) {
	t.Parallel()
	computing.Lock()
	t.Cleanup(computing.Unlock)
}
