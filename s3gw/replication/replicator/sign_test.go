package replicator

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/s3client"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// Each mock verifies with the signer of its vendor.
func TestSignatureFollowsTheTarget(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("hidden"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, vendor := range []string{"AWS", "MinIO"} {
		var rejected atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			again, _ := http.NewRequest(r.Method, "http://"+r.Host+r.RequestURI, nil)
			for _, name := range []string{"Content-Disposition", "Content-Md5", "X-Amz-Content-Sha256", "X-Amz-Meta-Title"} {
				again.Header.Set(name, r.Header.Get(name))
			}
			date := r.Header.Get("X-Amz-Date")
			at, _ := time.Parse("20060102T150405Z", date)
			if vendor == "AWS" {
				_ = v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }).SignHTTP(r.Context(),
					aws.Credentials{AccessKeyID: "k", SecretAccessKey: "hidden"}, again, r.Header.Get("X-Amz-Content-Sha256"), "s3", "us-east-1", at)
			} else if again = signer.SignV4(*again, "k", "hidden", "", "us-east-1"); again.Header.Get("X-Amz-Date") != date {
				w.WriteHeader(http.StatusRequestTimeout) // it signs with the present second only
				return
			}
			_, want, _ := strings.Cut(again.Header.Get("Authorization"), "Signature=")
			if !strings.HasSuffix(r.Header.Get("Authorization"), "Signature="+want) {
				rejected.Add(1)
				http.Error(w, "<Error><Code>SignatureDoesNotMatch</Code></Error>", http.StatusForbidden)
			}
		}))
		defer server.Close()
		target, err := open(Config{Name: "t", Endpoint: server.URL, AccessKey: "k", SecretFile: secret})
		if err != nil {
			t.Fatal(err)
		}
		for _, blank := range []string{"  ", "\t", "\u00a0", "\u202f", "\u3000"} {
			q := request{
				method: http.MethodPut, key: "a b/ü+~", query: url.Values{"uploadId": {"a b+/"}, "partNumber": {"1"}}, body: contentOf([]byte("x")),
				header: http.Header{"Content-Disposition": {"a" + blank + "b"}, "X-Amz-Meta-Title": {"c" + blank + " d"}},
			}
			before := rejected.Load()
			for _, err = target.do(t.Context(), "bucket", q); s3client.StatusOf(err) == http.StatusRequestTimeout; {
				_, err = target.do(t.Context(), "bucket", q)
			}
			if err != nil || rejected.Load() > before && (vendor != "MinIO" || blank != "\t") {
				t.Errorf("%s, %q: %v after %d rejections", vendor, blank, err, rejected.Load()-before)
			}
		}
	}
}
