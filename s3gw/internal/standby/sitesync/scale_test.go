//go:build scale

package sitesync

import (
	"flag"
	"testing"
	"time"
)

var scale = flag.Int("scale", 100_000, "users and buckets for TestScale, at least 10")

// TestScale is TestIdleTraffic in real time, in which computing counts too.
func TestScale(t *testing.T) {
	var few, many traffic
	t.Run("few", func(t *testing.T) { few = measure(t, newWorld(t), 10, 30*time.Second) })
	t.Run("many", func(t *testing.T) { many = measure(t, newWorld(t), max(*scale, 10), 30*time.Second) })
	if !t.Failed() {
		compareTraffic(t, few, many)
	}
}
