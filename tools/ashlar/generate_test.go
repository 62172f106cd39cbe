package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ashlar/daemon"
	"ashlar/internal/integrationtest"
	"ashlar/placement"
	"ashlar/s3gw"
	"ashlar/tools/settings"
)

// TestManPagesAndCompletions: each command has a page, each page that a unit names is there,
// and the same sources give the same files.
func TestManPagesAndCompletions(t *testing.T) {
	integrationtest.Needs(t, "bash and diff")
	dirs := []string{t.TempDir(), t.TempDir()}
	for _, dir := range dirs {
		if out, code := ashlarRun(t, "generate", "--docs", "../../docs", dir); code != 0 {
			t.Fatalf("exit %d: %s", code, out)
		}
	}
	if out, err := exec.Command("diff", "-r", dirs[0], dirs[1]).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	for _, c := range root().Commands() {
		if found, _ := filepath.Glob(dirs[0] + "/man/ashlar-" + c.Name() + ".[18]"); len(found) != 1 && !c.Hidden {
			t.Errorf("%s: %v", c.Name(), found)
		}
	}
	units, _ := filepath.Glob("../../systemd/ashlar*")
	for _, unit := range units {
		text, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`man:([a-z.-]+)\((\d)\)`).FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(dirs[0] + "/man/" + m[1] + "." + m[2]); err != nil {
				t.Errorf("%s names a page that is not there: %v", unit, err)
			}
		}
	}
	page, err := os.ReadFile(dirs[0] + "/man/ashlar-config.5")
	if err != nil || !strings.Contains(string(page), `expect\-hosts`) && !strings.Contains(string(page), "expect-hosts") {
		t.Errorf("ashlar-config(5): %v", err)
	}
	for _, service := range []string{"placement", "daemon", "gateway"} {
		checkExample(t, dirs[0]+"/examples/"+service+".toml")
	}
	if out, err := exec.Command("bash", "-n", dirs[0]+"/completions/bash/ashlar").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// checkExample reads an example as it is, and with the defaults that its comments show.
func checkExample(t *testing.T, path string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	whole := regexp.MustCompile(`(?m)^#([a-z."][^ ]* = .|\[)`).ReplaceAllString(string(text), "$1")
	for _, content := range []string{string(text), whole} {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		var cfg any
		switch filepath.Base(path) {
		case "placement.toml":
			cfg = &placement.Config{}
		case "daemon.toml":
			cfg = &daemon.Config{}
		default:
			cfg = &s3gw.Config{}
		}
		if _, err := settings.Read(path, cfg); err != nil {
			t.Errorf("%v\n%s", err, content)
		}
	}
	if strings.Count(whole, "\n#") == strings.Count(string(text), "\n#") {
		t.Errorf("%s has no defaults", path)
	}
}
