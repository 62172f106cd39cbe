package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestALongIndexRebuildDoesNotHoldUpTheHost(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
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
