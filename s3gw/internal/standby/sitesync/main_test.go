//go:build !scale

package sitesync

import (
	"runtime/debug"
	"testing"

	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/auth/kdf"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(racetest.Scaled(400, 100)) // less CPU time
	kdf.WeakenForTests()
	m.Run()
}
