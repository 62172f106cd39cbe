package container

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/setup"
	"ashlar/tools/signed"
)

func TestOnlyANewBucketBecomesPublic(t *testing.T) {
	for _, existed := range []bool{false, true} {
		var created, public, interrupted atomic.Bool
		created.Store(existed)
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fail := func(status int, code string) {
				w.WriteHeader(status)
				fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
			}
			switch policy := r.URL.Query().Has("policy"); {
			case r.Method == http.MethodPut && !policy:
				created.Store(true)
			case !created.Load():
				fail(http.StatusNotFound, "NoSuchBucket")
			case r.Method == http.MethodGet && policy:
				fail(http.StatusNotFound, "NoSuchBucketPolicy")
			case r.Method == http.MethodPut && !interrupted.Swap(true):
				fail(http.StatusBadRequest, "InvalidRequest")
			case r.Method == http.MethodPut:
				public.Store(true)
			}
		}))
		defer gateway.Close()
		c := &container{Installer: setup.Installer{Out: io.Discard, Record: &setup.Record{Container: &setup.ContainerState{}}, Machine: &setup.Machine{ConfigDir: t.TempDir()}}}
		client := signed.Client{Endpoint: gateway.URL, Keys: signed.Keys{AccessKey: "ADMIN", SecretKey: "a-root-secret", Region: "us-east-1"}}
		bucket := minioserver.Bucket{Name: "photos", Policy: []byte("{}")}
		_ = c.createBucket(t.Context(), client, bucket) // its policy is interrupted
		if err := c.createBucket(t.Context(), client, bucket); err != nil || !created.Load() || public.Load() == existed {
			t.Errorf("it existed: %v; it is public: %v; %v", existed, public.Load(), err)
		}
	}
}
