//go:build integration

package main

import (
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
)

func TestVersionAgreesWithChangelog(t *testing.T) {
	t.Chdir("../..")
	version, err := sourceVersion()
	check(t, err)
	log, err := os.ReadFile("CHANGELOG.md")
	check(t, err)
	last := chartVersion(string(regexp.MustCompile(`(?m)^## Version (\S+)`).FindSubmatch(log)[1]))
	next, _, prerelease := strings.Cut(version, "-")
	if unreleased := strings.Contains(string(log), "\n## Unreleased"); unreleased != prerelease || unreleased == (next == last) {
		t.Errorf("%s has %s: want %s, or the next version with -dev while CHANGELOG.md has \"Unreleased\"", versionFile, version, last)
	}
}

func TestVersionOfClone(t *testing.T) {
	integrationtest.Needs(t, "git")
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	check(t, os.MkdirAll("tools/ashlar", 0o755))
	const commit = "git init -q && git add . && git -c user.name=test -c user.email= commit -qm test"
	for _, c := range []struct{ declared, script, want string }{
		{"4.0.0-dev", ":", `^4.0.0-dev$`},
		{"4.0.0-dev", commit, `^4.0.0-dev.19700101000001.g[0-9a-f]{8}$`},
		{"4.0.0-dev", "touch new", `\.dirty$`},
		{"4.0.0", ":", `^this is not release 4.0.0`},
		{"4.0.0", commit, `^4.0.0$`},
	} {
		check(t, os.WriteFile(versionFile, []byte(`var version = "`+c.declared+`"`), 0o644))
		output(t, "sh", "-c", c.script)
		got, err := versionOf(time.Unix(1, 0).UTC())
		if err != nil {
			got = err.Error()
		}
		if !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s after %q: %s, want %s", c.declared, c.script, got, c.want)
		}
	}
}

func TestReleaseHasOneVersion(t *testing.T) {
	integrationtest.Needs(t, "tar and sha256sum")
	self, err := os.Executable()
	check(t, err)
	t.Chdir("../..")
	r := release{arches: []string{runtime.GOARCH}, formats: []string{"chart", "sbom"}, version: "4.1.0-rc.1", binary: self, repository: "localhost:5000/team/store"}
	first := t.TempDir()
	for _, r.out = range []string{first, t.TempDir()} {
		check(t, r.build())
	}
	t.Chdir(r.out)
	for script, wanted := range map[string][]string{
		"sha256sum --check '" + first + "/SHA256SUMS'": {"ashlar-4.1.0-rc.1.tgz: OK", ".cdx.json: OK"},
		"tar -tzf *.tgz": {"ashlar/templates/_helpers.tpl", "ashlar/values.schema.json"},
		"tar -xzOf *.tgz ashlar/Chart.yaml ashlar/values.yaml": {`version: "4.1.0-rc.1"`, `appVersion: "4.1.0-rc.1"`, `repository: "localhost:5000/team/store"`},
		"cat *.cdx.json": {`"version": "4.1.0-rc.1"`, "pkg:golang/stdlib@1.", "pkg:golang/github.com/google/uuid@v", output(t, "sha256sum", self)[:64]},
	} {
		got := output(t, "sh", "-c", script)
		for _, want := range wanted {
			if !strings.Contains(got, want) {
				t.Errorf("%s does not print %s", script, want)
			}
		}
	}
}
