package importer

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/replication/replicator"
)

// createdIn gives the buckets of a store the creation time of a year, or none. It hides that the store is Ashlar.
func createdIn(year string, s site) site {
	date := "<CreationDate>"
	if year != "" {
		date += year + "-01-01T00:00:00.000Z"
	}
	return through(s, func(r *http.Response) error {
		r.Header.Del(replicator.IdentityHeader)
		if r.Request.URL.Path != "/" {
			return nil
		}
		return rewrite(r, func(doc string) string { return regexp.MustCompile(`<CreationDate>[^<]*`).ReplaceAllString(doc, date) })
	})
}

// acceptRemovals repeats a final run with every code that lets it remove.
func acceptRemovals(t *testing.T, from, to site) {
	t.Helper()
	mustRun(t, from, to, acceptAll(t, from, to, Options{Final: true}))
}

func TestABucketOfAnotherStoreAtTheURLIsNotRemoved(t *testing.T) {
	integrationtest.Slow(t, "runs many imports")
	t.Parallel()
	one, two, to := storeWith(t, "one", false, "a"), gateway(t, "aws"), gateway(t, "aws")
	two.do("PUT", "logs", "")
	two.put("logs/b", "two")
	one.do("PUT", "gone", "")
	one.put("gone/c", "one")
	first, second := createdIn("2001", one), createdIn("2002", two)
	from, set := switchable(first, false)
	mustRun(t, from, to, Options{})
	for _, store := range []site{second, first, gateway(t, "aws"), second, first} {
		set(store)
		acceptRemovals(t, from, to)
		to.wantObjects(map[string]string{"data/a": "one", "gone/c": "one", "logs/b": "two"})
	}
	one.deleteBucket("gone") // its other bucket shows which store it is
	acceptRemovals(t, from, to)
	to.wantObjects(map[string]string{"data/a": "one", "gone/c": "404", "logs/b": "two"})
}

func TestAMissingBucketThatTwoStoresShareLosesOnlyItsOwn(t *testing.T) {
	t.Parallel()
	one, two, to := storeWith(t, "one", false, "a"), storeWith(t, "two", false, "b"), gateway(t, "aws")
	one.do("PUT", "stays", "")
	first := createdIn("2001", one)
	from, set := switchable(first, false)
	mustRun(t, from, to, Options{})
	set(createdIn("2002", two))
	c := wantStopped(t, from, to, Options{}, "this is another one", "nothing shows that it is the store")
	mustRun(t, from, to, Options{Accept: []string{c.separate[0], c.same[1]}})
	one.deleteBucket("data")
	set(first)
	acceptRemovals(t, from, to)
	to.wantObjects(map[string]string{"data/a": "404", "data/b": "two"})
}

func TestAnyRunKeepsWhatAnUnprovenSourceReplaces(t *testing.T) {
	t.Parallel()
	const tags = "<Tagging><TagSet><Tag><Key>of</Key><Value>%s</Value></Tag></TagSet></Tagging>"
	for name, c := range map[string]struct {
		year        string
		moves, kept bool
	}{"proven": {"2001", false, false}, "a copy at another URL": {"2001", true, true}, "no creation times": {"", false, true}} {
		one, to := storeWith(t, "one", false, "a"), gateway(t, "aws")
		one.do("PUT", "data|tagging", fmt.Sprintf(tags, "one"))
		from, set := switchable(createdIn(c.year, one), false)
		mustRun(t, from, to, Options{})
		two := storeWith(t, "two", false, "a")
		two.do("PUT", "data|tagging", fmt.Sprintf(tags, "two"))
		set(createdIn(c.year, two))
		if c.moves {
			from = createdIn(c.year, two)
		}
		im, _ := mustRun(t, from, to, acceptAll(t, from, to, Options{}))
		if to.read("data/a") != "two" || (im.UndoID() != "") != c.kept {
			t.Fatalf("%s: the object is %q, and the undo %q", name, to.read("data/a"), im.UndoID())
		} else if !c.kept {
			continue
		}
		wantUndo(t, to, Options{}, im.UndoID(), "restore data/a", "restore data/tagging")
		if has := to.do("GET", "data|tagging", ""); to.read("data/a") != "one" || !strings.Contains(has, "one") {
			t.Errorf("%s: the object is %q, with the bucket's tags %s", name, to.read("data/a"), has)
		}
	}
}

