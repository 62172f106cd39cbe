package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSelectingHosts(t *testing.T) {
	m := twoRacks()
	s := hostSelection{racks: []string{"a/r1"}}
	if got, err := s.resolve(m, []string{"b1", "a1"}); err != nil || !slices.Equal(got, []string{"a1", "a2", "b1"}) {
		t.Errorf("a rack and hosts: %v, %v", got, err)
	}
	s = hostSelection{zones: []string{"c"}}
	if _, err := s.resolve(m, nil); err == nil || !strings.Contains(err.Error(), "there are a, b") {
		t.Errorf("an unknown zone: %v", err)
	}
}

func TestDurationOfAMaintenance(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90m": 90 * time.Minute, "3d": 72 * time.Hour, "0": 0, "-1h": 0, "2": 0, "31d": 0, "65535d": 0, "9999999d": 0, "d": 0,
	} {
		if got, err := parseHold(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
