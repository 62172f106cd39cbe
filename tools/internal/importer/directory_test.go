package importer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/bulk"
)

var fileTime = time.Date(2020, 1, 2, 3, 4, 5, 6, time.UTC)

// files is a directory that is imported into the bucket data.
type files struct {
	t   *testing.T
	dir string
}

// someFiles have their names as content.
func someFiles(t *testing.T, names ...string) files {
	f := files{t, t.TempDir()}
	for _, name := range names {
		f.write(name, name, fileTime)
	}
	return f
}

func (f files) path(name string) string { return filepath.Join(f.dir, name) }

func (f files) write(name, content string, modified time.Time) {
	must(f.t, os.MkdirAll(filepath.Dir(f.path(name)), 0o755))
	must(f.t, os.WriteFile(f.path(name), []byte(content), 0o644))
	must(f.t, os.Chtimes(f.path(name), modified, modified))
}

func (f files) with(opt Options) Options {
	opt.Directory, opt.Buckets = f.dir, []string{"data"}
	return opt
}

func (f files) load(to site, opt Options, want ...string) *Import {
	f.t.Helper()
	return wantPredicted(f.t, site{}, to, f.with(opt), want...)
}

func TestADirectoryIsLoadedAndFollowed(t *testing.T) {
	t.Parallel()
	names := []string{"a.png", "a/b", "a-b/c", ".hidden", "new\nline\x01", `100% a+b?#\ `, "日本/é", "gone", "older", "same"}
	f, to := someFiles(t, names...), gateway(t, "aws", withKeys)
	medium := strings.Repeat("m", bulk.DataBytesMax+1)
	f.write("medium", medium, fileTime)
	f.write("empty", "", time.Unix(0, 0))
	f.load(to, Options{})
	for _, name := range names {
		to.wantObjects(map[string]string{"data/" + name: name})
	}
	h, _, err := to.try("HEAD", "data/a.png", "")
	must(t, err)
	if h.Get("Content-Type") != "image/png" || h.Get("Last-Modified") != fileTime.Format(http.TimeFormat) ||
		h.Get("X-Amz-Meta-Mtime") != "1577934245.000000006" || h.Get(headerEncryption) != "AES256" {
		t.Error(h)
	}
	if n := wantRun(t, site{}, to, f.with(Options{Verify: true})).Copied.Load(); n != 0 {
		t.Errorf("%d files were copied again", n)
	}

	f.write("older", "restored", fileTime.AddDate(-1, 0, 0))
	f.write("same", "SAME", fileTime)
	must(t, os.Remove(f.path("gone")))
	to.put("data/own", "a client's")
	f.load(to, Options{}, "extra data/gone", "extra data/own", "failed data/gone")
	to.wantObjects(map[string]string{"data/older": "restored", "data/same": "SAME", "data/gone": "gone", "data/medium": medium, "data/empty": ""})
	f.write("own", "a file", fileTime)
	f.load(to, Options{Final: true}, "failed data/own: a client", "remove data/gone")
	to.wantObjects(map[string]string{"data/gone": "404", "data/own": "a client's"})
	to.do("DELETE", "data/own", "")
	f.load(to, Options{Final: true})

	before := to.describe("data")
	_, notices := mustRun(t, site{}, to, someFiles(t, "same").with(Options{Final: true}))
	if !strings.Contains(notices[len(notices)-1], "failed data/same: another source (data at file:") || !slices.Equal(to.describe("data"), before) {
		t.Errorf("a final run from another directory: %q", notices)
	}
	to.do("PUT", "data|lifecycle", expireAll)
	f.write("late", "late", fileTime)
	f.write("same", "again", fileTime)
	f.load(to, Options{}, "failed data/late: the destination's lifecycle rule", "failed data/same: the destination's lifecycle rule")
}

func TestWhatIsNoOrdinaryFileIsReported(t *testing.T) {
	t.Parallel()
	f, to := someFiles(t, "bad\xff", strings.Repeat(strings.Repeat("x", 250)+"/", 5)+"f"), gateway(t, "aws")
	f.write("future", "f", time.Now().AddDate(1, 0, 0))
	f.write("past", "p", time.Unix(-5, 0))
	must(t, os.Symlink(someFiles(t, "outside").dir, f.path("link")))
	must(t, syscall.Mkfifo(f.path("pipe"), 0o600))
	f.load(to, Options{}, "changed data/future: its modification time", "changed data/link: it is a symbolic link", "changed data/past", "changed data/pipe",
		"failed data/bad\xff: an object key must be UTF-8", "failed data/xxx")
	to.wantObjects(map[string]string{"data/future": "f", "data/past": "p", "data/link/outside": "404"})
}

