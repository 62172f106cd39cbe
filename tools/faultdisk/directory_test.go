package faultdisk_test

import (
	"encoding/binary"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/blockdev/looptest"
	"ashlar/internal/integrationtest"
	"ashlar/segment"
	"ashlar/tools/faultdisk"
)

var flagFileSystems = flag.String("file-systems", "ext4", "those of the tests of directories: ext4, xfs and btrfs, separated by commas")

// volumeBytes are a little more than each mkfs needs.
var volumeBytes = map[string]int64{"ext4": 176 * ashlar.MiB, "xfs": 320 * ashlar.MiB, "btrfs": 256 * ashlar.MiB}

// directory is a stack whose disk is a file on a real file system.
type directory struct {
	*stack
	kind, device, dir string
}

func onFileSystems(t *testing.T, test func(t *testing.T, kind string)) {
	integrationtest.Slow(t, "mounts file systems")
	for kind := range strings.SplitSeq(*flagFileSystems, ",") {
		t.Run(kind, func(t *testing.T) { test(t, kind) })
	}
}

// newDirectory mounts in a namespace of its own, of which no other test keeps a copy that
// would outlive the unmount. Only the test's goroutine sees the directory.
func newDirectory(t *testing.T, kind, device string, fileBytes int64) *directory {
	d := &directory{&stack{T: t, index: indexDir(t), ioTimeout: 20 * time.Second, writers: stackWriters}, kind, device, t.TempDir()}
	if out, err := exec.Command("mkfs."+kind, "-q", device).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	runtime.LockOSThread() // the thread ends with the test
	outside, err := os.Open("/proc/thread-self/ns/mnt")
	d.must(err)
	d.must(unix.Unshare(unix.CLONE_NEWNS))
	t.Cleanup(func() { d.must(errors.Join(unix.Setns(int(outside.Fd()), unix.CLONE_NEWNS), outside.Close())) })
	d.must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""))
	d.must(unix.Mount(device, d.dir, kind, 0, ""))
	t.Cleanup(func() { d.close(); d.must(d.unmount()) })
	d.path = diskmgr.FileOf(d.dir)
	d.must(blockdev.Create(d.path, fileBytes, true))
	d.claim()
	return d
}

func (d *directory) unmount() error {
	return afterChildren(func() error { return unix.Unmount(d.dir, 0) })
}

func (d *directory) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// The power fails below the file system, under load and while the disk grows.
func TestPowerCutsInADirectory(t *testing.T) {
	onFileSystems(t, func(t *testing.T, kind string) {
		dev := faultdisk.New(t, faultdisk.Options{Disks: 1, Bytes: 512 * ashlar.MiB, Seed: *flagSeed}).Disk(0)
		d := newDirectory(t, kind, dev.Path(), ashlar.GiB)
		rng := rand.New(rand.NewPCG(*flagSeed, 29))
		cutDuring := func(writes int, work func()) {
			dev.Inject(faultdisk.Rule{Ops: faultdisk.Write, Fault: faultdisk.Cut, Skip: writes, Count: 1})
			work()
			dev.PowerCut(512)
			d.close()
			d.must(d.unmount())
			dev.Clear()
			dev.PowerOn()
			d.must(unix.Mount(d.device, d.dir, kind, 0, ""))
		}
		keys, acknowledged, capacity := make([]known, loadKeys), 0, int64(ashlar.GiB)
		var sum findings
		for cut := range *flagCuts / 5 {
			cutDuring(60+rng.IntN(300), func() { acknowledged += load(d.stack, keys, uint64(cut+1)<<32) })
			if cut%2 == 0 {
				capacity += 9 * ashlar.MiB
				_, _, err := diskmgr.Directory{Path: d.dir}.Grow(capacity)
				d.must(err)
				cutDuring(rng.IntN(24), func() { _ = d.open() }) // it may be cut off
			}
			if cut%3 == 1 {
				replaceDir(t, d.index, "")
			}
			d.must(d.open())
			check(d.stack, keys, &sum)
			if len(sum.violations) > 0 {
				t.Fatalf("seed %d, cut %d: %q", *flagSeed, cut, sum.violations)
			}
		}
		t.Logf("%d cuts under load, %d operations acknowledged, %d pieces read back, 0 violations", *flagCuts/5, acknowledged, sum.whole)
		if got, want := d.log.Usage().SegmentsTotal, int(capacity-2*ashlar.MiB)/stackSegmentBytes-1; got != want || sum.whole == 0 {
			t.Errorf("%d segments, want %d; %d pieces were read", got, want, sum.whole)
		}
	})
}

