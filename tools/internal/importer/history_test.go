package importer

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
)

// history returns the contents of the versions of data/a, newest first, each with the mode of its retention.
func (s site) history() (versions []string) {
	for o := range s.minio().ListObjects(s.t.Context(), "data", minio.ListObjectsOptions{Prefix: "a", WithVersions: true}) {
		must(s.t, o.Err)
		text := "marker"
		if !o.IsDeleteMarker {
			h, data, err := s.try("GET", "data/a|versionId="+o.VersionID, "")
			must(s.t, err)
			text = data + strings.ToLower(h.Get(headerMode))
		}
		versions = append(versions, text)
	}
	return versions
}

func (s site) wantHistory(want ...string) {
	s.t.Helper()
	if has := s.history(); !slices.Equal(has, want) {
		s.t.Fatalf("the versions are %q, want %q", has, want)
	}
}

func TestTheDestinationsVersioningAndRetentionApply(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"directory", "directory, locked", "store", "store, locked"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, from, to := someFiles(t, "b"), site{}, gateway(t, "aws")
			opt, modified, lock := f.with(Options{}), fileTime, ""
			write := func(data string) { // each is older than the one before, like a file from a backup
				modified = modified.AddDate(-1, 0, 0)
				f.write("a", data, modified)
			}
			remove := func() { must(t, os.Remove(f.path("a"))) }
			var always []string
			if strings.HasSuffix(name, "locked") {
				lock = "compliance"
				to.do("PUT", "data", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
				to.do("PUT", "data|object-lock", strings.Replace(nineDays, "GOVERNANCE", "COMPLIANCE", 1))
			} else {
				to.do("PUT", "data", "")
				to.versioning("data", "Enabled")
			}
			if strings.HasPrefix(name, "store") {
				from, opt = gateway(t, "aws"), Options{}
				write, remove = func(data string) { from.put("data/a", data) }, func() { from.do("DELETE", "data/a", "") }
				from.do("PUT", "data", "")
				from.put("data/b", "b")
				if lock != "" {
					always = append(always, "changed data/object-lock")
				}
				always = append(always, "changed data/versioning")
			}
			final := opt
			final.Final = true
			load := func(opt Options, want ...string) *Import {
				t.Helper()
				return wantPredicted(t, from, to, opt, slices.Concat(always, want)...)
			}

			write("1")
			load(opt)
			write("")
			load(opt)
			write("3")
			load(final)
			if im := load(final); im.Copied.Load()+im.Updated.Load()+im.Removed.Load() != 0 {
				t.Error("a repeated run has changed something")
			}
			versions := []string{"3" + lock, lock, "1" + lock}
			to.wantHistory(versions...)

			remove()
			load(opt, "extra data/a", "failed data/a")
			id := load(final, "remove data/a: the source has deleted it; a delete marker").UndoID()
			load(final)
			to.wantHistory(append([]string{"marker"}, versions...)...)
			wantUndo(t, to, Options{}, id, "restore data/a: the run had hidden it")
			wantUndo(t, to, Options{}, id)
			to.wantHistory(versions...)
			write("4")
			load(opt)
			to.wantHistory(append([]string{"4" + lock}, versions...)...)
		})
	}
}

func TestANullVersionSurvivesOnceTheDestinationHasVersioning(t *testing.T) {
	t.Parallel()
	f, to := someFiles(t, "a"), gateway(t, "aws")
	f.load(to, Options{})
	to.versioning("data", "Enabled")
	f.load(to, Options{})
	f.write("a", "new", fileTime)
	f.load(to, Options{Final: true})
	wantRun(t, site{}, to, f.with(Options{Verify: true}))
	to.wantHistory("new", "a")
}

func TestAFileThatReturnsUnchangedIsCurrentAgain(t *testing.T) {
	t.Parallel()
	f, away, to := someFiles(t, "a/x", "b"), someFiles(t), gateway(t, "aws")
	to.do("PUT", "data", "")
	to.versioning("data", "Enabled")
	f.load(to, Options{})
	must(t, os.Rename(f.path("a"), away.path("a")))
	f.load(to, Options{Final: true}, "remove data/a/x")
	must(t, os.Rename(away.path("a"), f.path("a")))
	f.load(to, Options{})
	to.wantObjects(map[string]string{"data/a/x": "a/x"})
}

func TestASuspendedSourceOverwritesNoVersion(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "aws"), gateway(t, "aws")
	for s, state := range map[*site]string{&from: "Suspended", &to: "Enabled"} {
		s.do("PUT", "data", "")
		s.versioning("data", state)
	}
	from.put("data/a", "1")
	wantPredicted(t, from, to, Options{}, "changed data/versioning")
	from.put("data/a", "2")
	for range 2 {
		wantPredicted(t, from, to, Options{}, "changed data/versioning", "extra data/a")
	}
	to.wantHistory("2", "1")
}
