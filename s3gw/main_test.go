package s3gw

import (
	"flag"
	"runtime/debug"
	"sync"
	"testing"

	"ashlar/internal/race"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/auth/kdf"
)

// TestMain raises the default of -parallel, because these tests mostly wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", racetest.Scaled("32", "4")); err != nil {
		panic(err)
	}
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400) // less CPU time
		kdf.WeakenForTests()
	}
	m.Run()
}

var computing sync.Mutex

// computes runs a test that keeps a core busy beside the tests that wait, but not beside another one
// of its kind. The test must have no parallel subtests, whose turn might never come.
func computes(t *testing.T) {
	if race.Enabled { // it would starve them
		return
	}
	t.Parallel()
	computing.Lock()
	t.Cleanup(computing.Unlock)
}
