package store

import (
	"flag"
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
)

func TestMain(m *testing.M) {
	racetest.ScaleRapid()
	if flag.Parse(); flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	}
	m.Run()
}
