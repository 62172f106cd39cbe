package dev

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"ashlar"
)

// TestAdditionsStay: what was added is there when the directory is opened again.
func TestAdditionsStay(t *testing.T) {
	cfg := Defaults()
	cfg.Dir, cfg.Hosts, cfg.Disks = t.TempDir(), 1, 2
	cfg, st, err := open(cfg, formOne, func(string) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	specs := cfg.layout()
	for _, c := range []struct {
		name  string
		bytes int64
		says  string
	}{
		{"b2", 0, ""}, {"b2/d03", ashlar.GiB, ""}, {"d1", 0, ""},
		{"b2", 0, "already"}, {"b2/d05", 0, "next disk of b2 is b2/d04"}, {"c9/d01", 0, "no host"}, {"x", 0, "want a host"}, {"e1", 5, "--disk-size"},
	} {
		more, _, err := cfg.add(st, specs, addition{c.name, c.bytes})
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", c.name, err, c.says)
		}
		if err == nil {
			specs = more
		}
	}
	again, _, err := open(Config{Dir: cfg.Dir}, formOne, func(string) bool { return false })
	if err != nil || !reflect.DeepEqual(again.layout(), specs) || len(specs) != 5 || len(specs[3].Disks) != 3 {
		t.Errorf("%v; was\n%+v\nis\n%+v", err, specs, again.layout())
	}
}

// TestContradiction gives flags that the directory contradicts.
func TestContradiction(t *testing.T) {
	t.Parallel()
	cfg := Defaults()
	cfg.Dir, cfg.DiskBytes = filepath.Join(t.TempDir(), "cluster"), ashlar.GiB
	if _, _, err := open(cfg, formOne, func(string) bool { return false }); err != nil {
		t.Fatal(err)
	}
	for flag, change := range map[string]func(*Config){
		"code":      func(c *Config) { c.Profile = ashlar.Code{K: 8, M: 4} },
		"zones":     func(c *Config) { c.Zones++ },
		"hosts":     func(c *Config) { c.Hosts++ },
		"disks":     func(c *Config) { c.Disks++ },
		"members":   func(c *Config) { c.Members = 3 },
		"gateways":  func(c *Config) { c.Gateways++ },
		"disk-size": func(c *Config) { c.DiskBytes *= 2 },
		"devices":   func(c *Config) { c.Devices = []string{"/dev/nothing"} },
	} {
		bad := cfg
		change(&bad)
		_, _, err := open(bad, formOne, func(f string) bool { return f == flag })
		if err == nil || !strings.Contains(err.Error(), "--"+flag) || !strings.Contains(err.Error(), "choose another --dir") {
			t.Errorf("--%s: %v", flag, err)
		}
		got, _, err := open(bad, formOne, func(string) bool { return false })
		if err != nil || got.Zones != cfg.Zones || got.DiskBytes != cfg.DiskBytes || got.Profile != cfg.Profile || len(got.Devices) != 0 {
			t.Errorf("--%s is a default: %+v, %v", flag, got, err)
		}
	}
	if _, _, err := open(cfg, formProcesses, func(string) bool { return false }); err == nil || !strings.Contains(err.Error(), "--dir") {
		t.Errorf("the other form: %v", err)
	}
	if err := os.WriteFile(filepath.Join(cfg.Dir, stateFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := open(cfg, formOne, func(string) bool { return false }); err == nil || !strings.Contains(err.Error(), stateFile) {
		t.Errorf("a damaged %s: %v", stateFile, err)
	}
}
