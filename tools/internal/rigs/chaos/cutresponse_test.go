//go:build integration

package chaos

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestOnlyAKillExcusesACutResponse(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("prefix") == "cut" {
			w.Header().Set("Content-Length", "1000")
		}
		io.WriteString(w, "<ListBucketResult><Name>")
	}))
	defer server.Close()
	cfg := dev.Defaults()
	cfg.AccessKey, cfg.SecretKey = "key", "secret"
	client := clustertest.S3Client(t, server.URL, cfg)
	for _, test := range []struct {
		body   string
		killed time.Duration
		want   bool
	}{{"cut", time.Minute, true}, {"cut", time.Second, false}, {"cut", 0, false}, {"malformed", time.Minute, false}} {
		c := &chaos{began: time.Now()}
		c.gatewayKilled.Store(int64(test.killed))
		_, err := client.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(clustertest.BucketName), Prefix: &test.body})
		if clustertest.HTTPStatus(err) != http.StatusOK || c.cutByKill(err, c.began.Add(time.Minute)) != test.want {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
