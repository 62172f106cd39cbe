package segment

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// image is a device and its index at one moment, with the version of each key.
type image struct {
	device *simdev.Device
	index  *vfs.MemFS
	keys   map[uint8]uint64
}

func imageRecord(key uint8, version uint64) *Record {
	return crashRecord(key, version, 1+int(version*2654435761%(format.SegmentBytesMin/3)))
}

// images runs a random workload in one run of a log, and copies everything after each step.
// The last image is that of the closed log.
func images(t *testing.T, rng *rand.Rand, opt Options, segments int64) []image {
	dev, fs := simdev.New(2*format.EndBytes+segments*format.SegmentBytesMin, 512, 1), vfs.NewCrashableMem()
	opt.hooks.fs = fs
	l, err := Open(t.Context(), dev, opt)
	if err != nil {
		t.Fatal(err)
	}
	var all []image
	keys, version := map[uint8]uint64{}, uint64(0)
	take := func() {
		all = append(all, image{dev.Snapshot(0), fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng}), maps.Clone(keys)})
	}
	for range 40 {
		take()
		switch key := uint8(rng.IntN(24)); rng.IntN(6) {
		case 0:
			err = l.Compact(t.Context())
		case 1:
			for k := key; k < key+8 && err == nil; k++ {
				err = l.Delete(t.Context(), imageRecord(k, 1).Key)
				delete(keys, k)
			}
		default:
			for k := key; k < key+3 && err == nil; k++ {
				version++
				if err = l.Append(t.Context(), imageRecord(k, version)); err == nil {
					keys[k] = version
				}
			}
		}
		if err != nil && !ashlar.Is(err, ashlar.Full) {
			t.Fatal(err)
		}
		err = nil
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	take()
	return all
}

// openMixed opens the device of one image with the index of another. The log must serve what the
// device has. It may differ only in pieces that a newer index reports as lost.
func openMixed(t *testing.T, opt Options, device, index image, indexIsNewer bool) (rebuilt bool, err error) {
	opt.hooks.fs = index.index.CrashClone(vfs.CrashCloneCfg{})
	opt.Progress = func(int, int) { rebuilt = true }
	l, err := Open(t.Context(), device.device.Snapshot(0), opt)
	if err != nil {
		return false, err
	}
	defer l.Close()
	for key := range uint8(32) {
		k, want := imageRecord(key, 1).Key, device.keys[key]
		info, err := l.Stat(k)
		switch {
		case indexIsNewer && slices.ContainsFunc(l.Lost(), func(i Info) bool { return i.Key == k }):
		case err != nil && want == 0:
		case err != nil:
			return rebuilt, fmt.Errorf("key %d: version %d is on the device: %w", key, want, err)
		default:
			got := make([]byte, info.Bytes)
			if err := l.ReadAt(t.Context(), k, got, 0); err != nil || want == 0 || !bytes.Equal(got, imageRecord(key, want).Data) {
				return rebuilt, fmt.Errorf("key %d: the log claims version %d, the device has %d (%v)", key, info.Written.UnixNano(), want, err)
			}
		}
	}
	return rebuilt, nil
}

func TestADeviceAndAnIndexOfAnyTwoMoments(t *testing.T) {
	t.Parallel()
	seeds := racetest.Scaled[uint64](6, 2)
	if testing.Short() || integrationtest.Reduced(t) {
		seeds = 1
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 55))
		opt := crashOptions(nil, plant{})
		opt.Writers = 1 + int(seed%3)
		all := images(t, rng, opt, []int64{crashSegments, 30}[seed%2])
		for i := 0; i < len(all); i += racetest.Scaled(1, 41) {
			for _, j := range []int{i, min(i+1, len(all)-1), max(i-1, 0), rng.IntN(len(all)), rng.IntN(len(all))} {
				if _, err := openMixed(t, opt, all[i], all[j], j > i); err != nil {
					t.Fatalf("seed %d, the device of step %d with the index of step %d: %v", seed, i, j, err)
				}
			}
		}
		last := all[len(all)-1]
		if rebuilt, _ := openMixed(t, opt, last, last, false); rebuilt {
			t.Errorf("seed %d: a current index was rebuilt", seed)
		}
	}
}

