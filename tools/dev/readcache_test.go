package dev

import "testing"

// Tests that damage disks and then read would prove nothing with a cache in between.
func TestClustersOfTestsReadTheirDisks(t *testing.T) {
	cfg := testConfig(t)
	if !hostConfig(&cfg, hostSpec{}, nil, "", "").NoReadCache {
		t.Error("their hosts have a read cache")
	}
}
