package dev_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestStoppingLetsDownloadsEnd: of both forms, with the time that the configuration gives.
func TestStoppingLetsDownloadsEnd(t *testing.T) {
	t.Parallel()
	one, many := clustertest.Smallest(t), clustertest.Smallest(t)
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
		gateway := strings.TrimPrefix(c.S3(), "http://")
		closed := make(chan struct{})
		go func() { defer close(closed); c.Close() }()
		devtest.Eventually(t, 30*time.Second, func() error {
			conn, err := net.Dial("tcp", gateway)
			if err != nil {
				return nil
			}
			conn.Close()
			return errors.New("the gateway has not begun to stop")
		})
		select {
		case <-closed:
			t.Error("the cluster stopped during a download")
		case <-time.After(2 * time.Second): // long enough for hosts that do not wait to be gone
		}
		got, err := io.ReadAll(o.Body)
		o.Body.Close()
		if err != nil || !bytes.Equal(got, body) {
			t.Errorf("%d of %d bytes: %v", len(got), len(body), err)
		}
		<-closed
	}
}
