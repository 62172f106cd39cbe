package s3gw

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar/s3gw/internal/https/certfile"
	"ashlar/s3gw/internal/https/certfile/certfiletest"
)

// TestRootSecretAsEditorsSaveIt: clients sign with the text, not with how it was saved.
func TestRootSecretAsEditorsSaveIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "root.secret")
	for _, content := range []string{"s3cret", "s3cret\r\n", "\uFEFFs3cret\r\n", "\xff\xfes\x003\x00c\x00r\x00e\x00t\x00\r\x00\n\x00"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		c := Config{RootAccessKey: "root", RootSecretFile: path}
		key, err := c.rootKey()
		if err != nil {
			t.Fatal(err)
		}
		accounts, err := c.accounts(key)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := accounts.Lookup(t.Context(), "root", ""); err != nil || got.Secret != "s3cret" {
			t.Errorf("%q: %q, %v", content, got.Secret, err)
		}
	}
}

// TestCertificateAsEditorsSaveIt: with a byte-order mark the first certificate of a file would
// be passed over, and in UTF-16 all of them.
func TestCertificateAsEditorsSaveIt(t *testing.T) {
	dir := t.TempDir()
	crt, key := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	certfiletest.WritePair(t, crt, key, 1)
	for _, name := range []string{crt, key} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, append([]byte("\uFEFF"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	for _, keyFile := range []string{key, "credential:key"} {
		if _, err := certfile.Open(crt, keyFile, time.Now, nil); err != nil {
			t.Error(err)
		}
	}
}
