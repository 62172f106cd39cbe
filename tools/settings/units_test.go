package settings

import (
	"strings"
	"testing"
	"time"

	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
)

func TestSizesAndDays(t *testing.T) {
	var (
		d daemon.Config
		p placement.Config
		g s3gw.Config
	)
	for text, into := range map[string]any{
		"name = '7d'\nbuffer-bytes = \"512MiB\" # RAM\nscrub-period = '7d'":      &d,
		"[new-cluster]\nstripe-bytes = '8M'\nout-after = '1d'":                   &p,
		"shutdown-grace = '2d'\n[rates]\nbuckets.b = {bytes-per-second = '2MB'}": &g,
	} {
		if _, err := Read(write(t, "file.toml", text), into); err != nil {
			t.Fatal(err)
		}
	}
	const day = 24 * time.Hour
	if d.Name != "7d" || d.BufferBytes != 512<<20 || time.Duration(d.ScrubPeriod) != 7*day || p.New.StripeSize != 8<<20 || time.Duration(p.New.OutAfter) != day ||
		time.Duration(*g.ShutdownGrace) != 2*day || g.Rates.Buckets["b"].BytesPerSecond != 2e6 {
		t.Errorf("read as %+v, %+v, %+v", d, p.New, g.Rates)
	}
	if _, err := Read(write(t, "file.toml", "[new-cluster]\nstripe-bytes = '5GiB'"), &p); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a size that does not fit: %v", err)
	}
}

func TestSettingsWithoutEffect(t *testing.T) {
	const gateway = "listen = '127.0.0.1:1'\nplacement = ['p:1']\n"
	for _, c := range []struct{ file, text, says string }{
		{"gateway.toml", gateway + "domains = ['*.s3.example.test']", "line 3: domains"},
		{"gateway.toml", gateway + "website-domains = ['web.example.test:80']", "line 3: website-domains"},
		{"daemon.toml", strings.Replace(host, "auto", "/dev/sd[b", 1), "line 7: disks"},
		{"daemon.toml", strings.Replace(host, "name = 'a1'", "name = ''", 1), "name is empty"},
	} {
		if _, _, err := Check(write(t, c.file, c.text)); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q: %v; want %s", c.text, err, c.says)
		}
	}
	var cfg s3gw.Config // as the service reads it
	if _, err := Read(write(t, "gateway.toml", gateway+"domains = ['*.a.test']"), &cfg); err != nil || cfg.Check() != nil {
		t.Errorf("a file of an earlier release is rejected: %v, %v", err, cfg.Check())
	}
}
