package console_test

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/s3gw/console"
)

const allowAll = `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`

// selected is the form of a page on which every checkbox is selected.
func selected(page result) string {
	return url.Values{"item": page.all(`name="item" value="([^"]+)"`)}.Encode()
}

func (s *site) put(keys ...string) {
	s.t.Helper()
	for _, key := range keys {
		s.root.upload(key, key, "&replace").want(200)
	}
}

func (s *site) wantKeys(want ...string) {
	s.t.Helper()
	if got := s.api("GET", "/docs", "").want(200).all(`<Key>([^<]+)`); !slices.Equal(got, want) {
		s.t.Fatalf("the bucket has %q, want %q", got, want)
	}
}

func TestDeleteOnlyWhatWasConfirmed(t *testing.T) { synctest.Test(t, deleteOnlyWhatWasConfirmed) }

func deleteOnlyWhatWasConfirmed(t *testing.T) {
	s := newSite(t)
	s.put("a", "a\r\n\x01", "a <&> ", "a/1", "a/b/2", "a/denied", "a-replaced", "b")
	ann := s.user("ann", allowAll+`,{"Effect":"Deny","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::docs/a/denied"}`)
	question := ann.post("/delete?bucket=docs&prefix=a", selected(ann.get("/files?bucket=docs&prefix=a"))).want(200, "Delete 7 objects?", "can be restored")
	ann.get("/download" + object("a")).want(200)
	time.Sleep(time.Second) // the precision of listings
	s.put("a/later", "ab")
	s.root.upload("a-replaced", "other content", "&replace").want(200)
	ann.submit(question).want(409, "Deleted 5 objects, but not 3 others")
	ann.submit(question).want(409, "but not 3 others") // as after a lost response
	s.wantKeys("a-replaced", "a/denied", "a/later", "ab", "b")
	for _, form := range []string{"", "item=x", "item=.0.", "item=YQ.0.", "item=Yg.1.etag", "all=on&until=soon", "all=on&x=" + strings.Repeat("x", 1<<20)} {
		ann.post("/delete?bucket=docs&prefix=a", form).want(400)
	}
}

func TestDeleteInSteps(t *testing.T) {
	s := newSite(t)
	s.root.post("/folder?bucket=docs", "name=f").want(303)
	s.root.post("/folder?bucket=docs", "name=f/").want(409, "already exists")
	s.root.post("/folder?bucket=docs", "name=..").want(400)
	s.put("f/a", "f/b/1", "f/z", "f/zz/1", "g")
	for i := range 1000 {
		s.put(fmt.Sprint("f/m/", i))
	}
	s.root.post("/delete?bucket=docs&prefix=f/", "all=on").want(200, "Delete 1,004 objects?")
	page := s.root.submit(s.root.post("/delete?bucket=docs&prefix=f/", selected(s.root.get("/files?bucket=docs&prefix=f/")))).want(200, "1,000 objects so far")
	s.root.follow(s.root.submit(page)).want(200, "Deleted 1,004 objects", "This folder is empty")
	s.wantKeys("f/", "g")
}

func TestArchive(t *testing.T) {
	s := newSite(t)
	want := map[string]string{"a": "f/a", "d/<ü>": "f/d/<ü>", "_../up": "f/../up", "_/root": "f//root", "b_c": `f/b\c`, "b_c~5": "f/b_c", "_C:/x": "f/C:/x", "full/_": "f/full/"}
	s.put(append(slices.Collect(maps.Values(want)), "f/secret", "g")...)
	s.root.post("/folder?bucket=docs&prefix=f/", "name=empty").want(303)
	want["empty/"], want["NOT-DOWNLOADED.txt"] = "", "This archive lacks 1 object, starting with:\n\"f/secret\": Access Denied (AccessDenied)\n"
	ann := s.user("ann", allowAll+`,{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::docs/f/secret"}`)
	body := ann.post("/archive?bucket=docs&prefix=f/", "all=on").want(200).Body.Bytes()
	z, err := zip.NewReader(bytes.NewReader(body), int64(len(body)))
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, f := range z.File {
		r, err := f.Open()
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		got[f.Name] = string(content)
		if err != nil {
			t.Fatal(err)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
	ann.post("/archive?bucket=docs&prefix=f/secret", "all=on").want(403, "AccessDenied")

	gateway := s.Gateway.Handler
	s.Gateway.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/docs/g" {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			gateway.ServeHTTP(w, r)
		}
	})
	defer func() {
		if r := recover(); r != http.ErrAbortHandler {
			t.Errorf("an outage did not abort the download: %v", r)
		}
	}()
	ann.post("/archive?bucket=docs", "all=on")
}

func TestRestoreAnyVersion(t *testing.T) {
	console.LimitCopies(t, 5<<20)
	for _, content := range []string{"small", strings.Repeat("large", 1<<20) + "end"} {
		s := newSite(t)
		b := s.root
		s.api("PUT", "/docs/k", content, "Content-Length", fmt.Sprint(len(content)), "Content-Type", "text/x-old", "X-Amz-Meta-Author", "<b>ann", "X-Amz-Tagging", "team=a%20b%2Bc").want(200)
		s.put("k", "k2")
		question := b.post(b.get("/object"+object("k")).want(200).without("k2").first(`formaction="(/restore[^"]+)"`), "ask=").want(200, "All other versions are kept")
		page := b.follow(b.submit(question)).want(200, "was restored", "text/x-old", "<b>ann", "a b+c").without("<b>ann")
		versions := page.all(`formaction="(/delete-version[^"]+)"`)
		if got := b.get("/download" + object("k")).Body.String(); got != content || len(versions) != 3 {
			t.Fatalf("%.20q, versions %q", got, versions)
		}
		s.user("reader", `{"Effect":"Allow","Action":["s3:Get*","s3:DeleteObject"],"Resource":"*"}`).post(versions[0], "").want(403)
		b.submit(b.post(versions[0], "ask=").want(200, "permanently")).want(303)
		b.get("/download"+object("k")).want(200, "k")
		b.post("/delete-version"+object("k"), "").want(400)
	}
}

func TestLockedVersionStays(t *testing.T) {
	s := newSite(t)
	s.api("PUT", "/docs?object-lock", `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
		<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>`).want(200)
	s.put("k")
	s.root.post(s.root.get("/object"+object("k")).want(200, "GOVERNANCE").first(`formaction="(/delete-version[^"]+)"`), "").want(403)
	s.wantKeys("k")
}

func TestConfirmationEndsWithVersioning(t *testing.T) {
	s := newSite(t)
	b := s.root
	s.put("k", "k")
	questions := []result{b.post("/delete?bucket=docs", "all=on"), b.post(b.get("/object"+object("k")).first(`formaction="(/restore[^"]+)"`), "ask=")}
	b.post("/versioning?bucket=docs", "status=Suspended").want(303)
	for _, question := range questions {
		b.submit(question).want(409, "no longer enabled")
	}
	s.wantKeys("k")
}

// In virtual time the new object is no newer than the others, like an imported or replicated one.
func TestDeleteNoticesAddedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.put("f/b")
		question := s.root.post("/delete?bucket=docs&prefix=f/", "all=on").want(200, "Delete 1 object?")
		s.put("f/a")
		s.root.submit(question).want(409, "were added")
		s.wantKeys("f/a", "f/b")
	})
}
