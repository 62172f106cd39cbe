package gatewaymetrics

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/placement/health"
)

func TestClusterMetrics(t *testing.T) {
	st := health.Status{
		Capacity: health.Capacity{StoredBytes: 700, UsableBytes: 900},
		Scrub:    &health.Scrub{OldestSeconds: 60},
		Room:     &health.Room{WritableBytes: 100, ReclaimableBytes: 50, GroupsFull: 3},
		Codes:    []health.Code{{Code: health.DiskFull}, {Code: health.Full}, {Code: health.DiskFull}},
	}
	var failure error
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(Cluster{func(context.Context) (health.Status, error) { return st, failure }})
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	codes, values := 0, map[string]float64{}
	for _, f := range all {
		for _, m := range f.GetMetric() {
			if f.GetName() != "ashlar_health" {
				values[f.GetName()] = m.GetGauge().GetValue()
				continue
			}
			codes++
			name := m.GetLabel()[0].GetValue()
			if raised := m.GetGauge().GetValue() == 1; raised != (name == health.Full || name == health.DiskFull) {
				t.Errorf("%s: %v", name, raised)
			}
		}
	}
	if codes != len(health.Names()) {
		t.Errorf("%d codes of %d", codes, len(health.Names()))
	}
	want := map[string]float64{
		"ashlar_stored_bytes": 700, "ashlar_usable_bytes": 900, "ashlar_writable_bytes": 100, "ashlar_reclaimable_bytes": 50,
		"ashlar_scrub_oldest_seconds": 60,
	}
	if !maps.Equal(values, want) {
		t.Errorf("%v, want %v", values, want)
	}
	failure = errors.New("no quorum")
	if all, err := reg.Gather(); err != nil || len(all) != 0 {
		t.Errorf("without a response: %v, %v", all, err)
	}
}

func TestNoCapacityIsReportedWithoutALeader(t *testing.T) {
	st := health.WithoutMap("test", 3)
	st.Scrub, st.Room = &health.Scrub{}, &health.Room{}
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(Cluster{func(context.Context) (health.Status, error) { return st, nil }})
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range all {
		names = append(names, f.GetName())
	}
	if !slices.Equal(names, []string{"ashlar_health"}) {
		t.Errorf("it reports %v", names)
	}
}
