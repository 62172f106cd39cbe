package maintenance

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/placement/topology"
)

func TestSelectingHosts(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{Name: "a1", Zone: "a", Rack: "r1"}, {Name: "a2", Zone: "a", Rack: "r1"}, {Name: "b1", Zone: "b", Rack: "r1"}}}
	if got, err := Select(m, []string{"b1", "a1"}, []string{"a/r1"}, nil); err != nil || !slices.Equal(got, []string{"a1", "a2", "b1"}) {
		t.Errorf("a rack and hosts: %v, %v", got, err)
	}
	if _, err := Select(m, nil, nil, []string{"c"}); err == nil || !strings.Contains(err.Error(), "there are a, b") {
		t.Errorf("an unknown zone: %v", err)
	}
}

func TestDurationOfAMaintenance(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90m": 90 * time.Minute, "3d": 72 * time.Hour, "0": 0, "-1h": 0, "2": 0, "31d": 0, "65535d": 0, "9999999d": 0, "d": 0,
	} {
		if got, err := ParseHold(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
