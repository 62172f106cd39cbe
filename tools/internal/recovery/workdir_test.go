package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
)

func expectError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

// expectNoScratch expects that a run, however it has ended, has closed its files and removed the temporary ones.
func (c *cluster) expectNoScratch() {
	c.Helper()
	entries, _ := os.ReadDir(c.workDir)
	if len(entries) == 0 {
		return
	}
	for _, e := range entries {
		if name := e.Name(); name == sortDir || strings.HasPrefix(name, "manifests-") || strings.HasPrefix(name, ".new-") {
			c.Errorf("the run leaves %s", name)
		}
	}
	descriptors, err := os.ReadDir("/proc/self/fd")
	must(c.T, err)
	for _, fd := range descriptors {
		if path, _ := os.Readlink("/proc/self/fd/" + fd.Name()); strings.HasPrefix(path, c.workDir+"/") {
			c.Errorf("the run leaves %s open", path)
		}
	}
}

// rejectedObject has an object in its own history whose bucket is gone.
func rejectedObject(c *cluster) {
	forgotten, own := c.diverge()
	forgotten.put("b")
	own.lead().put("c", "gone/k").replicaOn(1)
}

func TestSavedRowsStayUntilTheRejectedOnesAreKept(t *testing.T) {
	for name, obstacle := range map[string]func(c *cluster) string{
		"the loss cannot be saved": func(c *cluster) string { return c.path(unfinishedName) },
		"the rows cannot be renamed": func(c *cluster) string {
			digest, err := digestOf(c.path(forkRowsName))
			must(c.T, err)
			return c.path("recovered-history-ID-1." + digest)
		},
	} {
		withCluster(t, name, func(c *cluster) {
			rejectedObject(c)
			c.interruptAt(beforeAdding)
			path := obstacle(c)
			c.on("get 1 o", func() error { return obstruct(path) })
			c.mustFail(command{}, path)
			expectLines(c.T, "files of the shard", append(c.files("*-1.rows"), c.files("*-1.json")...), c.path(forkRowsName), c.path(forkName))
		})
	}
	withCluster(t, "the rows are gone", func(c *cluster) {
		r, objects := &Run{WorkDir: c.workDir}, map[string]string{"version": "key"}
		must(c.T, r.saveFork(c.m, 1, &fork{}))
		for _, omitted := range []omissions{{rejected: objects}, {differing: objects}} {
			expectError(c.T, r.endFork(c.m, 1, omitted, &Report{}), "open "+c.path(forkRowsName))
		}
		expectLines(c.T, "files", c.files("*"), c.path(forkName))
	})
}

func TestRowsThatAreDamagedDuringARunAreNotGivenUp(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := forgottenJournal(c)
		c.interruptAt(beforeAdding)
		sound, err := os.ReadFile(c.path(forkRowsName))
		must(c.T, err)
		c.on(beforeAdding, func() error { return os.Truncate(c.path(forkRowsName), 20) })
		c.mustFail(command{}, "reading "+c.path(forkRowsName))
		c.before = nil
		must(c.T, os.WriteFile(c.path(forkRowsName), sound, 0o600))
		c.mustRun(command{})
		c.expectRecovered(want)
	})
}

func TestNoLossIsAcceptedWithoutAWorkDirectory(t *testing.T) {
	for name, prepare := range map[string]func(*cluster){
		"before a newer map": func(c *cluster) { forgottenShardInReplica(c) },
		"of another recovery": func(c *cluster) {
			c.objects.serve()
			c.m.Restore.Unfinished = topology.Unfinished{ID: ashlar.NewID()}
		},
	} {
		withCluster(t, name, func(c *cluster) {
			prepare(c)
			must(c.T, os.Symlink("nowhere/work", c.workDir))
			c.mustFail(command{accept: true}, "mkdir "+c.workDir)
			c.expectOrders("")
		})
	}
}

func TestTheMapNamesNoRecoveryThatItsDirectoryDoesNotName(t *testing.T) {
	withCluster(t, "the file cannot be written", func(c *cluster) {
		r := &Run{WorkDir: c.workDir}
		must(c.T, r.saveFork(c.m, 1, &fork{added: listedRows(nil)}))
		must(c.T, obstruct(c.path(unfinishedName)))
		expectError(c.T, r.markUnfinished(c.Context(), c.m), c.path(unfinishedName))
	})
	t.Run("the directory has no path", func(t *testing.T) {
		gone := t.TempDir()
		t.Chdir(gone)
		must(t, os.Remove(gone))
		_, err := (&Run{WorkDir: "."}).writeUnfinished(&topology.Map{}, nil)
		expectError(t, err, "getwd")
	})
}

func TestTheAcceptedFindingsStayUntilTheReportIsSaved(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := oneOfTwoIsDamaged(c)
		c.on("finish", func() error { return obstruct(c.path(findingsFile)) })
		c.mustFail(command{accept: true}, "its findings were not saved")
		c.before = nil
		must(c.T, os.RemoveAll(c.path(findingsFile)))
		expectLines(c.T, "losses", c.mustRun(command{}).Losses, want.losses...)
	})
}

// That release has kept its findings only in their own file.
func TestTheRecoveryOfAnOlderReleaseIsEndedWithItsFindings(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		want := oneOfTwoIsDamaged(c)
		c.interruptAt(beforeAdding)
		own := (&Run{WorkDir: c.workDir}).ownUnfinished(c.m)
		must(c.T, writeJSON(c.path(unfinishedName), own))
		report := c.mustRun(command{})
		c.expectReport(report, want)
		expectLines(c.T, "losses", report.Losses, want.losses...)
	})
}

func TestAFullWorkDirectoryIsExplained(t *testing.T) {
	err := writeRows(filepath.Join(t.TempDir(), "rows"), 0, func(func(meta.Row) error) error { return syscall.ENOSPC })
	expectError(t, err, "--work-dir")
	if !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
}
