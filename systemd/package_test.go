package systemd

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
)

// packages builds the deb and the rpm package.
func packages(t *testing.T) (deb, rpm string) {
	t.Helper()
	integrationtest.Slow(t, "builds the whole binary and two packages")
	dir := t.TempDir()
	// The packages get a script that calls the binary, which takes long to compress and unpack.
	// tools/servers installs the real package.
	put(t, dir+"/script", []byte("#!/bin/sh\nexec '"+dir+"/ashlar' \"$@\"\n"), 0o755)
	for _, args := range [][]string{
		{"run", "-exec", "cp -t '" + dir + "'", "./tools/ashlar"}, // unlike go build, it caches the binary
		{"run", "./tools/package", "-binary", dir + "/script", "-formats", "deb,rpm", "-version", "1.2", "-out", dir},
	} {
		cmd := exec.Command("go", args...)
		cmd.Dir = ".."
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
	}
	debs, _ := filepath.Glob(dir + "/ashlar_1.2-1_*.deb")
	rpms, _ := filepath.Glob(dir + "/ashlar-1.2-1.*.rpm")
	if len(debs) != 1 || len(rpms) != 1 {
		t.Fatalf("built %v and %v", debs, rpms)
	}
	return debs[0], rpms[0]
}

// TestPackages installs, upgrades, removes and purges the package below a directory, and
// compares the rpm package with it. Nothing outside the directory is touched.
func TestPackages(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("not root: dpkg cannot give files to their owners")
	}
	need(t, "dpkg")
	deb, rpm := packages(t)
	root := t.TempDir()
	put(t, root+"/var/lib/dpkg/status", nil, 0o644)
	for _, dir := range []string{"updates", "info"} {
		if err := os.MkdirAll(root+"/var/lib/dpkg/"+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	// journalctl leaves its database alone when there is no catalog at all.
	put(t, root+"/usr/lib/systemd/catalog/systemd.catalog", []byte("-- f77379a8490b408bbe5f6940505a777b\nSubject: x\nDefined-By: systemd\n\nx\n"), 0o644)
	dpkg := func(args ...string) string {
		t.Helper()
		args = append([]string{"--root=" + root, "--force-script-chrootless", "--force-depends", "--force-unsafe-io", "--log=" + root + "/log"}, args...)
		out, err := exec.Command("dpkg", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("dpkg %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	there := func(path string) bool { _, err := os.Lstat(root + path); return err == nil }
	explained := func() int { // messages that journalctl -x explains
		t.Helper()
		out, err := exec.Command(need(t, "journalctl"), "--root="+root, "--list-catalog").CombinedOutput()
		if err != nil {
			t.Fatalf("journalctl: %v\n%s", err, out)
		}
		return strings.Count(string(out), "Ashlar: ")
	}

	put(t, root+"/usr/lib/systemd/system-preset/99-default.preset", []byte("disable *\n"), 0o644) // as on RHEL
	dpkg("-i", deb)
	for _, path := range []string{"/usr/bin/ashlar", "/etc/needrestart/conf.d/ashlar.conf", "/usr/lib/systemd/system/" + renewTimer,
		"/usr/lib/udev/rules.d/65-ashlar.rules", "/usr/share/ashlar/examples/daemon.toml",
		"/usr/share/ashlar/alerts/ashlar.yml", "/usr/share/man/man8/ashlar-daemon.8.gz", "/usr/share/doc/ashlar/copyright",
		"/usr/share/doc/ashlar/README.md", "/usr/share/doc/ashlar/docs/tasks/status.md", "/usr/share/doc/ashlar/docs/images/architecture.svg"} {
		if !there(path) {
			t.Errorf("%s is not installed", path)
		}
	}
	users, err := os.ReadFile(root + "/etc/passwd")
	if err != nil || len(regexp.MustCompile(`(?m)^ashlar`).FindAll(users, -1)) != 3 {
		t.Errorf("users: %v\n%s", err, users)
	}
	catalog, err := os.ReadFile("ashlar.catalog")
	if all := strings.Count(string(catalog), "\n-- "); err != nil || all == 0 || explained() != all {
		t.Errorf("journalctl -x explains %d messages of %d; %v", explained(), all, err)
	}
	const wants = "/etc/systemd/system/ashlar.target.wants/"
	for _, unit := range append(slices.Clone(services), smartTimer) {
		if !there(wants + unit) {
			t.Errorf("%s is not enabled", unit)
		}
	}

	// What people set and what services store outlives everything.
	kept := []string{"/etc/ashlar/daemon.toml", "/var/lib/ashlar/daemon/meta"}
	for _, path := range kept {
		put(t, root+path, []byte("x"), 0o600)
	}
	if err := os.Remove(root + wants + "ashlar-gateway.service"); err != nil {
		t.Fatal(err)
	}
	dpkg("-i", deb)
	if there(wants + "ashlar-gateway.service") {
		t.Error("an upgrade enables what was disabled")
	}
	dpkg("--remove", "ashlar")
	if there("/usr/bin/ashlar") || there("/usr/lib/systemd/system/ashlar.target") {
		t.Error("remove left files behind")
	}
	if n := explained(); n != 0 {
		t.Errorf("journalctl -x explains %d messages of a package that was removed", n)
	}
	if out := dpkg("--purge", "ashlar"); !strings.Contains(out, "/var/lib/ashlar is kept") {
		t.Errorf("purge does not say what it keeps:\n%s", out)
	}
	if there(wants) {
		t.Error("purge left units enabled")
	}
	for _, path := range kept {
		if !there(path) {
			t.Errorf("%s is gone", path)
		}
	}

	put(t, root+"/etc/systemd/system-preset/10-site.preset", []byte("disable ashlar-gateway.service\n"), 0o644)
	dpkg("-i", deb)
	if there(wants+"ashlar-gateway.service") || !there(wants+"ashlar-daemon.service") {
		t.Error("the installation ignores the administrator's preset")
	}
	sameFiles(t, deb, rpm)
}

// sameFiles compares names, modes and owners of what the two packages install.
func sameFiles(t *testing.T, deb, rpm string) {
	t.Helper()
	list := func(tool string, args ...string) (files []string) {
		out, err := exec.Command(need(t, tool), args...).Output()
		if err != nil {
			t.Fatalf("%s: %v", tool, err)
		}
		line := regexp.MustCompile(`(?m)^(-\S+)\s+(?:\d+\s+)?root[ /]+root\s.*\s\.?(/\S+)$`)
		for _, m := range line.FindAllStringSubmatch(string(out), -1) {
			files = append(files, m[1]+" "+strings.Replace(m[2], "vendor-completions", "site-functions", 1))
		}
		slices.Sort(files)
		return files
	}
	a, b := list("dpkg-deb", "-c", deb), list("rpm", "-qlpv", rpm)
	if len(a) < 50 || !slices.Equal(a, b) {
		t.Errorf("deb has\n%s\nrpm has\n%s", strings.Join(a, "\n"), strings.Join(b, "\n"))
	}
}
