package health

import (
	"fmt"
	"testing"
	"time"

	"ashlar/placement/topology"
)

func certificateCases() map[string]func(*testing.T) (*topology.Map, Facts) {
	return map[string]func(*testing.T) (*topology.Map, Facts){
		"certificates-end": func(t *testing.T) (*topology.Map, Facts) {
			m := cluster(t, 3, 2, 4, testCode)
			f := served(m, "2.1")
			f.Services[0].Certificate = Term{noon.Add(-61 * testDay), noon.Add(29 * testDay)}
			f.Services[7].Certificate = Term{noon.Add(-89 * testDay), noon.Add(testDay)}
			f.Services[11].Certificate = Term{noon.Add(-91 * testDay), noon.Add(-testDay)}
			return m, f
		},
		"authority-ends": func(t *testing.T) (*topology.Map, Facts) {
			m := cluster(t, 3, 2, 4, testCode)
			f := served(m, "2.1")
			for i := range f.Services {
				f.Services[i].Authority = Term{noon.Add(-29 * 365 * testDay), noon.Add(364 * testDay)}
			}
			return m, f
		},
		"authority-lost": func(t *testing.T) (*topology.Map, Facts) { // nobody can renew
			m := cluster(t, 3, 6, 2, testCode)
			f := served(m, "2.1")
			for i := range f.Services {
				f.Services[i].Certificate = Term{noon.Add(-70 * testDay), noon.Add(20 * testDay)}
			}
			return m, f
		},
	}
}

// TestLate: a certificate is late when a third of its life is left, a CA also a year before its expiry.
func TestLate(t *testing.T) {
	for _, test := range []struct {
		life, left time.Duration
		want       bool
	}{
		{90 * testDay, 30 * testDay, false},
		{90 * testDay, 30*testDay - 1, true},
		{90 * testDay, -testDay, true},
		{time.Hour, 21 * time.Minute, false},
		{time.Hour, 19 * time.Minute, true},
		{30 * 365 * testDay, 365 * testDay, false},
		{30 * 365 * testDay, 364 * testDay, true},
		{365 * testDay, 200 * testDay, false},
	} {
		t.Run(fmt.Sprint(test.life, test.left), func(t *testing.T) {
			until := noon.Add(test.left)
			if got := (Term{until.Add(-test.life), until}).late(noon); got != test.want {
				t.Errorf("late: %v", got)
			}
		})
	}
	if (Term{}).late(noon) {
		t.Error("a service in the clear has a certificate")
	}
	if (Term{noon.Add(-90 * testDay), noon}).late(time.Time{}) {
		t.Error("it was judged without a time")
	}
}
