package timedpath

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAPathThatHangsCostsOneWaitAndOneThread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		responds := make(chan struct{})
		look := func(path string) (string, error) {
			calls.Add(1)
			if path == "share" {
				<-responds
			}
			return path, fs.ErrExist
		}
		began := time.Now()
		for _, path := range []string{"share", "share", "share/disk"} {
			if _, err := Look(path, look); !errors.Is(err, ErrNoResponse) || time.Since(began) != Timeout || calls.Load() != 1 {
				t.Errorf("%v after %v and %d calls", err, time.Since(began), calls.Load())
			}
		}
		if got, err := Look("shared", look); got != "shared" || err != fs.ErrExist {
			t.Errorf("another path: %q, %v", got, err)
		}
		close(responds)
		synctest.Wait()
		if got, err := Look("share", look); got != "share" || err != fs.ErrExist {
			t.Errorf("after the file system has responded: %q, %v", got, err)
		}
	})
}

func TestGlobMatchesWhatTheStandardLibraryDoes(t *testing.T) {
	root := t.TempDir()
	for _, dir := range []string{"a/disk/x", "a/other", "b[1]/disk", `c\*/disk/x`, "d"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(root)
	for _, pattern := range []string{"*", "a/*", "*/disk", "*/*", "*/disk/x", "?/*/x", "[ab]*/d?sk", "*/none", "[/disk", "*/[", "*/", "*//disk"} {
		for _, pattern := range []string{pattern, root + "/" + pattern} {
			want, _ := filepath.Glob(pattern)
			if got, hung := Glob(pattern); !slices.Equal(got, want) || hung != nil {
				t.Errorf("%s matches %q, want %q", pattern, got, want)
			}
		}
	}
}
