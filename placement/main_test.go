package placement_test

import (
	"flag"
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
)

// TestMain raises the default of -parallel, because these tests mostly wait. Many more would
// wait too long for their members, whose engines start one after the other.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", racetest.Scaled("14", "4")); err != nil {
		panic(err)
	}
	debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	m.Run()
}
