//go:build !scale

package pair

import (
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/kdf"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	kdf.WeakenForTests()
	m.Run()
}
