package importer

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// These tests give a gateway the faults of other stores.

// rewrite edits the body of a response.
func rewrite(r *http.Response, edit func(string) string) error {
	defer r.Body.Close()
	doc, err := io.ReadAll(r.Body)
	if r.Request.Method != http.MethodHead {
		respond(r, r.StatusCode, edit(string(doc)))
	}
	return err
}

func respond(r *http.Response, status int, body string) {
	r.Body.Close()
	r.StatusCode, r.ContentLength, r.Body = status, int64(len(body)), io.NopCloser(strings.NewReader(body))
	r.Header.Set("Content-Length", fmt.Sprint(len(body)))
}

func asks(r *http.Response, parameter string) bool { return r.Request.URL.Query().Has(parameter) }

// without removes a key from a listing.
func without(doc, key string) string {
	return regexp.MustCompile(`(?s)<(Version|Contents)><Key>`+regexp.QuoteMeta(key)+`</Key>.*?</(Version|Contents)>`).ReplaceAllString(doc, "")
}

func versionedBucket(s site, keys ...string) {
	s.do("PUT", "data", "")
	s.versioning("data", "Enabled")
	for _, key := range keys {
		s.put("data/"+key, key)
	}
}

func TestAMarkerThatIsNotEncoded(t *testing.T) {
	from, _ := pairOfGateways(t)
	versionedBucket(from, "12%3A00/a", "12%3A00/b", "12%3A00/c", "z")
	marker := regexp.MustCompile(`<NextKeyMarker>[^<]*`)
	ceph := newEndpoint("source", through(from, func(r *http.Response) error {
		return rewrite(r, func(doc string) string {
			return marker.ReplaceAllStringFunc(doc, func(s string) string { s, _ = url.PathUnescape(s); return s })
		})
	}).Client, 1)
	defer ceph.HTTP.CloseIdleConnections()
	for m := range objectsByToken + 1 {
		l, keys := &listing{endpoint: ceph, bucket: "data", method: m, pageSize: 1}, ""
		for key, err := l.peek(t.Context()); key != "" || err != nil; key, err = l.peek(t.Context()) {
			must(t, err)
			_, err = l.take(t.Context(), key)
			must(t, err)
			keys += key[len(key)-1:]
		}
		if keys != "abcz" {
			t.Errorf("method %d lists %q", m, keys)
		}
	}
}

func TestKeysThatTheVersionListingOmits(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a-b", "a/x", "z")
	faulty := through(from, func(r *http.Response) error {
		if !asks(r, "versions") || asks(r, "prefix") {
			return nil
		}
		return rewrite(r, func(doc string) string { return without(doc, "a-b") })
	})
	if im := wantPredicted(t, faulty, to, Options{}); im.Copied.Load() != 3 {
		t.Errorf("%d copied", im.Copied.Load())
	}
	wantPredicted(t, faulty, to, Options{Final: true})
	to.wantObjects(map[string]string{"data/a-b": "a-b"})
}

func TestKeysThatNoListingHas(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "cat/early")
	wantRun(t, from, to, Options{})
	from.put("data/cat", "cat")
	from.put("data/cat/late", "old")
	from.put("data/cat/late", "new")
	hiding := through(from, func(r *http.Response) error {
		return rewrite(r, func(doc string) string { return without(without(doc, "cat/early"), "cat/late") })
	})
	path := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(path, []byte("\uFEFFdata/cat/late\r\n\r\ndata/cat\r\n\"data/no\\nsuch\"\r\n"), 0o600))
	keys, err := ReadKeys(path)
	must(t, err)
	wantPredicted(t, hiding, to, Options{Final: true, Keys: keys}, "changed data/cat/late: the source does not list this key", "failed data/no\nsuch: the list of keys")
	wantPredicted(t, hiding, to, Options{Final: true})
	to.wantObjects(map[string]string{"data/cat/early": "cat/early", "data/cat/late": "new"})

	must(t, os.WriteFile(path, []byte("data/a\ncat.jpg\n"), 0o600))
	if _, err := ReadKeys(path); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a line without a bucket: %v", err)
	}
}

