package health

import "testing"

func TestStateFreeBytes(t *testing.T) {
	hosts := []HostFacts{{}} // it has not said
	if got := stateFreeBytes(hosts); got != nil {
		t.Errorf("%d bytes without a report", *got)
	}
	for _, step := range []struct{ free, want uint64 }{{50, 40}, {90, 40}, {30, 20}, {5, 0}} {
		hosts = append(hosts, HostFacts{StateDir: Volume{Size: 100, Free: step.free, Reserve: 10}})
		if got := *stateFreeBytes(hosts); got != step.want {
			t.Errorf("%+v: %d bytes, want %d", hosts, got, step.want)
		}
	}
}
