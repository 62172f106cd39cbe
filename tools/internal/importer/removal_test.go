package importer

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"ashlar/internal/integrationtest"
)

func TestARemovalIsProvedOnce(t *testing.T) {
	t.Parallel()
	for versioned, want := range map[bool]string{false: "HEAD list GET", true: "list HEAD list GET"} {
		from, to := storeWith(t, "old", versioned, "stays"), gateway(t, "aws")
		target := "data/gone"
		id := from.put(target, "old")
		if versioned {
			target += "|versionId=" + id
		}
		var mu sync.Mutex
		var requests []string
		counting := through(from, func(r *http.Response) error {
			mu.Lock()
			defer mu.Unlock()
			if r.Request.URL.Path == "/data/gone" {
				requests = append(requests, r.Request.Method)
			} else if r.Request.URL.Query().Get("prefix") == "gone" {
				requests = append(requests, "list")
			}
			return nil
		})
		wantRun(t, counting, to, Options{})
		from.do("DELETE", target, "")
		mu.Lock()
		requests = nil
		mu.Unlock()
		wantRun(t, counting, to, Options{Final: true}, "remove data/gone")
		mu.Lock()
		if has := strings.Join(requests, " "); has != want {
			t.Errorf("versioned %v: %s, want %s", versioned, has, want)
		}
		mu.Unlock()
	}
}

func TestAPlannedRemovalStillNeedsItsProof(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for _, versioned := range []bool{false, true} {
		for _, status := range []int{200, 404, 403} {
			from, to := storeWith(t, "old", versioned, "hidden", "stays"), gateway(t, "aws")
			wantRun(t, from, to, Options{})
			_, notices, err := run(t.Context(), through(from, func(r *http.Response) error {
				switch {
				case r.Request.URL.Path != "/data/hidden":
					return rewrite(r, func(doc string) string { return without(doc, "hidden") })
				case r.Request.Method == "HEAD":
					respond(r, http.StatusNotFound, "")
				case status != 200:
					respond(r, status, "<html>Not Found</html>")
				}
				return nil
			}), to, Options{Final: true})
			must(t, err)
			if to.read("data/hidden") != "old" || !strings.Contains(fmt.Sprint(notices), "failed data/hidden: the source does not list it") {
				t.Errorf("versioned %v, status %d: %q", versioned, status, notices)
			}
		}
	}
}