// free commits first, because some file systems count freed space only then.
func (d *directory) free() int64 {
	dir, err := os.Open(d.dir)
	d.must(err)
	var about unix.Statfs_t
	d.must(errors.Join(unix.Syncfs(int(dir.Fd())), unix.Statfs(d.dir, &about), dir.Close()))
	return int64(about.Bavail) * about.Bsize
}

// takeTheRest is another program that leaves no block free.
func (d *directory) takeTheRest() (file string) {
	f, err := os.OpenFile(filepath.Join(d.dir, "other"), os.O_WRONLY|os.O_CREATE, 0o600)
	d.must(err)
	defer f.Close()
	for at, step := int64(0), int64(4*ashlar.MiB); step >= 4096; step /= 4 {
		for unix.Fallocate(int(f.Fd()), 0, at, step) == nil {
			at += step
		}
	}
	return f.Name()
}

func TestFullFileSystemUnderADirectory(t *testing.T) {
	onFileSystems(t, func(t *testing.T, kind string) {
		const size = 300_000
		device, _ := looptest.Device(t, volumeBytes[kind], 4096)
		d := newDirectory(t, kind, device, ashlar.GiB)
		n := uint64(0)
		fill := func() uint64 {
			for first := n; ; n++ {
				if err := d.log.Append(t.Context(), record(n, 1, size)); ashlar.Is(err, ashlar.Full) {
					return n - first
				} else {
					d.must(err)
				}
			}
		}
		promised, _ := d.disk.Space().Free()
		stored := fill()
		if used := d.log.Usage().Used; used < promised-promised/20 {
			t.Errorf("%d bytes were promised, and %d fit", promised, used)
		}
		if u := d.log.Usage(); stored < 50 || u.Capacity > u.Used*11/10 || d.free() < 64*ashlar.MiB {
			t.Fatalf("full after %d pieces, with %d bytes free: %+v", stored, d.free(), u)
		}
		other := d.takeTheRest()
		d.reopen()
		if u := d.log.Usage(); fill() > 0 || u.SegmentsWritable > 0 {
			t.Fatalf("pieces are accepted on a full file system: %+v", u)
		}
		d.takeTheRest()
		marker := &segment.Record{Owner: ashlar.Owner{Key: "shard-1/1/bypass"}, Data: make([]byte, 64)}
		binary.BigEndian.PutUint64(marker.Stripe[8:], uint64(ashlar.JournalWrite))
		d.must(d.log.Append(t.Context(), marker))      // deletes without the journal follow a bypass marker
		for key := uint64(0); key < stored; key += 2 { // no segment becomes empty
			d.must(d.log.Delete(t.Context(), record(key, 0, 0).Key))
		}
		deleted := int64(stored / 2 * size)
		for before := int64(-1); d.free() > before; d.must(d.log.Compact(t.Context())) {
			before = d.free()
		}
		back := d.free()
		d.must(os.Remove(other))
		d.free()
		d.close()
		replaceDir(t, d.index, "")
		d.reopen()
		again := fill()
		t.Logf("full after %d pieces; %d bytes deleted with no block free, %d free afterwards; %d pieces fit again", stored, deleted, back, again)
		if back < deleted*3/4 || again < stored/3 {
			t.Error("too little space came back")
		}
		for key := range n {
			r := record(key, 1, size)
			if key < stored && key%2 == 0 {
				d.wantKind(ashlar.NotFound, r)
			} else {
				d.want(r)
			}
		}
	})
}
