package s3

import (
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestEachOperationCountsAndCleans(t *testing.T) {
	for operation, want := range map[string]struct {
		request  string
		requests int
		bytes    float64
	}{
		Head:      {"HEAD object", 24, 0},
		List:      {"PUT object", 12, 0},
		Delete:    {"DELETE object", 24, 0},
		Copy:      {"PUT object", 12 + 24, 1200},
		Multipart: {"POST object", 2 * 24, 1200},
	} {
		s := newTestServer(t)
		o := s.options(operation)
		o.Bytes, o.Objects, o.Count, o.Repeats = 100, 12, 12, 2
		rep, err := Run(t.Context(), o)
		if err != nil {
			t.Fatalf("%s: %v", operation, err)
		}
		last := rep.Rounds[1]
		if rep.Errors() != 0 || math.Round(last.Operations) != 12 || math.Round(last.Bytes) != want.bytes || (rep.ReadBack > 0) != (want.bytes > 0) {
			t.Errorf("%s: %+v", operation, rep)
		}
		if s.counts[want.request] != want.requests || len(s.buckets) != 0 {
			t.Errorf("%s: requests %v, %d buckets left", operation, s.counts, len(s.buckets))
		}
	}
}

// Each server responds quickly, but has not done the work. Either no operation counts, or the run fails.
func TestFalseResponsesNeverCountAsSpeed(t *testing.T) {
	const lateError = "<Error><Code>InternalError</Code></Error>"
	entries := func(r *http.Request, size int, numbers ...int) (text string) {
		for _, n := range numbers {
			text += fmt.Sprintf("<Contents><Key>%s%07d</Key><Size>%d</Size></Contents>", r.URL.Query().Get("prefix"), n, size)
		}
		return text
	}
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	body := func(text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, text) }
	}
	headers := func(name, value, name2, value2 string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(name, value)
			w.Header().Set(name2, value2)
		}
	}
	listing := func(size int, numbers ...int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, entries(r, size, numbers...)) }
	}
	for _, c := range []struct {
		operation, method, inURL string
		respond                  http.HandlerFunc
		want                     string
	}{
		{Put, "PUT", "/put/", status(202), "in place of 200"},
		{Head, "HEAD", "/set/", status(404), "404"},
		{Head, "HEAD", "/set/", headers("Content-Length", "99", "ETag", "e"), "99 bytes"},
		{Head, "HEAD", "/set/", headers("Content-Length", "100", "ETag", "e"), "WRONG METADATA"},
		{List, "GET", "delimiter", listing(100, 0, 1), "2 of 3 objects"},
		{List, "GET", "delimiter", listing(100, 0, 2, 1), "entry 2"},
		{List, "GET", "delimiter", listing(100, 0, 1, 2, 3), "entry 4"},
		{List, "GET", "delimiter", listing(0, 0, 1, 2), "entry 1"},
		{List, "GET", "delimiter", body("<IsTruncated>true</IsTruncated>"), "no new continuation token"},
		{Delete, "DELETE", "/set/", status(503), "503"},
		{Delete, "DELETE", "/set/", status(204), "NOT DELETED"},
		{Copy, "PUT", "/put/", body(lateError), "InternalError"},
		{Copy, "PUT", "/put/", body(""), "no CopyObjectResult"},
		{Copy, "PUT", "/put/", body("<CopyObjectResult><ETag>e</ETag></CopyObjectResult>"), "NoSuchKey"},
		{Multipart, "PUT", "partNumber", status(500), "500"},
		{Multipart, "PUT", "partNumber", status(200), "no ETag"},
		{Multipart, "PUT", "partNumber", headers("ETag", "1", checksumHeader, "AAAAAA=="), "CRC-32"},
		{Multipart, "POST", "uploadId", body(lateError), "InternalError"},
	} {
		t.Run(c.operation+" "+c.want, func(t *testing.T) {
			t.Parallel()
			s := newTestServer(t)
			s.spoil = func(w http.ResponseWriter, r *http.Request) bool {
				spoiled := r.Method == c.method && strings.Contains(r.RequestURI, c.inURL)
				if spoiled {
					c.respond(w, r)
				}
				return spoiled
			}
			o := s.options(c.operation)
			o.Bytes, o.Objects, o.Count = 100, 3, 3
			rep, err := Run(t.Context(), o)
			if rep == nil {
				t.Fatal(err)
			}
			if rep.Failure == "" && rep.Rounds[0].Operations > 0 || !strings.Contains(fmt.Sprint(rep.Failure, rep.ErrorSamples), c.want) {
				t.Errorf("%v, %+v", err, rep)
			}
			if len(s.buckets)+len(s.uploads) != 0 {
				t.Errorf("%d buckets and %d uploads are left", len(s.buckets), len(s.uploads))
			}
		})
	}
}

func TestChunkedResponsesKeepTheConnection(t *testing.T) {
	s := unstartedTestServer(t)
	var connections atomic.Int64
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	s.spoil = func(w http.ResponseWriter, _ *http.Request) bool {
		w.(http.Flusher).Flush()
		io.WriteString(w, "in chunks")
		return true
	}
	s.Start()
	c, err := NewClient(s.URL, testAccess, testSecret, testRegion, s.options(Get).Timeout)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 3 {
		if body, err := c.Do("GET", "/b", ""); err != nil || string(body) != "in chunks" || connections.Load() != 1 {
			t.Errorf("%q, %v, after %d connections", body, err, connections.Load())
		}
	}
}
