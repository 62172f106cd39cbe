package console_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/store"
)

func TestBrowseAsItWas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		remove := func(key string) {
			if _, err := s.store.DeleteObject(t.Context(), "docs", key, "", "", store.Conditions{}); err != nil {
				t.Fatal(err)
			}
		}
		for _, key := range []string{"f/changed" + markup[:8], "f/deleted-later", "f/deleted-before", "f/sub/x", "many/a", "many/b"} {
			s.root.upload(key, "then", "").want(200)
		}
		remove("f/deleted-before")
		for range 450 { // versions that need not be read
			remove("many/a")
		}
		s.root.upload("many/a", "then", "").want(200)
		time.Sleep(time.Minute)
		at := "&at=" + time.Now().UTC().Format("2006-01-02T15:04")
		s.root.upload("f/changed"+markup[:8], "now", "&replace").want(200)
		s.root.upload("f/created-later", "now", "").want(200)
		remove("f/deleted-later")
		for range 5100 { // more than one page reads
			remove("many/a")
		}

		page := s.root.get("/files?bucket=docs&prefix=f/"+at).want(200, "deleted-later", "as it was").without("deleted-before").without("created-later").without(markup[:8]).without("Upload files")
		if got := s.root.get(page.first(`href="([^"]+)">Download`)).want(200).Body.String(); got != "then" {
			t.Errorf("the download has %q", got)
		}
		s.root.get(page.first(`class="key i-folder" href="([^"]+)"`)).want(200, "as it was", "Download")

		page = s.root.get("/files?bucket=docs&prefix=many/"+at).want(200, "Continue on the next page").without("Download")
		page = s.root.get(page.first(`href="([^"]+)">Next page`)).want(200).without("Next page")
		if n := strings.Count(page.Body.String(), ">Download<"); n != 2 {
			t.Errorf("the second page has %d objects, want 2", n)
		}

		for text, want := range map[string]string{"tomorrow": "Enter a date", "0001-01-01": "Enter a date", "9999-01-01T00:00": "in the future"} {
			s.root.get(fmt.Sprint("/files?bucket=docs&at=", text)).want(400, want)
		}
	})
}
