//go:build integration

package flood

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/s3client"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

const (
	bytesPerSecond = 2 * ashlar.MiB
	// deviationMax is how far a client's rate may be from its limit, including the time that it needs to start.
	deviationMax = 0.15
)

const boto3Copy = `
import sys, boto3
url, direction, bucket, path = sys.argv[1:]
s3 = boto3.client("s3", endpoint_url=url)
if direction == "up":
    s3.upload_file(path, bucket, "file")
else:
    s3.download_file(bucket, "file", path)
`

// copier has the commands that copy a file to the bucket with the client's name, and back.
type copier struct {
	name     string
	up, down []string
}

func (s server) copiers(file, dir string) []copier {
	aws := func(from, to string) []string {
		return []string{"aws", "--endpoint-url", s.URL, "s3", "cp", "--no-progress", from, to}
	}
	python := "python3"
	if exec.Command(python, "-c", "import boto3").Run() != nil {
		python = "/usr/bin/python3" // Debian's
	}
	boto3 := func(direction, path string) []string {
		return []string{python, "-c", boto3Copy, s.URL, direction, "boto3", path}
	}
	rclone := func(from, to string) []string {
		return []string{"rclone", "--ca-cert", s.CAFile, "--s3-provider", "Other", "--s3-env-auth", "--s3-endpoint", s.URL, "copyto", from, to}
	}
	return []copier{
		{"aws-cli", aws(file, "s3://aws-cli/file"), aws("s3://aws-cli/file", filepath.Join(dir, "aws-cli"))},
		{"boto3", boto3("up", file), boto3("down", filepath.Join(dir, "boto3"))},
		{"rclone", rclone(file, ":s3:rclone/file"), rclone(":s3:rclone/file", filepath.Join(dir, "rclone"))},
	}
}

// runAs runs a command with the account's keys, and none of the caller's settings.
func (s server) runAs(t *testing.T, accessKey, secretKey, home string, command ...string) error {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "AWS_EC2_METADATA_DISABLED=true", "AWS_DEFAULT_REGION=us-east-1",
		"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey, "ASHLAR_ACCESS_KEY=" + accessKey, "ASHLAR_SECRET_KEY=" + secretKey}
	if command[0] != "rclone" { // it has a flag, and some releases fail with this variable
		cmd.Env = append(cmd.Env, "AWS_CA_BUNDLE="+s.CAFile)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
	}
	return nil
}

// copyUnderLimits runs the clients side by side, each in a bucket with its own limit, and adds their rows.
func (s server) copyUnderLimits(t *testing.T, table io.Writer) {
	content := clustertest.Content(1, "file", 1, scaled(30, 2)*bytesPerSecond)
	dir, root, c := t.TempDir(), s.Config(), s.client(quiet)
	defer c.HTTP.CloseIdleConnections()
	copiers := s.copiers(writeFile(t, "file", string(content)), dir)
	for _, one := range copiers {
		_, err := call(t.Context(), c, s3client.Call{Method: "PUT", Bucket: one.name})
		if err == nil {
			err = s.runAs(t, root.AccessKey, root.SecretKey, dir, devtest.Program(t),
				"limit", "set", "bucket", one.name, "--bytes-per-second", fmt.Sprint(bytesPerSecond), "--endpoint", s.URL)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(scaled(2*time.Second, 0)) // until the limits apply
	shares := make([][2]float64, len(copiers))
	var wg sync.WaitGroup
	for i, one := range copiers {
		wg.Go(func() {
			for direction, command := range [][]string{one.up, one.down} {
				began := time.Now()
				if err := s.runAs(t, quiet, secret, dir, command...); err != nil {
					t.Error(err)
					return
				}
				shares[i][direction] = float64(len(content)) / time.Since(began).Seconds() / bytesPerSecond
			}
		})
	}
	wg.Wait()
	for i, one := range copiers {
		if back, err := os.ReadFile(filepath.Join(dir, one.name)); !bytes.Equal(back, content) {
			t.Errorf("%s has not brought the file back: %v", one.name, err)
		}
		up, down := shares[i][0], shares[i][1]
		fmt.Fprintf(table, "%s under a limit, to that limit\t%.0f %% up, %.0f %% down\n", one.name, 100*up, 100*down)
		if isCampaign() && max(math.Abs(up-1), math.Abs(down-1)) > deviationMax {
			t.Errorf("%s is further than %.0f %% from its limit", one.name, 100*deviationMax)
		}
	}
}
