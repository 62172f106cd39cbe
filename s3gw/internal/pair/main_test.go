//go:build !scale

package pair

import (
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	m.Run()
}
