package keyring

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

func TestKeyThatAClientNamesIsInUse(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(path, []byte("kms first "+key()+"\nkms second "+key()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Follow(path)
	if err != nil {
		t.Fatal(err)
	}
	second := l.mu.file.Selected(store.SSEKMS, "second")
	r := &Roster{Accepted: []Accepted{{Key: second, Unused: time.Now().Add(-time.Minute)}}, Keyrings: map[string][]Key{}}
	r.Accept(l.mu.file.Selected(store.SSEKMS, "first"))
	m := &member{Live: l}
	if m.enter(r, l.mu.file, time.Now()); r.Find(second).Unused.IsZero() {
		t.Fatal("nobody has named the key, but it is in use")
	}
	if _, _, err := l.Seal(t.Context(), store.SSEKMS, "second", sse.NewKey(), nil); err != nil {
		t.Fatal(err)
	}
	if m.enter(r, l.mu.file, time.Now()); !r.Find(second).Unused.IsZero() {
		t.Error("an object is sealed with the key, but it may be removed")
	}
}
