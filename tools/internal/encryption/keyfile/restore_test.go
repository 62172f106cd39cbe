package keyfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/s3gw/keyring"
)

func TestRestoreLosesNoKey(t *testing.T) {
	line := func(kind, name string) string {
		text, _ := keyring.Append(nil, kind, name)
		return string(text)
	}
	removed, first, second := line(keyring.KindS3, "removed"), line(keyring.KindS3, "first"), line(keyring.KindS3, "second")
	kms, ownKMS := line(keyring.KindKMS, "kms"), line(keyring.KindKMS, "own")
	saved := first + kms + second
	for name, c := range map[string]struct{ file, want, added, err string }{
		"missing":          {"", saved, "sse-s3 first,kms kms,sse-s3 second", ""},
		"complete":         {"# mine\n" + saved + removed, "# mine\n" + saved + removed, "", ""},
		"older":            {ownKMS + removed + first, removed + saved + ownKMS, "kms kms,sse-s3 second", ""},
		"of another store": {line(keyring.KindS3, "first"), "", "", "different key"},
		"damaged":          {"sse-s3 first", "", "", "move the file away"},
	} {
		path := filepath.Join(t.TempDir(), "keyring")
		if c.file != "" {
			if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		added, err := Restore(path, []byte(saved))
		got, _ := os.ReadFile(path)
		if c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err) || string(got) != c.file) {
			t.Errorf("%s: %v, and the file has %q", name, err, got)
		} else if c.err == "" && (err != nil || string(got) != c.want || strings.Join(added, ",") != c.added) {
			t.Errorf("%s: added %q, %v, and the file has %q", name, added, err, got)
		}
	}
}
