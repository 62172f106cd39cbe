package dev_test

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

// Tests that damage disks and then read would prove nothing with a cache in between.
func TestClustersOfTestsReadTheirDisks(t *testing.T) {
	cfg := clustertest.Config(t)
	if !cfg.HostConfig().NoReadCache {
		t.Error("their hosts have a read cache")
	}
}
