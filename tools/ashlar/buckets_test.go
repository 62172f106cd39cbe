package main

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/signed"
)

func TestBucketsAndTheirKeys(t *testing.T) {
	rows := metatest.NewModel()
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "secret"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 4), Settings: topology.Settings{BucketShards: 1}}
	backend := store.New(rows, nil, func() *topology.Map { return m }, store.Options{})
	defer backend.Close()
	gateway := httptest.NewServer(s3gw.New(s3gw.Options{Backend: backend, Credentials: directory.New(rows, accounts, directory.Options{})}).Handler())
	defer gateway.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("eight888\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		line, says string
		code       int
	}{
		{"key create --bucket photos", "there is no bucket photos", exit.Failed},
		{"bucket create photos --versioning", "is ready", 0},
		{"bucket create photos", "is ready", 0},
		{"bucket create photos --object-lock", "object lock cannot be confirmed", exit.Failed},
		{"bucket create other --object-lock", "is ready", 0},
		{"bucket list --json", `"name":"photos"`, 0},
		{"key create --bucket photos --read-only --id reader --secret-file " + secret, "photos-read has the access key reader", 0},
		{"key create --bucket photos --id writer --secret-file " + secret, "photos-read-write has", 0},
		{"key create --bucket photos", "AWS_SECRET_ACCESS_KEY=", 0},
		{"key create bob --bucket photos --read-only", "AWS_SECRET_ACCESS_KEY=", 0},
		{"key create bob --bucket photos --id reader --secret-file " + secret, "belongs to another user", exit.Failed},
		{"key list --too-wide", "no such keys", 0},
		{"key create bob", "AWS_SECRET_ACCESS_KEY=", 0},
		{"key create bob --bucket photos", "would also widen its access key", exit.Failed},
		{"key create bob --bucket photos --read-only", "AWS_SECRET_ACCESS_KEY=", 0},
		{"key list --too-wide", "read the bucket photos", 0},
		{"user create other-read", "other-read", 0},
		{"key create --bucket other --read-only", "may have other permissions", exit.Failed},
		{"key create ann --id x", "go together", exit.Usage},
		{"bucket set photos reads=follower,stale", "photos: reads=follower,stale", 0},
		{"bucket set photos reads=never", "bucket photos", exit.Failed},
		{"bucket create empty", "is ready", 0},
		{"bucket delete empty", "Deleted", 0},
		{"bucket delete empty", "NoSuchBucket", exit.Failed},
	} {
		out, code := ashlarRun(t, append(strings.Fields(c.line), "--endpoint", gateway.URL, "--access-key", "root", "--secret-key", "secret")...)
		if code != c.code || !strings.Contains(out, c.says) {
			t.Errorf("%s: exit code %d, %s", c.line, code, out)
		}
	}
	// A dev cluster's directory has both the endpoint and the keys.
	dir := t.TempDir()
	state := fmt.Sprintf(`{"version":1,"admin":"127.0.0.1:1","gateways":1,"s3":%q,"access_key":"root","secret_key":"secret"}`, gateway.Listener.Addr())
	if err := os.WriteFile(filepath.Join(dir, "dev.json"), []byte(state), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ASHLAR_ACCESS_KEY", "ASHLAR_SECRET_KEY", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1")
	if out, code := ashlarRun(t, "key", "create", "--bucket", "other", "--dir", dir); code != 0 || !strings.Contains(out, "Using the cluster at "+gateway.URL) {
		t.Errorf("with --dir: exit code %d, %s", code, out)
	}
	for _, c := range []struct {
		key, method, bucket, object string
		allowed                     bool
	}{
		{"reader", "GET", "photos", "", true}, {"reader", "GET", "other", "", false}, {"reader", "DELETE", "photos", "a", false},
		{"writer", "DELETE", "photos", "a", true}, {"writer", "DELETE", "other", "a", false}, {"writer", "DELETE", "photos", "", false},
	} {
		client := signed.Client{Endpoint: gateway.URL, Keys: signed.Keys{AccessKey: c.key, SecretKey: "eight888", Region: "us-east-1"}}
		resp, err := client.Send(t.Context(), signed.Call{Method: c.method, Bucket: c.bucket, Key: c.object})
		if err == nil {
			resp.Body.Close()
		}
		if c.allowed && err != nil || !c.allowed && !signed.HasCode(err, "AccessDenied") {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if out, code := ashlarRun(t, "bucket", "delete", "photos", "--endpoint", gateway.URL, "--access-key", "root", "--secret-key", "secret"); code != exit.Rejected {
		t.Errorf("a bucket with a delete marker: exit code %d, %s", code, out)
	}
}
