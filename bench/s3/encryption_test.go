package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// encrypting makes the server accept a default encryption, and confirm it for some methods.
func (s *testServer) encrypting(methods string) {
	var asked atomic.Bool
	s.spoil = func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("encryption") {
			asked.Store(true)
			return true
		}
		if asked.Load() && strings.Contains(methods, r.Method) {
			w.Header().Set("x-amz-server-side-encryption", SSES3)
		}
		return false
	}
}

func TestResponsesMustConfirmTheEncryption(t *testing.T) {
	for methods, want := range map[string]string{"PUT GET": "", "GET": "PUT ", "PUT": "GET "} {
		s := newTestServer(t)
		s.encrypting(methods)
		o := s.options(Get)
		o.Encryption, o.Bytes, o.Objects, o.Count = SSES3, 100, 2, 2
		rep, err := Run(context.Background(), o)
		got := fmt.Sprint(err)
		if err == nil {
			got = strings.Join(rep.ErrorSamples, "")
		}
		if !strings.Contains(got, want) || strings.Contains(got, "want AES256") != (want != "") || want == "" && got != "" {
			t.Errorf("confirmed for %s: %q, want an error of %q", methods, got, want)
		}
	}
}

func TestProbeShowsTheStoredObject(t *testing.T) {
	for _, isMD5 := range []bool{true, false} {
		s := newTestServer(t)
		s.spoil = func(w http.ResponseWriter, r *http.Request) bool {
			content := make([]byte, 5000)
			_, key, _ := strings.Cut(r.URL.Path[1:], "/")
			if isMD5 {
				contentOf(0, key).fill(content, 0)
			}
			w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(content)))
			return false
		}
		o := s.options(Put)
		o.Bytes = 5000
		stored := false
		err := Probe(context.Background(), o, func(p Probed) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			for _, objects := range s.buckets {
				for _, content := range objects {
					stored = bytes.Equal(content, p.Content)
				}
			}
			if p.MD5 != isMD5 || p.Encryption != "" {
				t.Errorf("MD5 %v, encryption %q; want %v and none", p.MD5, p.Encryption, isMD5)
			}
			return nil
		})
		if err != nil || !stored || len(s.buckets) != 0 {
			t.Errorf("stored %v, %d buckets left: %v", stored, len(s.buckets), err)
		}
	}
}

func TestReadLimitOverTLS(t *testing.T) {
	s := newTestServer(t)
	secure := httptest.NewTLSServer(http.HandlerFunc(s.serve))
	defer secure.Close()
	for _, operation := range []string{Put, Get} {
		o := s.options(operation)
		o.Endpoints, o.TLS = []string{secure.URL}, secure.Client().Transport.(*http.Transport).TLSClientConfig
		o.Bytes, o.Count = ioBytes+5, 6
		o.ReadBytesMax = 3 * o.Bytes
		rep, err := Run(context.Background(), o)
		if err != nil {
			t.Fatal(err)
		}
		if read := rep.ReadBack + rep.Setup.Objects; rep.Errors() != 0 || read != 3 || !rep.Setup.TLS {
			t.Errorf("%s: %d objects read, want 3; errors: %v", operation, read, rep.ErrorSamples)
		}
	}
}
