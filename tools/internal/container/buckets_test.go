package container

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"ashlar"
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
		bucket := minioserver.Bucket{Name: "photos", Access: "download"}
		_ = c.applyBucket(t.Context(), client, bucket) // its policy is interrupted
		if err := c.applyBucket(t.Context(), client, bucket); err != nil || !created.Load() || public.Load() == existed {
			t.Errorf("it existed: %v; it is public: %v; %v", existed, public.Load(), err)
		}
	}
}

func TestChangedSuffixTakesEffectOrStopsTheStart(t *testing.T) {
	const custom, stops = `{"Statement": []}`, "the start stops"
	policyOf := func(access string) string { return string(minioserver.Bucket{Name: "docs", Access: access}.Policy()) }
	// An empty previous is a volume of version 6.
	for _, step := range []struct{ previous, policy, variable, want string }{
		{"download", policyOf("download"), "docs:private", ""},
		{"download", policyOf("download"), "docs", ""},
		{"", policyOf("download"), "docs:none", ""},
		{"public", policyOf("public"), "docs:download", policyOf("download")},
		{noSuffix, "", "docs:upload", policyOf("upload")},
		{"public", "", "docs:download", ""},
		{"", "", "docs:download", ""},
		{"", custom, "docs", custom},
		{"private", custom, "docs:private", custom},
		{"download", custom, "docs:private", stops},
		{noSuffix, custom, "docs:private", stops},
	} {
		var policy atomic.Value
		policy.Store(step.policy)
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch body, _ := io.ReadAll(r.Body); {
			case r.Method != http.MethodGet:
				policy.Store(string(body))
			case policy.Load() == "":
				w.WriteHeader(http.StatusNotFound)
				fmt.Fprint(w, "<Error><Code>NoSuchBucketPolicy</Code></Error>")
			default:
				fmt.Fprint(w, policy.Load())
			}
		}))
		defer gateway.Close()
		state := &setup.ContainerState{Buckets: []string{"docs"}, Access: map[string]string{"docs": step.previous}}
		c := &container{Installer: setup.Installer{Out: io.Discard, Record: &setup.Record{Container: state}, Machine: &setup.Machine{ConfigDir: t.TempDir()}}}
		settings, err := minioserver.Read(nil, []string{"MINIO_DEFAULT_BUCKETS=" + step.variable})
		check(t, err)
		c.gateway.Listen, c.env = gateway.Listener.Addr().String(), environment{accessKey: "ADMIN", secret: "a-root-secret", buckets: settings.Buckets}
		err = c.createBuckets(t.Context())
		got := policy.Load()
		if ashlar.Is(err, ashlar.Denied) && got == step.policy {
			got, err = stops, nil
		}
		if err != nil || got != step.want {
			t.Errorf("%+v: the policy is %q, %v", step, got, err)
		}
	}
}
