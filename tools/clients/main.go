// Command clients drives real S3 clients against a running endpoint and says
// what holds: aws-cli, rclone, boto3 from a Python program, s3cmd, restic, s3fs (as
// root), the Go SDKs aws-sdk-go-v2 and minio-go, the AWS SDK for JavaScript in both
// versions, minio-js, a page in Chromium, and the requests of Terraform's AWS provider.
//
//	go run ./tools/clients -endpoint URL -access-key K -secret-key S [-large] [-only CLIENT]
//
// Every check prints one line, "ok …" or "FAILED …" with the reason, and a
// failed one does not stop the others. The last line is "N passed, N failed";
// the exit status is 0 only if nothing failed. A client that is not installed is
// a failure that names its Debian package.
//
// The endpoint is judged from the outside only: what a client stores it must
// get back with the same SHA-256, listings must be exact, a second sync must move
// nothing, refusals must have S3's code. Each client works in buckets of its own
// with random names, which are removed in any case, and in a temporary folder.
// Objects are read and written with a key for those buckets; the given key creates
// that one, and manages the buckets.
// The clients see no configuration of the user: HOME is that folder.
//
// It works with the versions of Debian 12 (aws-cli 2.9, rclone 1.60, boto3 1.26)
// and with newer ones, which send checksum trailers by default.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"ashlar"
)

func main() {
	o := options{}
	flag.StringVar(&o.endpoint, "endpoint", "", "`URL` of the S3 endpoint, for example http://127.0.0.1:9000")
	flag.StringVar(&o.accessKey, "access-key", os.Getenv("ASHLAR_ACCESS_KEY"), "access key of an administrator")
	flag.StringVar(&o.secretKey, "secret-key", os.Getenv("ASHLAR_SECRET_KEY"), "secret key")
	flag.BoolVar(&o.large, "large", false, "also store a file of 2 GiB with every client")
	flag.StringVar(&o.only, "only", "", "run only one client: "+clientNames())
	flag.StringVar(&o.aws, "aws", "aws", "the aws-cli to run")
	flag.StringVar(&o.rclone, "rclone", "rclone", "the rclone to run")
	flag.StringVar(&o.python, "python", "", "the Python that has boto3 (default: the first of python3 and /usr/bin/python3 that has it)")
	flag.StringVar(&o.queue, "queue", "", "`ARN` of a target of notifications, for a configuration by terraform (default: it names none)")
	flag.IntVar(&o.treeFiles, "tree-files", 2100, "files in the tree that is synchronised")
	flag.IntVar(&o.fileMiB, "file-mib", 100, "MiB in the file that clients store in parts, more than 5")
	flag.Parse()
	if o.endpoint == "" || o.accessKey == "" || o.secretKey == "" || o.fileMiB <= 5 || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	failed, err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "clients:", err)
	}
	if err != nil || failed > 0 {
		os.Exit(1)
	}
}

// clients are run in this order.
var clients = []struct {
	name  string
	check func(*suite)
	needs input
}{
	{"aws", (*suite).checkAWS, theFiles | theTree},
	{"boto3", (*suite).checkBoto3, theFiles | theTree},
	{"rclone", (*suite).checkRclone, theFiles | theTree},
	{"s3cmd", (*suite).checkS3cmd, theFiles | theTree},
	{"restic", (*suite).checkRestic, theTree},
	{"s3fs", (*suite).checkS3fs, theFiles | theTree},
	{"aws-sdk-go-v2", (*suite).checkAWSGo, theFiles},
	{"minio-go", (*suite).checkMinioGo, theFiles},
	{"aws-sdk-js-v3", (*suite).checkSDK3, theFiles},
	{"aws-sdk-js-v2", (*suite).checkSDK2, theFiles},
	{"minio-js", (*suite).checkMinioJS, theFiles},
	{"browser", (*suite).checkBrowser, 0},
	{"terraform", (*suite).checkTerraform, 0},
}

func clientNames() string {
	var names []string
	for _, c := range clients {
		names = append(names, c.name)
	}
	return strings.Join(names, ", ")
}

// run drives the clients, writes a line for each check to out, and returns how
// many checks failed.
func run(ctx context.Context, o options, out io.Writer) (failed int, err error) {
	dir, err := os.MkdirTemp(o.scratch, "ashlar-clients-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	s := &suite{options: o, ctx: ctx, dir: dir, id: ashlar.NewID().String()[:10], out: out, adminKey: o.accessKey, adminSecret: o.secretKey}
	if err := os.WriteFile(filepath.Join(dir, "aws-config"), []byte(awsConfig), 0o600); err != nil {
		return 0, err
	}
	known := false
	for _, client := range clients {
		if o.only == "" || o.only == client.name {
			known = true
			if err := s.prepare(client.needs); err != nil {
				return s.failed, err
			}
			s.client = client.name
			s.withBucketKey(client.check)
		}
	}
	if !known {
		return 0, fmt.Errorf("-only %s: want %s", o.only, clientNames())
	}
	fmt.Fprintf(s.out, "%d passed, %d failed\n", s.passed, s.failed)
	return s.failed, ctx.Err()
}
