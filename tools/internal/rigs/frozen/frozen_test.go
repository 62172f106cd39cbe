//go:build integration

package frozen

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/released"
)

var write = flag.String("frozen.write", "", "first write the selected stores that are missing, with this release: a commit, or the absolute path of a binary")

func TestMain(m *testing.M) { os.Exit(devtest.MainInParallel(m, 3)) }

// program returns the binary of this tree or of a release. Only a test outside the namespaces builds one.
func program(t *testing.T, release string) string {
	switch {
	case os.Getenv(programVariable) != "":
		return ""
	case release != "":
		return released.Program(t, release)
	}
	return devtest.Program(t)
}

func TestStores(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("creates namespaces: run it as root")
	}
	for _, r := range recipes {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			archive, err := filepath.Abs(filepath.Join("testdata", r.name+archiveSuffix))
			must(t, err)
			if _, err := os.Stat(archive); err != nil && (*write != "" || os.Getenv(programVariable) != "") {
				t.Run("write", func(t *testing.T) {
					onMachine(t, program(t, *write), func(m *machine) {
						r.write(m)
						m.pack(archive)
					})
				})
			}
			with := func(name string, test func(*machine)) {
				t.Run(name, func(t *testing.T) {
					onMachine(t, program(t, ""), func(m *machine) {
						m.unpack(archive)
						test(m)
					})
				})
			}
			with("open", openAndContinue)
			if r.name == "6-stopped" || r.name == "6-container-stopped" {
				with("recover", recoverFromDisks)
			}
		})
	}
}

func TestEveryReleaseHasStores(t *testing.T) {
	archives, err := filepath.Glob("testdata/*")
	must(t, err)
	for _, path := range archives {
		if !slices.ContainsFunc(recipes, func(r recipe) bool { return r.name+archiveSuffix == filepath.Base(path) }) {
			t.Errorf("%s has no recipe, so it is not opened", path)
		}
	}
	for version := 1; version < int(topology.CurrentLevel()); version++ {
		for _, end := range []string{"stopped", "killed"} {
			if found, _ := filepath.Glob(fmt.Sprintf("testdata/%d-*%s%s", version, end, archiveSuffix)); len(found) == 0 {
				t.Errorf("version %d has no store that was %s: see doc.go", version, end)
			}
		}
	}
}

// followChangelog takes the upgrade steps that the changelog has for a store. They change no stored data.
func followChangelog(m *machine) {
	if !m.isByHand() || m.Version >= 7 {
		return
	}
	const off = "tls-mode = 'off'\n"
	for service, lines := range map[string]string{"placement": off, "daemon": off, "gateway": off + "default-encryption = 'none'\n"} {
		path := m.path("/data/config/" + service + ".toml")
		text, err := os.ReadFile(path)
		must(m.T, err)
		must(m.T, os.WriteFile(path, append([]byte(lines), text...), 0o600))
	}
}

func openAndContinue(m *machine) {
	followChangelog(m)
	m.open()
	m.check("at the first start", m.Probes)
	m.awaitHealthy(int(topology.CurrentLevel()))
	m.awaitSplits()
	m.run("repair report --now --check" + m.where())
	if m.Version >= 4 {
		m.run("audit verify --endpoint " + endpoint)
	}
	m.check("after the upgrade", m.Sequel)
	if m.Standby != "" {
		m.awaitStandby()
		m.run("site verify --deep --endpoint " + endpoint)
	}

	m.stop(syscall.SIGTERM)
	m.open()
	written := slices.DeleteFunc(slices.Clone(m.Sequel), func(p probe) bool { return p.Want["sha256"] == nil })
	m.check("after a restart", slices.Concat(m.Probes, written))
	switch {
	case m.Backup:
		restoreBackup(m)
	case m.isContainer() || strings.Contains(m.Name(), "-repairs-"):
		m.awaitHealthy(int(topology.CurrentLevel()))
		m.stop(syscall.SIGTERM)
		m.loseAllButDisks()
		if m.isDev() {
			m.run("keyring recover" + m.where())
		}
		m.run("recover" + m.where())
		m.open()
		m.check("after a recovery without the keyring", slices.Concat(m.Probes, written))
	}
}

// loseAllButDisks leaves the data disks, and the description of a dev cluster.
func (m *machine) loseAllButDisks() {
	if m.isDev() {
		m.remove(devDir+"/placement", devDir+"/hosts/*/state", devDir+"/tls", devDir+"/etc")
	} else {
		m.remove("/data/config", "/data/state")
	}
}

