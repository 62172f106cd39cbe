package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestLookupOfNewKeys(t *testing.T) {
	failing := &errorfs.Toggle{Injector: errorfs.ErrInjected.If(errorfs.Reads)}
	h := &Host{log: slog.New(slog.DiscardHandler), cfg: Config{fs: errorfs.Wrap(vfs.NewMem(), failing), CacheBytes: ashlar.MiB}}
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	check(h.openPebble())
	defer h.closePebble()
	const n = 1000
	db, read := h.db, lookupFor(meta.CondAbsent)
	key := func(i int) []byte { return fmt.Appendf(nil, "%04d.json", i) }
	for i := range n {
		check(db.Set(key(i), key(i), nil))
	}
	check(db.Compact(t.Context(), key(0), key(n), false))

	failing.On()
	_, _, err := read(db, key(500))
	failing.Off()
	if err == nil || errors.Is(err, pebble.ErrNotFound) {
		t.Fatalf("a failed read returns %v", err)
	}

	for i := range n {
		if _, _, err := read(db, key(i)[:5]); !errors.Is(err, pebble.ErrNotFound) {
			t.Fatalf("a prefix of key %d: %v", i, err)
		}
	}
	if hits := db.Metrics().Filter.Hits; hits < n*95/100 {
		t.Errorf("filters saved %d of %d reads", hits, n)
	}

	check(db.DeleteRange(key(1), key(10), nil), db.Flush(), db.Delete(key(0), nil))
	for i := range n {
		value, closer, err := read(db, key(i))
		if i < 10 && !errors.Is(err, pebble.ErrNotFound) || i >= 10 && string(value) != string(key(i)) {
			t.Errorf("key %d: %q, %v", i, value, err)
		}
		if err == nil {
			check(closer.Close())
		}
	}
}
