package importer

import (
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"ashlar/s3gw/s3client"
	"ashlar/tools/signed"
)

var errCut = errors.New("the link is cut")

// cutAfter ends a longer body with an error.
func cutAfter(body io.Reader, length, limit int64) io.Reader {
	if length <= limit {
		return body
	}
	return io.MultiReader(io.LimitReader(body, limit), iotest.ErrReader(errCut))
}

// No request to the destination lasts long enough for an entire object.
func TestAnImportFinishesBetweenCuts(t *testing.T) {
	t.Parallel()
	noise := make([]byte, chunkBytes+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	content := string(noise)
	from, to := gateway(t, "minio", withKeys), gateway(t, "minio", withKeys)
	attributes := []string{headerEncryption, "AES256", "X-Amz-Meta-Who", "ann", "X-Amz-Tagging", "a=b"}
	from.do("PUT", "all", "")
	from.do("PUT", "all/single", content, attributes...)
	from.putInOnePart("all/parts", content, attributes...)
	cutting := intercepted(to, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.ContentLength > chunkBytes {
			panic(http.ErrAbortHandler)
		}
		if r.Method == "POST" && r.URL.Query().Has("uploads") && strings.HasPrefix(r.URL.Path, "/all/") && r.Header.Get(headerEncryption) == "" {
			t.Error("the chunks are not encrypted")
		}
		next.ServeHTTP(w, r)
	})
	wantRun(t, from, cutting, Options{})
	if got, want := strings.Join(to.describe("all"), ""), strings.Join(from.describe("all"), ""); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
	f := someFiles(t)
	f.write("file", content, fileTime)
	wantRun(t, site{}, cutting, f.with(Options{}))
	if to.read("data/file") != content || strings.Contains(to.read("all|uploads")+to.read("data|uploads"), "<Upload>") {
		t.Error("the file differs, or chunks are left")
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (fn roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return fn(r) }

func TestADownloadContinues(t *testing.T) {
	const content, partAt = "abcdefghijklmnopqrstuvwxyz", 5
	for name, c := range map[string]struct {
		outage                       time.Duration // after each response
		each                         int64         // bytes of a response
		changes, ignoresRange, fails bool
	}{
		"cuts":           {each: 2},
		"outages":        {each: 2, outage: outageMax - time.Minute},
		"gone":           {each: 2, outage: time.Hour, fails: true},
		"no progress":    {fails: true},
		"overwritten":    {each: 2, changes: true, fails: true},
		"without ranges": {each: 2, ignoresRange: true, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			e, etag, back := newEndpoint("source", signed.Client{Endpoint: "http://source.invalid"}, 1), "first", time.Now()
			e.HTTP.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				switch {
				case time.Now().Before(back):
					return nil, errCut
				case r.Method == http.MethodHead:
					return w.Result(), nil
				case r.URL.Query().Has("partNumber"):
					r.Header.Set("Range", "bytes=5-")
				case c.ignoresRange:
					r.Header.Del("Range")
				case c.changes:
					etag = "second"
				}
				w.Header().Set("Etag", etag)
				http.ServeContent(w, r, "", time.Time{}, strings.NewReader(content))
				resp := w.Result()
				resp.Body = io.NopCloser(cutAfter(resp.Body, resp.ContentLength, c.each))
				back = time.Now().Add(c.outage)
				return resp, nil
			})
			resp, err := e.download(t.Context(), s3client.Call{Method: http.MethodGet, Bucket: "b", Key: "k", Query: optional("partNumber", "2")})
			must(t, err)
			defer resp.Body.Close()
			if got, err := io.ReadAll(resp.Body); (err != nil) != c.fails || !c.fails && string(got) != content[partAt:] {
				t.Errorf("%s: %q, %v", name, got, err)
			}
		})
	}
}
