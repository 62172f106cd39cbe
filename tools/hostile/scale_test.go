//go:build integration && scale

package main

import (
	"os"
	"testing"
	"time"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) { os.Exit(devtest.Main(m)) }

// TestConnectionsAtScale has the command's default sizes. The gateway is a process of its own, so
// that its memory and its open files do not include the clients'.
func TestConnectionsAtScale(t *testing.T) {
	cfg := clustertest.Smallest(t)
	cluster := clustertest.StartMany(t, cfg)
	o := options{
		endpoint: cluster.S3(), accessKey: cfg.AccessKey, secretKey: cfg.SecretKey, serverPID: cluster.PIDs()["g1"],
		idle: 10_000, slow: 1000, rude: 16, duration: 30 * time.Second, memoryBytes: growthMax,
	}
	r, err := run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	r.print(t.Output())
	if r.before == 0 {
		t.Error("the gateway's memory was not measured")
	}
	for _, wrong := range r.verdict(o) {
		t.Error(wrong)
	}
}