func TestOtherDocumentsAreNoEmptyListing(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	wantRun(t, from, to, Options{})
	for _, doc := range []string{"<html><body>Welcome</body></html>", "<Error><Code>InternalError</Code></Error>", "<ListVersionsResult/>",
		"<ListVersionsResult><Name>another</Name><IsTruncated>false</IsTruncated></ListVersionsResult>"} {
		for _, parameter := range []string{"", "versioning", "versions", "list-type", "lifecycle"} {
			_, notices, err := run(t.Context(), through(from, func(r *http.Response) error {
				if asks(r, parameter) || parameter == "" && r.Request.URL.Path == "/" {
					respond(r, http.StatusOK, doc)
				}
				return nil
			}), to, Options{Final: true, AllowRemovals: 9})
			if said := fmt.Sprint(err, notices); !strings.Contains(said, "the source does not respond with") || to.read("data/a") != "a" {
				t.Errorf("%s for %q: %s", doc, parameter, said)
			}
		}
	}
}

func TestWhatTheKeyMayNotReadIsNotAbsent(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	from.put("data/held", "h", "X-Amz-Object-Lock-Legal-Hold", "ON", "X-Amz-Tagging", "k=v")
	wantRun(t, from, to, Options{})
	from.put("data/new", "n", "X-Amz-Object-Lock-Mode", "COMPLIANCE", "X-Amz-Object-Lock-Retain-Until-Date", "2099-01-01T00:00:00Z", "X-Amz-Tagging", "k=v")
	for subresource, header := range map[string]string{"retention": headerMode, "legal-hold": headerHold, "tagging": "X-Amz-Tagging-Count"} {
		reason := ": the key may not read its " + subresource
		wantPredicted(t, through(from, func(r *http.Response) error {
			r.Header.Del(header)
			if asks(r, subresource) && asks(r, "versionId") {
				respond(r, http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
			}
			return nil
		}), to, Options{}, "failed data/held"+reason, "failed data/new"+reason)
		if h, _, err := to.try("HEAD", "data/held", ""); err != nil || h.Get(headerHold) != "ON" || !hasTags(h) || to.read("data/new") != "404" {
			t.Errorf("without %s: %v, %v", subresource, h, err)
		}
	}
}

func TestAStoreThatIgnoresTheTaggingParameter(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	wantPredicted(t, through(from, func(r *http.Response) error {
		if asks(r, "tagging") && asks(r, "versionId") {
			r.Header.Set("Etag", `"0cc175b9c0f1b6a831c399e269772661"`)
			respond(r, http.StatusOK, "a")
		}
		return nil
	}), to, Options{Final: true})
	to.wantObjects(map[string]string{"data/a": "a"})
}

func TestASourceThatChangesDuringTheRun(t *testing.T) {
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "")
	from.put("data/vanishes", "x")
	from.put("data/replaced", "old")
	var once sync.Once
	wantRun(t, through(from, func(r *http.Response) error {
		if asks(r, "encoding-type") {
			once.Do(func() {
				from.do("DELETE", "data/vanishes", "")
				from.put("data/replaced", "newer")
			})
		}
		return nil
	}), to, Options{})
	to.wantObjects(map[string]string{"data/vanishes": "404", "data/replaced": "newer"})

	from.put("data/late", "x")
	wantPredicted(t, through(from, func(r *http.Response) error {
		r.Header.Set("Date", time.Now().Add(-time.Minute).UTC().Format(http.TimeFormat))
		return nil
	}), to, Options{DryRun: true, Final: true}, "failed data/late: it was written at the source after this run began")
}

func TestTheRegionIsNamed(t *testing.T) {
	from, to := pairOfGateways(t)
	from.Region = "elsewhere"
	if _, _, err := run(t.Context(), from, to, Options{}); err == nil || !strings.Contains(err.Error(), "--source-region") {
		t.Errorf("got %v", err)
	}
}
