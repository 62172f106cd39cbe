package replica

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestCompactionOfADamagedTablePauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		var attempts atomic.Int64
		opts := &pebble.Options{FS: fs, L0CompactionThreshold: 4, Logger: pebbleLog{slog.New(slog.DiscardHandler)}, EventListener: &pebble.EventListener{
			DataCorruption: func(pebble.DataCorruptionInfo) {},
			CompactionBegin: func(pebble.CompactionInfo) {
				if attempts.Add(1) > 1000 {
					panic("the compaction is repeated without a pause")
				}
			},
		}}
		pauseAfterDamage(opts)
		db, err := pebble.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for n := range 4 {
			if err := errors.Join(db.Set([]byte("key"), []byte("value"), nil), db.Flush()); err != nil {
				t.Fatal(err)
			}
			if n > 0 {
				continue
			}
			tables, _ := db.SSTables()
			f, err := fs.OpenReadWrite(tables[0][0].FileNum.String()+".sst", vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt([]byte("rot"), 2); errors.Join(err, f.Close()) != nil {
				t.Fatal("the table cannot be changed")
			}
		}
		time.Sleep(time.Minute)
		if n := attempts.Load(); n < 2 || n > 7 {
			t.Errorf("%d attempts in a minute, want one after each doubled pause", n)
		}
	})
}
