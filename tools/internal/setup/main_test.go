package setup

import (
	"flag"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
)

// TestMain raises the default of -parallel, because the tests that start services mostly wait.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", racetest.Scaled("6", "2")); err != nil {
		panic(err)
	}
	// Every gateway registers the same metrics. This registerer discards them.
	prometheus.DefaultRegisterer = prometheus.WrapRegistererWith(nil, nil)
	m.Run()
}

func startsServices(t *testing.T) {
	t.Helper()
	integrationtest.Slow(t, "starts a cluster")
	t.Parallel()
}
