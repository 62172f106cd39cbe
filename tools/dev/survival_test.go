package dev_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestObjectsSurviveALostDiskAndAKill is the real cluster that runs without the integration tests.
func TestObjectsSurviveALostDiskAndAKill(t *testing.T) {
	t.Parallel()
	devtest.Admit(t)
	cfg := dev.Defaults()
	cfg.Dir = filepath.Join(t.TempDir(), "cluster")
	cfg.AccessKey, cfg.SecretKey = "tester", "a secret of the tests"
	// There are six disks for six pieces, so each stripe loses one.
	args := []string{
		"dev", "--json", "--dir", cfg.Dir, "--s3", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0",
		"--hosts", "1", "--members", "1", "--disks", "2", "--disk-size", "512MiB", "--code", "4+2",
	}
	first := startCommand(t, cfg, args)
	client := clustertest.S3Client(t, first.S3, cfg)
	clustertest.MakeBucket(t, client)
	before := clustertest.Samples(7, "before")
	clustertest.PutAll(t, client, before)
	out, err := exec.Command(devtest.Program(t), "dev", dev.KillDisk, "a1/d01", "--dir", cfg.Dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	after := clustertest.ShortSamples(8, "after")
	clustertest.PutAll(t, client, after)
	first.killTree(t, 0)

	second := startCommand(t, cfg, args) // the disk stays dead
	client = clustertest.S3Client(t, second.S3, cfg)
	clustertest.CheckAll(t, client, append(before, after...), "after a lost disk and kill -9")
}
