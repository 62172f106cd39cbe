package replicator

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

func remoteOf(t *testing.T, handler http.HandlerFunc) *remote {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("hidden"), 0o600); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	target, err := open(Config{Name: "t", Endpoint: server.URL, AccessKey: "k", SecretFile: secret})
	if err != nil {
		t.Fatal(err)
	}
	return &remote{Remote: replication.Remote{Bucket: "bucket"}, target: target}
}

func TestRejectedUploadIsReportedAndAborted(t *testing.T) {
	steps := []string{"start", "part", "completion", "nothing"}
	for _, rejected := range steps {
		var requests atomic.Int64
		var aborted atomic.Bool
		r := remoteOf(t, func(w http.ResponseWriter, req *http.Request) {
			switch {
			case req.Method == http.MethodDelete:
				aborted.Store(req.URL.Query().Get("uploadId") == "u")
			case int(requests.Add(1)) > slices.Index(steps, rejected):
				http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
			case req.URL.Query().Has("uploads"):
				io.WriteString(w, "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>")
			}
		})
		o := &store.Object{Key: "key", PartBytes: []uint64{0}}
		err := r.upload(t.Context(), o, http.Header{}, nil, func(_ string, list content) error {
			_, err := r.do(t.Context(), request{method: http.MethodPost, key: o.Key, body: list})
			return err
		})
		if reported := s3client.CodeOf(err) == "AccessDenied"; reported != (rejected != "nothing") {
			t.Errorf("the target rejects %s, and the result is %v", rejected, err)
		}
		if aborted.Load() != (rejected == "part" || rejected == "completion") {
			t.Errorf("the target rejects %s, and the upload is aborted: %t", rejected, aborted.Load())
		}
	}
}

func TestSmallBodyIsReadOnce(t *testing.T) {
	r := remoteOf(t, func(http.ResponseWriter, *http.Request) {})
	reads := 0
	body := content{1, func() (io.ReadCloser, error) {
		reads++
		return io.NopCloser(strings.NewReader("x")), nil
	}}
	if _, err := r.do(t.Context(), request{method: http.MethodPut, key: "key", body: body}); err != nil || reads != 1 {
		t.Errorf("the source was read %d times: %v", reads, err)
	}
}