// It is not parallel, because it changes the user of the process.
func TestWhatCannotBeReadIsNotAbsent(t *testing.T) {
	f, to := someFiles(t, "closed/a", "linked/a", "open", "secret"), gateway(t, "aws")
	f.load(to, Options{})
	must(t, os.RemoveAll(f.path("linked")))
	must(t, os.Symlink("unmounted", f.path("linked")))
	for name, mode := range map[string]os.FileMode{"..": 0o755, ".": 0o755, "closed": 0, "secret": 0} {
		must(t, os.Chmod(f.path(name), mode))
	}
	defer func() { must(t, os.Chmod(f.path("closed"), 0o755)) }()
	t.Chdir(f.dir) // its parents may be private
	if os.Geteuid() == 0 {
		must(t, syscall.Seteuid(65534))
		defer func() { must(t, syscall.Seteuid(0)) }()
	}
	files{t, "."}.load(to, Options{Final: true}, "changed data/linked", "failed data/closed/: it cannot be read: permission denied", "failed data/closed/a: it cannot be read",
		`failed data/linked/a: "linked" is now a symbolic link`, "failed data/secret: it cannot be read")
	to.wantObjects(map[string]string{"data/closed/a": "closed/a", "data/linked/a": "linked/a", "data/secret": "secret"})
}

func TestALargeFileChangesWhileItIsRead(t *testing.T) {
	integrationtest.Slow(t, "takes about a second")
	t.Parallel()
	f, to := someFiles(t, "large"), gateway(t, "aws")
	must(t, os.Truncate(f.path("large"), partBytes+1))
	var once sync.Once
	im := wantRun(t, site{}, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Has("uploads") {
			once.Do(func() { f.write("large", strings.Repeat("x", partBytes)+"end", fileTime) })
		}
		next.ServeHTTP(w, r)
	}), f.with(Options{}))
	if end := to.do("GET", "data/large", "", "Range", "bytes=-5"); end != "xxend" || im.Copied.Load() != 1 || strings.Contains(to.read("data|uploads"), "<Upload>") {
		t.Errorf("it ends with %q after %d copies; %s", end, im.Copied.Load(), to.read("data|uploads"))
	}
}

func TestFoldersAreListedInKeyOrderWithAnyWindow(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	var want []string
	for i := range 150 {
		name := "a"
		for range r.IntN(4) {
			name += []string{"-", "/a", "/a", "z", "."}[r.IntN(5)]
		}
		want = append(want, fmt.Sprint(name, i))
	}
	slices.Sort(want)
	f := someFiles(t, want...)
	b := &bucket{Import: New(f.with(Options{}), func(n Notice) { t.Error(n) })}
	must(t, b.openDirectory())
	defer b.root.Close()
	var l *listing
	for _, window := range []int{1, 2, 7, 1000} {
		var got []string
		for l = b.listFiles(window, false); !l.ended; {
			must(t, l.fetch(t.Context()))
			for _, v := range l.ahead {
				got = append(got, v.Key)
			}
		}
		must(t, l.tree.recount(t.Context()))
		if !slices.Equal(got, want) {
			t.Errorf("window %d: %q", window, got)
		}
	}
	f.write("a/late", "", fileTime)
	if l.tree.recount(t.Context()) == nil {
		t.Error("the count misses a file")
	}
}

func TestAClientsTagsSurviveAChangeAtTheSource(t *testing.T) {
	t.Parallel()
	for _, directory := range []bool{true, false} {
		f, from, to := someFiles(t), site{}, gateway(t, "aws")
		opt, write := f.with(Options{}), func(data string) { f.write("a", data, fileTime) }
		if !directory {
			from, opt, write = gateway(t, "aws"), Options{}, func(data string) { from.put("data/a", data) }
			from.do("PUT", "data", "")
		}
		write("first")
		wantRun(t, from, to, opt)
		to.do("PUT", "data/a|tagging", "<Tagging><TagSet><Tag><Key>secret</Key><Value>yes</Value></Tag></TagSet></Tagging>")
		write("second")
		wantPredicted(t, from, to, opt, "failed data/a")
		if tags := to.read("data/a|tagging"); !strings.Contains(tags, "secret") {
			t.Errorf("the tag is lost: %s", tags)
		}
		to.do("DELETE", "data/a", "")
		wantRun(t, from, to, opt)
		to.wantObjects(map[string]string{"data/a": "second"})
	}
}