// The log reuses a segment that the older index has as sealed, and touches no free one.
func TestAnOlderIndexThatMissedTheReuseOfASegment(t *testing.T) {
	d := newDisk(t)
	fs := vfs.NewCrashableMem()
	d.opt.hooks.fs = fs
	d.reopen()
	size := int(d.log.segBytes / 2)
	first := d.put(1, 1, size)
	d.put(2, 1, size)
	d.put(3, 1, size/2)
	older := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
	if err := errors.Join(d.log.Delete(t.Context(), first.Key), d.log.Compact(t.Context())); err != nil {
		t.Fatal(err)
	}
	later := d.put(4, 1, size)
	d.log.Close()
	d.opt.hooks.fs = older
	d.reopen()
	d.want(later)
}

// The power fails while a segment is freed. The older device has it open, and none of the later ones.
func TestAnOlderDeviceWithASegmentThatWasBeingFreed(t *testing.T) {
	d := newDisk(t)
	size := int(d.log.segBytes / 2)
	first := d.put(1, 1, size)
	snapshot := d.dev.Medium()
	d.put(1, 2, size)
	s, life := &d.log.table[0], d.log.life(0)
	if err := d.log.noteSegment(0, segRow{segFreeing, life.Generation, life.Salt, s.end.Load(), s.top.Load()}); err != nil {
		t.Fatal(err)
	}
	d.log.fence("test", errors.New("no clean close"))
	d.log.Close()
	d.dev = simdev.FromMedium(snapshot, 512, 1)
	d.reopen()
	d.want(first)
}

func TestTheComparisonDoesNotGrowWithTheDevice(t *testing.T) {
	if testing.Short() {
		t.Skip("uses a large device")
	}
	t.Parallel()
	const segments = 2000
	d := newDisk(t)
	d.log.Close()
	d.dev = simdev.New(2*format.EndBytes+segments*format.SegmentBytesMin, 512, 1)
	d.loseIndex()
	for key := range uint8(250) {
		d.put(key, 1, int(d.log.segBytes/2))
	}
	d.log.Close()
	before := d.dev.Counts().Reads
	d.opt.Progress = func(int, int) { t.Error("the index is rebuilt") }
	d.reopen()
	// The anchors, and three blocks of each suspect.
	if n, most := int(d.dev.Counts().Reads-before), 4+3*(nextFree+2); n > most {
		t.Errorf("%d reads, want at most %d", n, most)
	}
}

// The snapshot is taken while the log is open, and the index does not go back with it.
func TestAFileThatWasRolledBack(t *testing.T) {
	for n := 0; n < 2*12; n += racetest.Scaled(1, 11) {
		later, killed := uint8(n/2), n%2 == 1
		d, space := newDisk(t), &sparseFile{}
		space.free.Store(ashlar.GiB)
		d.opt.Space = space
		d.reopen()
		size := int(d.log.segBytes / 4)
		kept := d.put(0, 1, size/4)
		snapshot := d.dev.Medium()
		var newer []*Record
		for k := range later { // the overwrites let compaction move the first record
			newer = append(newer, d.put(1+k/4, uint64(k)+2, size))
			if err := d.log.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if killed {
			d.log.fence("test", errors.New("no clean close"))
		}
		d.log.Close()
		if _, err := d.dev.WriteAt(append(aligned(len(snapshot), 512)[:0], snapshot...), 0); err != nil {
			t.Fatal(err)
		}
		d.reopen()
		for _, r := range newer {
			if d.log.Has(r.Key) && !slices.ContainsFunc(d.log.Lost(), func(i Info) bool { return i.Key == r.Key }) {
				t.Errorf("%d later records, killed %t: the log claims a piece that the file lacks", later, killed)
				break
			}
		}
		d.want(kept)
	}
}

func TestACurrentFileKeepsItsIndex(t *testing.T) {
	d, space := newDisk(t), &sparseFile{}
	space.free.Store(ashlar.GiB)
	d.opt.Space, d.opt.Progress = space, func(int, int) { t.Error("the index is rebuilt") }
	for run := range 16 {
		d.reopen()
		for version := range run / 2 {
			d.put(1, uint64(version)+1, int(d.log.segBytes/4))
		}
		if err := d.log.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		if run%2 == 1 {
			d.log.fence("test", errors.New("no clean close"))
		}
	}
}
