package peers

import (
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// testServer is as much of S3 as a turn needs. Signatures are checked in the tests of bench/s3.
type testServer struct {
	*httptest.Server
	// spoil may respond in place of the server; it says whether it did.
	spoil func(w http.ResponseWriter, r *http.Request) bool

	mu      sync.Mutex
	objects map[string][]byte // by path; a bucket has an empty one
	puts    int
}

func newTestServer(t *testing.T) *testServer {
	s := &testServer{objects: map[string][]byte{}}
	s.Server = httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(s.Close)
	return s
}

func (s *testServer) describe(name string) Server {
	return Server{Name: name, Endpoints: []string{s.URL}, AccessKey: "access", SecretKey: "hidden-secret"}
}

// left returns how many buckets and objects there are.
func (s *testServer) left() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.objects)
}

func (s *testServer) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || s.spoil != nil && s.spoil(w, r) {
		return
	}
	w.Header().Set("Server", "test/1")
	s.mu.Lock()
	defer s.mu.Unlock()
	data, found := s.objects[r.URL.Path]
	switch {
	case r.Method == "PUT":
		s.objects[r.URL.Path] = body
		s.puts++
	case !found:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", 404)
	case r.Method == "DELETE":
		delete(s.objects, r.URL.Path)
		w.WriteHeader(204)
	case r.Method == "POST":
		var doc struct{ Object []struct{ Key string } }
		if err := xml.Unmarshal(body, &doc); err != nil {
			http.Error(w, "", 400)
			return
		}
		for _, o := range doc.Object {
			delete(s.objects, r.URL.Path+"/"+o.Key)
		}
		io.WriteString(w, "<DeleteResult></DeleteResult>")
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult>")
		for path := range s.objects {
			if key, ok := strings.CutPrefix(path, r.URL.Path+"/"); ok && strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	default:
		w.Write(data)
	}
}
