package dev

import (
	"bytes"
	"os"
	"testing"
)

// A start that is killed, or finds the disk full, must leave the keys: so it never writes into their file.
func TestAStartDoesNotWriteIntoTheKeyring(t *testing.T) {
	t.Parallel()
	c := &Config{Dir: t.TempDir()}
	start := func() (os.FileInfo, []byte) {
		t.Helper()
		path, err := c.keyring()
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return info, text
	}
	first, keys := start()
	if again, text := start(); !os.SameFile(first, again) || !again.ModTime().Equal(first.ModTime()) || !bytes.Equal(text, keys) {
		t.Error("a start without a new key has written the keyring")
	}
	c.KMSKeys = []string{"more"}
	if replaced, text := start(); os.SameFile(first, replaced) || !bytes.HasPrefix(text, append(keys, "kms more "...)) {
		t.Error("a new key was not added by replacing the file with a longer one")
	}
}
