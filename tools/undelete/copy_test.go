package undelete

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"ashlar/s3gw/store"
)

func TestCopyEndsAtARejectedPart(t *testing.T) {
	w := newWorld(t, store.VersioningEnabled)
	w.put(w.g1, "large", large+"a")
	w.hour.Store(1)
	w.put(w.g1, "large", "b")
	for _, part := range []string{"1", "2"} {
		w.reject.Store(new(func(r *http.Request) int {
			query := r.URL.Query()
			if r.Method == http.MethodPost && query.Has("uploadId") {
				t.Errorf("the upload is completed without part %s", part)
			}
			if query.Get("partNumber") == part {
				return http.StatusForbidden
			}
			return 0
		}))
		if result := w.run(hourOne(true))["large"]; result.Type != Failed {
			t.Errorf("without part %s: %v", part, result)
		}
		w.want("large", "b")
		if uploads := w.get("", url.Values{"uploads": {""}}); strings.Contains(uploads, "<Upload>") {
			t.Error(uploads)
		}
	}
}
