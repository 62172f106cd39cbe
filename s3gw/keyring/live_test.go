package keyring

import (
	"errors"
	"os"
	"strings"
	"testing"

	"ashlar/s3gw/store"
)

func TestNewKeyWaitsForBeforeLoad(t *testing.T) {
	path := t.TempDir() + "/keyring"
	var text []byte
	add := func(name string) {
		var err error
		if text, err = Append(text, KindS3, name); err == nil {
			err = os.WriteFile(path, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	add("first")
	l, err := Follow(path)
	if err != nil {
		t.Fatal(err)
	}
	failure := errors.New("the drive is full")
	l.BeforeLoad = func() error { return failure }
	add("second")
	if err := l.Reload(); err == nil || l.Selects(store.SSES3, "") != "first" || !strings.Contains(l.Report().Problem, "the drive is full") {
		t.Errorf("after a failure: %v, %+v", err, l.Report())
	}
	failure = nil
	if err := l.Reload(); err != nil || l.Selects(store.SSES3, "") != "second" || l.Report().Problem != "" {
		t.Errorf("after a success: %v, %+v", err, l.Report())
	}
}
