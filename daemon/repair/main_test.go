package repair

import (
	"flag"
	"testing"

	"ashlar/internal/race/racetest"
)

// TestMain raises the default of -parallel, because these tests mostly wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", racetest.Scaled("16", "3")); err != nil {
		panic(err)
	}
	m.Run()
}
