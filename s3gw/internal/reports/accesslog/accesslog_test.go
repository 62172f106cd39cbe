package accesslog

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/store"
)

func TestLinesThatDoNotFitAreDropped(t *testing.T) {
	l := New(Config{Lost: prometheus.NewCounter(prometheus.CounterOpts{Name: "lost"}), Now: time.Now})
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	l.Add(store.Access{}, make([]byte, bytesMax), now)
	l.Add(store.Access{}, make([]byte, 1), now)
	if b := l.take(func(*batch) bool { return true })[batchKey{day: "2026-01-02"}]; b.records != 1 || l.mu.bytes != 0 {
		t.Errorf("%d records, %d bytes", b.records, l.mu.bytes)
	}
}