func TestADoubtAboutOneBucketKeepsWhatIsReplacedInAll(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "first", false, "a"), gateway(t, "aws")
	from.do("PUT", "logs", "")
	mustRun(t, from, to, Options{})
	from.deleteBucket("logs")
	from.do("PUT", "logs", "")
	from.put("data/a", "second")
	im, _ := mustRun(t, from, to, acceptAll(t, from, to, Options{}))
	to.wantObjects(map[string]string{"data/a": "second"})
	wantUndo(t, to, Options{}, im.UndoID(), "restore data/a")
	to.wantObjects(map[string]string{"data/a": "first"})
}

func TestAnyRunKeepsWhatAnotherDirectoryAtThePathReplaces(t *testing.T) {
	t.Parallel()
	f, other, to := someFiles(t, "a"), someFiles(t), gateway(t, "aws")
	replace := func(content string, years int) (undo string) {
		f.write("a", content, fileTime.AddDate(years, 0, 0))
		im, _ := mustRun(t, site{}, to, f.with(Options{}))
		to.wantObjects(map[string]string{"data/a": content})
		return im.UndoID()
	}
	f.load(to, Options{})
	if undo := replace("changed", 1); undo != "" {
		t.Errorf("the same directory has the undo %s", undo)
	}
	must(t, os.Rename(f.dir, f.dir+".unmounted"))
	must(t, os.Rename(other.dir, f.dir))
	undo := replace("of another disk", 2)
	if undo == "" {
		t.Fatal("the object was replaced without a copy")
	}
	wantUndo(t, to, Options{}, undo, "restore data/a")
	to.wantObjects(map[string]string{"data/a": "changed"})
}

func TestAllowRemovalsCoversOnlyWhatAStopHasShown(t *testing.T) {
	t.Parallel()
	from, to, dir := storeWith(t, "one", false, numbered("k", 14)...), gateway(t, "aws"), t.TempDir()
	wantRun(t, from, to, Options{})
	for _, key := range numbered("data/k", 11) {
		from.do("DELETE", key, "")
	}
	opt := Options{Final: true, ShownDir: dir}
	if _, _, _, err := runStrictly(t.Context(), from, to, opt); err == nil {
		t.Fatal("no stop")
	}
	from.put("data/k0", "back")
	from.do("DELETE", "data/k11", "")
	opt.AllowRemovals = 11
	if _, notices, _, err := runStrictly(t.Context(), from, to, opt); err == nil || !strings.Contains(fmt.Sprint(notices), "has shown other removals") {
		t.Fatalf("%v after %q", err, notices)
	}
	to.wantObjects(map[string]string{"data/k1": "one", "data/k11": "one"})
	mustRun(t, from, to, opt) // that stop has shown them
	to.wantObjects(map[string]string{"data/k1": "404", "data/k11": "404"})
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v, %v", left, err)
	}
}

func TestARunThatKeptNothingHasNoUndo(t *testing.T) {
	t.Parallel()
	from, real := storeWith(t, "one", false, "a", "b", "stays"), gateway(t, "aws")
	var full atomic.Bool
	to := intercepted(real, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if full.Load() && strings.Contains(r.URL.Path, "/"+folderVersions) {
			w.WriteHeader(http.StatusForbidden)
		} else {
			next.ServeHTTP(w, r)
		}
	})
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/a", "")
	wantRun(t, from, to, Options{Final: true}, "remove data/a")
	from.do("DELETE", "data/b", "")
	full.Store(true)
	for range 2 {
		if im, notices := mustRun(t, from, to, Options{Final: true}); im.UndoID() != "" || real.read("data/b") != "one" {
			t.Fatalf("the undo is %q after %q", im.UndoID(), notices)
		}
	}
	full.Store(false)
	wantUndo(t, to, Options{}, LastRun, "restore data/a")
}

func TestAnUploadJustBeforeTheRemovalKeepsItsBucket(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "one", false, "a"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	from.deleteBucket("data")
	acceptRemovals(t, from, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == "DELETE" && strings.Trim(r.URL.Path, "/") == "data" && r.URL.RawQuery == "" {
			to.do("POST", "data/late|uploads", "")
		}
		next.ServeHTTP(w, r)
	}))
	if uploads := to.do("GET", "data|uploads", ""); !strings.Contains(uploads, "late") {
		t.Error(uploads)
	}
}
