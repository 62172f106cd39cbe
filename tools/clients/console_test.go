//go:build integration

package main

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/segmenttest"
	"ashlar/tools/dev"
)

var (
	consoleKeys  = flag.Int("console-keys", racetest.Scaled(1100, 400), "keys that TestConsole selects, from 400 to 100,000")
	consoleShots = flag.String("console-shots", "", "`folder` for the screenshots of TestConsole, which then checks every page at both widths")
)

// TestConsole uses the console of a development cluster in Chromium.
func TestConsole(t *testing.T) {
	t.Parallel()
	integrationtest.Slow(t, "starts a browser")
	if !inPath("npm", "chromium")() {
		t.Skip("not installed: Node.js 26 with npm, or chromium")
	}
	cfg := dev.Defaults()
	cfg.Dir = segmenttest.MemoryDir(t)
	cfg.S3, cfg.Admin = "127.0.0.1:0", "127.0.0.1:0"
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.DiskBytes = 1, 2, 1, ashlar.GiB
	cfg.AccessKey, cfg.SecretKey = "clients", "clients-secret"
	cluster, err := dev.Start(t.Context(), cfg, dev.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	chromium, err := findChromium()
	if err != nil {
		t.Fatal(err)
	}
	s := &suite{options: options{endpoint: cluster.S3(), accessKey: cfg.AccessKey, secretKey: cfg.SecretKey}, ctx: t.Context(), dir: segmenttest.MemoryDir(t), client: "console", out: testLog{t}}
	dir := filepath.Join(s.dir, "js")
	if err := prepareJavaScript(dir); err != nil {
		t.Fatal(err)
	}
	if err := fillFolder(t.Context(), s.sdk(), *consoleKeys); err != nil {
		t.Fatal(err)
	}
	s.checksOf([]string{"CHROMIUM=" + chromium, "CONSOLE=" + cluster.Console(), fmt.Sprint("KEYS=", *consoleKeys), "SHOTS=" + *consoleShots},
		"node", filepath.Join(dir, "console.mjs"), cluster.S3(), "photos")
	if s.failed > 0 || s.passed == 0 {
		t.Fatalf("%d checks failed, %d passed", s.failed, s.passed)
	}
}

// fillFolder stores empty objects as large/many/000000 and so on.
func fillFolder(ctx context.Context, client *s3.Client, keys int) error {
	if _, err := client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new("large")}); err != nil {
		return err
	}
	puts, ctx := errgroup.WithContext(ctx)
	puts.SetLimit(32)
	for i := range keys {
		puts.Go(func() error {
			_, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: new("large"), Key: new(fmt.Sprintf("many/%06d", i))})
			return err
		})
	}
	return puts.Wait()
}
