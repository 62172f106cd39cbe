package dev_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/tools/dev"
	"ashlar/tools/dev/internal/clustertest"
)

// TestStoppingLetsDownloadsEnd: of both forms, with the time that the configuration gives.
func TestStoppingLetsDownloadsEnd(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts two clusters")
	}
	one, many := clustertest.Config(t), clustertest.Config(t)
	one.ShutdownGrace, many.ShutdownGrace = time.Minute, time.Minute
	for _, c := range []interface {
		S3() string
		Config() dev.Config
		Close()
	}{clustertest.StartOne(t, one), clustertest.StartMany(t, many)} {
		client := clustertest.S3Client(t, c.S3(), c.Config())
		body := bytes.Repeat([]byte("0123456789abcdef"), 4<<20)
		if _, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String(clustertest.BucketName)}); err != nil {
			t.Fatal(err)
		}
		if _, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String("film"), Body: bytes.NewReader(body)}); err != nil {
			t.Fatal(err)
		}
		o, err := client.GetObject(t.Context(), &s3.GetObjectInput{Bucket: aws.String(clustertest.BucketName), Key: aws.String("film")})
		if err != nil {
			t.Fatal(err)
		}
		closed := make(chan struct{})
		go func() { defer close(closed); c.Close() }()
		time.Sleep(2 * time.Second) // long enough for hosts that do not wait to be gone
		got, err := io.ReadAll(o.Body)
		o.Body.Close()
		if err != nil || !bytes.Equal(got, body) {
			t.Errorf("%d of %d bytes: %v", len(got), len(body), err)
		}
		<-closed
	}
}
