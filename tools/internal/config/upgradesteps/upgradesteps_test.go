package upgradesteps

import (
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
	"ashlar/tools/identity"
	"ashlar/tools/signed"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func running(t *testing.T) Store {
	rows := metatest.NewModel()
	root, err := iam.NewStatic(iam.KeyConfig{AccessKey: "root", SecretKey: "short"}, nil)
	check(t, err)
	m := &topology.Map{Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 4), Settings: topology.Settings{BucketShards: 1}}
	backend := store.New(rows, nil, func() *topology.Map { return m }, store.Options{})
	t.Cleanup(backend.Close)
	server := httptest.NewServer(s3gw.New(s3gw.Options{Backend: backend, Operator: root.Accounts()[0].Canonical, Credentials: directory.New(rows, root, directory.Options{})}).Handler())
	t.Cleanup(server.Close)
	return Store{Gateway: &s3gw.Config{}, Status: &health.Status{}, Root: &signed.Client{Endpoint: server.URL, Keys: signed.Keys{AccessKey: "root", SecretKey: "short", Region: "us-east-1"}}}
}

// expect wants one step for each text.
func expect(t *testing.T, s Store, texts ...string) {
	t.Helper()
	steps := s.Steps(t.Context())
	texts = append(texts, "a deleted access key", "Signature Version 2", "Scripts:") // nothing can show these
	for i, text := range texts {
		if len(steps) != len(texts) || !strings.Contains(steps[i], text) {
			t.Fatalf("want %q:\n%s", texts, strings.Join(steps, "\n"))
		}
	}
}

func TestWhatCannotBeSeenIsNamed(t *testing.T) {
	expect(t, Store{}, "DISK_FULL", "trusted-proxies", "--too-wide", "key activate")
	s := running(t)
	check(t, s.hasUnseenPolicies(t.Context()))
	expect(t, s)
	check(t, s.iam().Do(t.Context(), "CreateRole", nil, "RoleName", "r", "AssumeRolePolicyDocument", `{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"*"}}}`))
	expect(t, s, "trusted-proxies", "--too-wide", "key activate")
	s = running(t)
	s.Root.SecretKey = "wrong"
	expect(t, s, "trusted-proxies", "--too-wide", "key activate")
}

func TestStepsNameWhatTheyApplyTo(t *testing.T) {
	s, ctx := running(t), t.Context()
	s.Gateway = &s3gw.Config{KeyringFile: "keyring", Notify: []courier.Config{{Name: "hook"}}, Replication: []replicator.Config{{Name: "far"}, {Name: "plain", UnencryptedReplicas: true}}}
	s.Status.Codes = []health.Code{{Code: health.DiskFull, Subject: "h1/d1"}, {Code: health.DiskSlow, Subject: "h1/d2"}}
	const fromProxy = `{"Statement":{"Effect":"Allow",%s"Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*","Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.1/32"}}}}`
	check(t, s.Root.Do(ctx, "PUT", "photos", nil))
	resp, err := s.Root.Open(ctx, signed.Call{Method: "PUT", Bucket: "photos", Query: url.Values{"policy": {""}}, Body: []byte(strings.Replace(fromProxy, "%s", `"Principal":"*",`, 1))})
	check(t, err)
	resp.Body.Close()
	for _, call := range [][]string{
		{"CreateUser", "UserName", "ann"},
		{"PutUserPolicy", "UserName", "ann", "PolicyName", "bucket-photos", "PolicyDocument", identity.BucketAccess{Bucket: "photos"}.Document()},
		{"PutUserPolicy", "UserName", "ann", "PolicyName", "more", "PolicyDocument", strings.Replace(fromProxy, "%s", "", 1)},
	} {
		check(t, s.iam().Do(ctx, call[0], nil, call[1:]...))
	}
	_, err = s.iam().ImportKey(ctx, "ann", identity.ImportedKey{ID: "of-ann", Secret: "eight888"})
	check(t, err)
	_, err = s.iam().DeactivateKey(ctx, "ann", "of-ann")
	check(t, err)
	expect(t, s, "cannot return", "It is short", "Found: far.", "Found: hook.", "Found: h1/d1.", "Found: buckets/photos, users/ann.", "account. Found: of-ann.", "activate`. Found: of-ann.")
}

func TestABackupTimerWithAURLIsNamed(t *testing.T) {
	s := running(t)
	s.BackupEnv = filepath.Join(t.TempDir(), "backup.env")
	expect(t, s)
	for text, want := range map[string][]string{
		"# DIRECTORY=https://s3.example.com/b\nDIRECTORY=/backup\n": nil,
		"KEEP=3\nDIRECTORY=\"https://s3.example.com/b\"\n":          {s.BackupEnv},
		"ASHLAR_BACKUP_ACCESS_KEY=backup\n":                         {s.BackupEnv},
	} {
		check(t, os.WriteFile(s.BackupEnv, []byte(text), 0o600))
		expect(t, s, want...)
	}
	s.BackupEnv = t.TempDir() // which cannot be read
	expect(t, s, "its own cluster")
}
