package keyfile

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar/internal/secrets"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/encryption/rewrap"
	"ashlar/tools/operate"
)

func TestKeyringRemove(t *testing.T) {
	secret := " " + strings.Repeat("A", 43) + "=\n"
	rest := "# sse-s3 old\nkms old" + secret + "default old\nsse-s3 older" + secret
	text, old := []byte("sse-s3 old"+secret+rest), keyring.Key{Kind: keyring.KindS3, Name: "old"}
	if got, err := withoutKey(text, old); err != nil || string(got) != rest {
		t.Errorf("%q, %v", got, err)
	}
	for _, k := range []keyring.Key{{Kind: keyring.KindKMS, Name: "old"}, {Kind: keyring.KindKMS, Name: "older"}} {
		if _, err := withoutKey(text, k); err == nil {
			t.Errorf("%v is the default or missing, and was removed", k)
		}
	}
	ring, err := keyring.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		usage  rewrap.Usage
		unused bool
	}{
		{rewrap.Usage{Kind: old.Kind, Name: "old", UnusedSince: time.Now(), Digest: ring.Keys()[0].Digest}, true},
		{rewrap.Usage{Kind: old.Kind, Name: "old", UnusedSince: time.Now(), Digest: "of another cluster"}, false},
		{rewrap.Usage{Kind: keyring.KindKMS, Name: "old", UnusedSince: time.Now()}, false},
		{rewrap.Usage{Kind: old.Kind, Name: "old", Versions: 1}, false},
		{rewrap.Usage{Kind: old.Kind, Name: "old"}, false},
	} {
		if _, err := unusedSince(&operate.KeyringReport{Report: rewrap.Report{Keys: []*rewrap.Usage{&c.usage}}}, text, old); (err == nil) != c.unused {
			t.Errorf("%+v: %v", c.usage, err)
		}
	}
}

func TestEditRemovesTheCopyThatACrashLeft(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"keyring", ".new-keyring-123", ".new-other-123"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("keys"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	err := Edit(filepath.Join(dir, "keyring"), func([]byte) ([]byte, error) { return nil, nil })
	if left, _ := filepath.Glob(filepath.Join(dir, ".new-*")); err != nil || len(left) != 1 || filepath.Base(left[0]) != ".new-other-123" {
		t.Errorf("%v; left: %v", err, left)
	}
}

// removeFirst creates a keyring with two keys, of which the first is all zeros and unused, and removes that.
func removeFirst(t *testing.T, keepCA bool) (before, after *keyring.Ring, err error) {
	path := filepath.Join(t.TempDir(), "keyring")
	text, _ := keyring.Append([]byte("sse-s3 first "+strings.Repeat("A", 43)+"=\n"), keyring.KindS3, "second")
	if err := Create(path, text); err != nil {
		t.Fatal(err)
	}
	read := func() *keyring.Ring {
		ring, err := keyring.Read(path)
		if err != nil {
			t.Fatal(err)
		}
		return ring
	}
	before = read()
	err = removeUnused(path, before.Keys()[0], keepCA)
	return before, read(), err
}

func removeUnused(path string, key keyring.Key, keepCA bool) error {
	_, err := Remove(path, key, keepCA, func() (*operate.KeyringReport, error) {
		unused := &rewrap.Usage{Kind: key.Kind, Name: key.Name, Digest: key.Digest, UnusedSince: time.Now()}
		return &operate.KeyringReport{Report: rewrap.Report{Keys: []*rewrap.Usage{unused}}}, nil
	})
	return err
}

func TestRemoveKeepsTheCA(t *testing.T) {
	for _, keepCA := range []bool{true, false} { // version 6 cannot read the line
		before, after, err := removeFirst(t, keepCA)
		was, _ := before.HTTPSSecret()
		is, _ := after.HTTPSSecret()
		if err != nil || len(after.Keys()) != 1 || bytes.Equal(was, is) != keepCA {
			t.Errorf("with keepCA %v: %v, %v", keepCA, after.Keys(), err)
		}
	}
}

func TestKeyThatSealsTheFileStays(t *testing.T) {
	key := secrets.Key{Secret: make([]byte, 32)}
	if err := secrets.Use(secrets.Keys{Current: &key, All: []secrets.Key{key}}); err != nil {
		t.Fatal(err)
	}
	defer secrets.Use(secrets.Keys{})
	if _, after, err := removeFirst(t, false); err == nil || !strings.Contains(err.Error(), "ASHLAR_KEYRING_FILE") || len(after.Keys()) != 2 {
		t.Errorf("%v, %v", after.Keys(), err)
	}
}

func TestTheGatewayReachesARestoredDirectory(t *testing.T) {
	top := filepath.Join(t.TempDir(), "lost")
	defer syscall.Umask(syscall.Umask(0o077))
	text, _ := keyring.Append(nil, keyring.KindS3, "first")
	if added, err := Restore(top+"/keys/keyring", text); err != nil || len(added) != 1 {
		t.Fatal(added, err)
	}
	for _, dir := range []string{top, top + "/keys"} {
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("%s: %v, %v", dir, info, err)
		}
	}
}

func TestTheKeyOfAlertsStays(t *testing.T) {
	secret := " " + strings.Repeat("A", 43) + "=\n"
	for text, stays := range map[string]bool{"sse-s3 a" + secret + "kms b" + secret: true, "kms b" + secret: false} {
		path := filepath.Join(t.TempDir(), "keyring")
		ring, err := keyring.Parse([]byte(text))
		if err = errors.Join(err, Create(path, []byte(text))); err != nil {
			t.Fatal(err)
		}
		err = removeUnused(path, ring.Keys()[0], false)
		if left, _ := os.ReadFile(path); (string(left) == text) != stays || stays && !strings.Contains(err.Error(), "keyring add") {
			t.Errorf("%q has become %q: %v", text, left, err)
		}
	}
}
