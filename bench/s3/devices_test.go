package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/bench/internal/devices"
	"ashlar/bench/internal/harddisks"
	"ashlar/bench/report"
	"ashlar/internal/integrationtest"
)

func TestMixReportsDeviceRequests(t *testing.T) {
	var scrapes atomic.Int64
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := scrapes.Add(40)
		for name, each := range map[string]int64{
			`io_seconds_count{disk="a",op="read"}`: 9, `label_reads_total{disk="a"}`: 1, `io_seconds_count{disk="a",op="write"}`: 3,
			`seeks_total{disk="a"}`: 3, `io_seconds_count{disk="a",op="flush"}`: 1, `io_seconds_sum{disk="a",op="read"}`: 77,
		} {
			fmt.Fprintf(w, "ashlar_disk_%s %d\n", name, n*each)
		}
	}))
	defer daemon.Close()
	s := newTestServer(t)
	o := s.options(Mix)
	o.Bytes, o.Count, o.Objects, o.Metrics = 100, 40, 5, []string{daemon.URL}
	rep, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := report.DeviceCost(&rep.Rounds[0]), "8.00 reads, 3.00 writes, 2.00 seeks, 1.00 flushes per operation"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if s.counts["PUT object"] != 5+2 {
		t.Errorf("requests: %v", s.counts)
	}
}

func TestModelledDiskBelowAFileSystem(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 || testing.Short() {
		t.Skip("mounts file systems, which needs root")
	}
	dir := t.TempDir()
	set, err := harddisks.Start(t.Context(), harddisks.Options{Dir: dir, Count: 1, Bytes: 64 << 20, Ext4: true})
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	disks, file, text := devices.Modelled(dir), filepath.Join(dir, "d01", "file"), strings.Repeat("stone", 200_000)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := disks.Evict(); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != text {
		t.Fatalf("the file changed: %v", err)
	}
	if c, err := disks.Counts(); err != nil || c.BytesWritten < 1e6 || c.BytesRead < 1e6 || c.Flushes == 0 || c.BusySeconds < 0.026 {
		t.Errorf("after a megabyte was written and read with a cold cache: %+v, %v", c, err)
	}

	s := newTestServer(t)
	o := s.options(Get)
	o.Bytes, o.Objects, o.Disks = 100, 9, dir
	if rep, err := Run(t.Context(), o); err != nil || rep.Rounds[0].Devices == nil || s.counts["GET object"] != 9 {
		t.Errorf("a cold run reads each of 9 objects once: %v, %v", s.counts, err)
	}
	if err := set.Close(); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
