package dev_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestTheStatusNamesAnotherKeyringOfTheGatewayInProcess(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Zones, cfg.Hosts, cfg.Disks, cfg.Members, cfg.Profile = 1, 1, 3, 1, ashlar.Code{K: 2, M: 1}
	c, err := dev.Start(t.Context(), cfg, dev.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	client := clustertest.S3Client(t, c.S3(), cfg)
	clustertest.MakeBucket(t, client)
	clustertest.PutAll(t, client, clustertest.Samples(1, "keyring"))
	c.Close()
	if err := os.Remove(filepath.Join(cfg.Dir, "etc", "keyring")); err != nil { // the next start creates another
		t.Fatal(err)
	}
	if c, err = dev.Start(t.Context(), cfg, dev.Options{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		st, err := c.Status(t.Context())
		if slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == health.KeyringMismatch }) && st.Verdict == health.Unavailable {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the status is %v with %v (%v)", st.Verdict, st.Codes, err)
		}
	}
}
