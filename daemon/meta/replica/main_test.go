package replica

import (
	"flag"
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
)

// TestMain raises the default of -parallel, because these tests mostly wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", racetest.Scaled("12", "3")); err != nil {
		panic(err)
	}
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	}
	m.Run()
}