func TestAFileDoesNotReplaceTheObjectOfAnotherStore(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "aws"), gateway(t, "aws")
	from.do("PUT", "data", "")
	from.put("data/a", "the only copy")
	wantRun(t, from, to, Options{})
	someFiles(t, "a", "b").load(to, Options{}, "failed data/a: another source")
	to.wantObjects(map[string]string{"data/a": "the only copy", "data/b": "b"})
}

func TestMinIOsDataIsRejected(t *testing.T) {
	t.Parallel()
	f, to := someFiles(t, "drives/1/.minio.sys/config/iam/secret.json", "drives/1/photos/cat.jpg/uuid/part.1", "old/.minio.sys/format.json", "old/photos/cat.jpg", "notes/xl.meta"), gateway(t, "aws")
	f.write("drives/1/photos/cat.jpg/xl.meta", "XL2 \x01\x00", fileTime)
	f.write("legacy/cat.jpg/xl.json", `{"version":"1.0.1","format":"xl"}`, fileTime)
	for _, part := range []string{"drives", "drives/1", "drives/1/photos", "drives/1/photos/cat.jpg", "drives/1/.minio.sys/config", "old", "legacy"} {
		_, _, err := run(t.Context(), site{}, to, files{t, f.path(part)}.with(Options{}))
		if !errors.Is(err, errMinIOData) || to.read("data") != "404" {
			t.Errorf("%s: %v", part, err)
		}
	}
	const internal = ": it holds MinIO's internal files"
	f.load(to, Options{Final: true}, "failed data/drives/1/"+internal, "failed data/legacy/cat.jpg/"+internal, "failed data/old/"+internal)
	if objects := to.describe("data"); len(objects) != 1 || !strings.HasPrefix(objects[0], "notes/xl.meta") {
		t.Errorf("the bucket has %q", objects)
	}
	files{t, f.path("old/photos")}.load(gateway(t, "aws"), Options{Final: true})
}

func TestOnlyARuleThatCanExpireAFileBlocksIt(t *testing.T) {
	t.Parallel()
	f, to := someFiles(t, "a", "large-file", "tmp/b"), gateway(t, "minio")
	to.do("PUT", "data", "")
	to.do("PUT", "data|lifecycle", rulesXML(
		strings.Replace(ruleXML("disabled", anyKey, expireAfter(1)), "Enabled", "Disabled", 1),
		ruleXML("markers", anyKey, "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"),
		ruleXML("history", anyKey, afterFiveDays), ruleXML("tagged", tagged, expireAfter(1)),
		ruleXML("tmp", "<Prefix>tmp/</Prefix>", expireAfter(1)), ruleXML("large", "<ObjectSizeGreaterThan>9</ObjectSizeGreaterThan>", expireAfter(1))))
	f.load(to, Options{}, `failed data/large-file: the destination's lifecycle rule "large"`, `failed data/tmp/b: the destination's lifecycle rule "tmp"`)
	to.wantObjects(map[string]string{"data/a": "a", "data/large-file": "404", "data/tmp/b": "404"})
}

// It is not parallel, because it changes the user of the process.
func TestAClosedLostAndFoundIsNoFailure(t *testing.T) {
	f, to := someFiles(t, "a", "lost+found/#12", "mount/lost+found/#13"), gateway(t, "aws")
	must(t, os.Chmod(f.dir, 0o755))
	for _, name := range []string{"lost+found", "mount/lost+found"} {
		must(t, os.Chmod(f.path(name), 0))
		defer func() { must(t, os.Chmod(f.path(name), 0o755)) }()
	}
	t.Chdir(f.dir) // its parents may be private
	if os.Geteuid() == 0 {
		must(t, syscall.Seteuid(65534))
		defer func() { must(t, syscall.Seteuid(0)) }()
	}
	files{t, "."}.load(to, Options{Final: true}, "changed data/lost+found/: only root may read", "changed data/mount/lost+found/")
}
