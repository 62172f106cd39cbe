package dev_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestMetrics: the admin listener tells of all services, to those who have the key.
func TestMetrics(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Smallest(t)
	cfg.Disks = 2
	c := clustertest.StartOne(t, cfg)
	get := func(secret string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.Admin()+"/metrics", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+secret)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(b)
	}
	if code, _ := get("wrong"); code != http.StatusForbidden {
		t.Errorf("with another key: %d", code)
	}
	clustertest.Apply(t, c, dev.KillDisk, "b1/d02")
	devtest.Eventually(t, time.Minute, func() error {
		_, text := get(c.Config().SecretKey)
		for _, want := range []string{
			`ashlar_disk_up{disk="b1/d02",host="b1",zone="b"} 0`, `ashlar_disk_state{disk="b1/d02",host="b1",state="failed"} 1`,
			`ashlar_placement_leads{member="p1"} `, "ashlar_lifecycle_visits_total ",
		} {
			if !strings.Contains(text, want) {
				return fmt.Errorf("no %s in\n%s", want, text)
			}
		}
		return nil
	})
}
