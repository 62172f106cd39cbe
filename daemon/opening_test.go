package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/diskmgr/blockdev"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
)

func TestALongIndexRebuildDoesNotHoldUpTheHost(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	d := testDisks(t, 2)
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	lost := d.slots[1].id
	d = d.again(t)
	if err := os.RemoveAll(filepath.Join(d.cfg.Dir, "index", lost.String())); err != nil {
		t.Fatal(err)
	}
	resume := make(chan struct{})
	var first atomic.Bool
	d.status = func(string) {
		if first.CompareAndSwap(false, true) { // the report of the rebuild itself
			<-resume
		}
	}
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	all := d.report()
	close(resume)
	if len(all) != 2 || all[0].Failed || all[1].ID != lost || !all[1].Failed || !strings.Contains(all[1].Reason, "index is being rebuilt") {
		t.Fatalf("%+v", all)
	}
	<-d.slots[1].started
	if all = d.report(); len(all) != 2 || all[1].Failed {
		t.Errorf("after the rebuild: %+v", all)
	}
}

func TestADiskThatIsSlowToOpenDoesNotHoldUpTheHost(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		d := testDisks(t, 2)
		d.cfg.Engine = string(blockdev.EnginePread)
		d.machine.Device = func(path string, file blockdev.IO) blockdev.IO {
			if path == d.cfg.Disks[1] {
				time.Sleep(time.Hour)
			}
			return file
		}
		if err := openDisks(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		if unused := d.unused(); len(unused) != 1 || !strings.Contains(unused[0], "still being opened") {
			t.Errorf("the unused devices at the start: %q", unused)
		}
		<-d.slots[1].started
		if all := d.report(); len(all) != 2 || all[1].Failed {
			t.Errorf("after the opening: %+v", all)
		}
	})
}