// restoreBackup follows docs/tasks/backup.md with the release's backup.
func restoreBackup(m *machine) {
	m.stop(syscall.SIGTERM)
	m.remove(devDir + "/placement")
	m.start("p1", "placement --config "+devDir+"/etc/p1.toml")
	restore := m.start("restore", "restore --yes "+backupFile+m.where())
	m.eventually(func() error {
		if log, err := os.ReadFile(m.path("log/restore.log")); !strings.Contains(string(log), "Start the daemons") {
			return fmt.Errorf("the restore has printed %q, %v", log, err)
		}
		return nil
	})
	for _, host := range []string{"a1", "b1", "c1"} {
		m.start(host, "daemon --config "+devDir+"/etc/"+host+".toml")
	}
	if !restore.EndsWithin(patience) || restore.Wait() != nil {
		m.Fatal("the restore does not succeed")
	}
	m.stop(syscall.SIGTERM)
	m.open()
	// The audit log has grown since the backup.
	saved := slices.DeleteFunc(slices.Clone(m.Probes), func(p probe) bool { return p.Grows })
	m.check("after the restore", append(saved, request("GET", "/plain/new/object").wanting("404")))
}

// recoverFromDisks follows docs/tasks/recovery.md before this tree has ever opened the store. Version 6 has no
// keys on its disks, so it needs its keyring.
func recoverFromDisks(m *machine) {
	if m.isDev() {
		m.remove(devDir+"/placement", devDir+"/hosts/*/state", devDir+"/tls")
		m.run("recover" + m.where())
	} else {
		must(m.T, os.Rename(m.dir+"/data/config/keyring", m.dir+"/secrets/keyring"))
		m.loseAllButDisks()
		m.run("recover --keyring /run/secrets/keyring")
	}
	m.open()
	m.check("after the recovery", slices.Concat(m.Probes, m.Sequel))
	m.awaitHealthy(int(topology.CurrentLevel()))
}

// open starts the store and its standby, and waits until they serve.
func (m *machine) open() {
	for line := range strings.SplitSeq(m.Start, ";") {
		m.start(strings.Fields(line)[0], line)
	}
	if m.Standby != "" {
		m.start("standby", m.Standby)
		m.eventually(func() error { return m.compare(probe{Request: "GET " + standbyURL + "/"}.wanting("200")) })
	}
	m.eventually(func() error { return m.compare(request("GET", "/").wanting("200")) })
}

func (m *machine) status() (st health.Status, err error) {
	out, err := m.try("status --json" + m.where())
	if len(out) > 0 { // the exit code may say that the cluster is not healthy
		err = json.Unmarshal(out, &st)
	}
	return st, err
}

// awaitHealthy also waits for the feature level and the journal of a version.
func (m *machine) awaitHealthy(version int) {
	m.eventually(func() error {
		st, err := m.status()
		journaled := version < 3 || st.Journal != nil && st.Journal.Complete == st.Shards
		if err == nil && (st.Verdict != health.Healthy || st.RepairPieces > 0 || !journaled || version >= 4 && int(st.FeatureLevel) != version) {
			err = fmt.Errorf("%s, level %d, %d pieces to repair, journal %+v, %+v", st.Verdict, st.FeatureLevel, st.RepairPieces, st.Journal, st.Codes)
		}
		return err
	})
}

// awaitSplits waits until a split that the release has begun is complete.
func (m *machine) awaitSplits() {
	if !strings.Contains(m.Name(), "-split-") {
		return
	}
	m.eventually(func() error {
		list, err := m.ask(probe{Command: "partition list partitions --json" + m.where()})
		if err == nil && (list["/relocation/phase"] != nil || len(list["/partitions/number"]) != 6) {
			err = fmt.Errorf("want four partitions, of which two have split: %v", list)
		}
		return err
	})
}

// awaitStandby waits until the standby has all changes so far.
func (m *machine) awaitStandby() {
	now := time.Now()
	m.eventually(func() error {
		var site struct {
			CompleteUpTo time.Time `json:"complete_up_to"`
		}
		out, err := m.try("site status --check --json --endpoint " + endpoint)
		if err == nil && (json.Unmarshal(out, &site) != nil || site.CompleteUpTo.Before(now)) {
			err = fmt.Errorf("the standby is behind: %s", out)
		}
		return err
	})
}
