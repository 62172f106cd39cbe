package stripe

import (
	"testing"

	"ashlar/internal/race/racetest"
)

func TestMain(m *testing.M) {
	racetest.ScaleRapid()
	m.Run()
}
