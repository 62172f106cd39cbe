package importer

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
)

func TestAFinalRunOfADirectoryWalksForTheCopyOnlyIfMuchDiffers(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for added, want := range map[int]int64{1: 2, differingMax: 3} {
		dir, to := someFiles(t, "changed", "gone", "stays"), gateway(t, "aws")
		path := dir.with(Options{}).Directory
		mustRun(t, site{}, to, dir.with(Options{}))
		dir.write("changed", "other data", fileTime)
		must(t, os.Remove(filepath.Join(path, "gone")))
		must(t, os.Symlink("stays", filepath.Join(path, "link")))
		for _, name := range numbered("new", added) {
			dir.write(name, "new", fileTime)
		}
		var walks atomic.Int64
		im := wantRun(t, site{}, intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if q := r.URL.Query(); q.Has("versions") && !q.Has("prefix") {
				walks.Add(1)
			}
			next.ServeHTTP(w, r)
		}), dir.with(Options{Final: true}), "changed data/link", "remove data/gone")
		if walks.Load() != want || im.Present.Load() != 1 || im.Copied.Load() != int64(added)+1 {
			t.Errorf("%d added: %d walks, %d present, %d copied", added, walks.Load(), im.Present.Load(), im.Copied.Load())
		}
		to.wantObjects(map[string]string{"data/changed": "other data", "data/gone": "404", "data/new0": "new"})
	}
}
