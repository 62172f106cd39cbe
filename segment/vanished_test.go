package segment

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/simdev"
)

// restart opens a device as the daemon does, which keeps the last run outside the index.
func (d *disk) restart(dev *simdev.Device, withIndex bool) {
	d.Helper()
	d.log.Close()
	if run := d.log.Run(); run != 0 {
		d.opt.LastRun = run
	}
	d.dev = dev
	if !withIndex {
		d.fs = vfs.NewMem()
		d.opt.hooks.fs = d.fs
	}
	d.reopen()
}

func TestAnOriginalThatReturnsAfterItsCloneIsSetBack(t *testing.T) {
	for name, back := range map[string]func(*disk, *simdev.Device){
		"with the index":    func(d *disk, dev *simdev.Device) { d.log.Close(); d.dev, d.opt.LastRun = dev, 0; d.reopen() },
		"without the index": func(d *disk, dev *simdev.Device) { d.restart(dev, false) },
		"read-only at first": func(d *disk, dev *simdev.Device) {
			d.opt.ReadOnly = true
			d.restart(dev, true)
			d.opt.ReadOnly = false
			d.restart(dev, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			original, clone := d.dev, d.dev.Snapshot(100)
			for key := range uint8(10) {
				d.put(key, 1, 100)
			}
			d.restart(clone, true)
			d.put(20, 1, 100)
			back(d, original)
			d.wantSetBack(1)
			d.restart(original, true)
			if from := d.log.SetBackFrom(); from != 0 {
				t.Errorf("the next start is set back from %d", from)
			}
		})
	}
}

func TestTheSameDeviceIsNoOtherCopy(t *testing.T) {
	d := newDisk(t)
	for i, c := range []struct {
		name  string
		start func()
	}{
		{"a restart", func() { d.restart(d.dev, true) }},
		{"a crash", func() { d.kill(); d.restart(d.dev, true) }},
		{"a lost index", func() { d.restart(d.dev, false) }},
		{"a lost index, and a crash before the last run was kept", func() { d.loseIndex() }},
		{"a last run that was not kept for long", func() { d.reopen(); d.reopen() }},
		{"a rebuild", func() { d.opt.Rebuild = RebuildFromRecords; d.restart(d.dev, true) }},
	} {
		d.put(uint8(i), 1, 100)
		c.start()
		if from := d.log.SetBackFrom(); from != 0 {
			t.Errorf("after %s, it is set back from %d", c.name, from)
		}
	}
}

func TestASetBackIsKeptBeforeTheIndexForgetsIt(t *testing.T) {
	d := newDisk(t)
	original := d.dev
	d.restart(d.dev.Snapshot(100), true)
	var keptRun uint64
	var keptSetBack bool
	then := vfs.NewMem()
	d.opt.KeepRun = func(run uint64, setBack bool) {
		keptRun, keptSetBack = run, setBack
		if _, err := vfs.Clone(d.fs, then, d.opt.IndexDir, d.opt.IndexDir); err != nil {
			t.Error(err)
		}
	}
	d.restart(original, true)
	x, err := openIndex(d.opt.IndexDir, then, ashlar.MiB, d.log.opt.Log)
	if err != nil {
		t.Fatal(err)
	}
	if id, _ := x.identity(); id.run == keptRun {
		t.Error("the index had the new run before the set-back was kept")
	}
	x.close()
	d.opt.KeepRun = nil
	if keptRun != d.log.Run() || !keptSetBack {
		t.Fatalf("it kept the run %d of %d, and the set-back: %t", keptRun, d.log.Run(), keptSetBack)
	}
	d.opt.SetBack = keptSetBack // the quorum has not heard of it
	d.restart(original, true)
	d.wantSetBack(1)
}
