package daemon

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/segment"
)

// slowToFail is a drive with bad areas and a clock of its own, on which a failed read takes 30 seconds.
type slowToFail struct {
	blockdev.IO
	mu       sync.Mutex
	bad      [][2]int64
	failedAt []int64
}

func (d *slowToFail) now() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Unix(1e9, 0).Add(time.Duration(len(d.failedAt)) * 30 * time.Second)
}

func (d *slowToFail) ReadAt(p []byte, off int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, area := range d.bad {
		if off < area[1] && area[0] < off+int64(len(p)) {
			d.failedAt = append(d.failedAt, off)
			return 0, syscall.EIO
		}
	}
	return d.IO.ReadAt(p, off)
}

// crashedDisk has the segments of a real hard disk, and pieces in the first one, which is not sealed.
type crashedDisk struct {
	*testing.T
	path   string
	opt    segment.Options
	pieces []*segment.Record
	places []int64 // of the pieces on the device
	first  int64   // of the first segment
}

func newCrashedDisk(t *testing.T) *crashedDisk {
	d := &crashedDisk{T: t, path: filepath.Join(t.TempDir(), "disk")}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(os.WriteFile(d.path, nil, 0o600))
	check(os.Truncate(d.path, 16*ashlar.GiB))
	disk, err := diskmgr.Claim(t.Context(), d.path, diskmgr.ClaimOptions{Cluster: ashlar.ClusterID{1}, SegmentBytes: 256 * ashlar.MiB})
	check(err)
	l := disk.Label()
	d.opt = segment.Options{Disk: l.Disk, IndexDir: t.TempDir(), SegmentBytes: l.Geometry.SegmentBytes, Writers: 1, Unused: true, CompactBytesPerSecond: -1}
	wal, err := segment.Open(t.Context(), disk.Device(), d.opt)
	check(err)
	d.opt.Unused, d.first = false, l.Geometry.DataOffset+64*ashlar.KiB
	for n := range byte(32) {
		r := &segment.Record{Stripe: ashlar.StripeID{n}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: 100_000, Data: bytes.Repeat([]byte{n}, 100_000)}
		check(wal.Append(t.Context(), r))
		d.pieces, d.places = append(d.pieces, r), append(d.places, l.Geometry.DataOffset+wal.Position(r.Key))
	}
	disk.Fence("a crash")
	wal.Close()
	disk.Close()
	return d
}

// with opens the disk, and passes its log and the offsets of the reads that have failed until then.
func (d *crashedDisk) with(bad [][2]int64, use func(wal *segment.Log, failedAt []int64)) {
	drive := &slowToFail{bad: bad}
	disk, err := diskmgr.Open(d.path, diskmgr.OpenOptions{Now: drive.now, Wrap: func(under blockdev.IO) blockdev.IO {
		drive.IO = under
		return drive
	}})
	if err != nil {
		d.Fatal(err)
	}
	defer disk.Close()
	wal, err := segment.Open(d.Context(), disk.Device(), d.opt)
	if err != nil {
		d.Fatal(err)
	}
	defer wal.Close()
	drive.mu.Lock()
	failedAt := slices.Clone(drive.failedAt)
	drive.mu.Unlock()
	use(wal, failedAt)
}

func (d *crashedDisk) readable(wal *segment.Log, n int) bool {
	got := make([]byte, len(d.pieces[n].Data))
	return wal.ReadAt(d.Context(), d.pieces[n].Key, got, 0) == nil && bytes.Equal(got, d.pieces[n].Data)
}

func TestAnOpeningPassesBadAreasInFewFailedReads(t *testing.T) {
	for name, c := range map[string]struct {
		bad                     func(d *crashedDisk) [][2]int64
		spoiled                 func(piece int) bool
		withIndex, withoutIndex int // the most failed reads
	}{
		"a gigabyte": {
			func(d *crashedDisk) [][2]int64 { return [][2]int64{{d.places[16], d.places[16] + ashlar.GiB}} },
			func(piece int) bool { return piece >= 16 }, 22, 80, // a rebuild reads segments at once, so each may begin with small steps
		},
		"a megabyte": {
			func(d *crashedDisk) [][2]int64 { return [][2]int64{{d.places[8], d.places[18] - 4096}} },
			func(piece int) bool { return piece >= 8 && piece < 18 }, 1, 10,
		},
		"two bursts within one step": {
			func(d *crashedDisk) [][2]int64 {
				return [][2]int64{{d.places[8], d.places[11] - 4096}, {d.places[16], d.places[17] - 4096}}
			},
			func(piece int) bool { return piece >= 8 && piece < 11 || piece == 16 }, 1, 13,
		},
	} {
		for _, indexed := range []bool{true, false} {
			d, failuresMax := newCrashedDisk(t), c.withIndex
			if !indexed {
				d.opt.IndexDir, failuresMax = t.TempDir(), c.withoutIndex
			}
			d.with(c.bad(d), func(wal *segment.Log, failedAt []int64) {
				t.Logf("%s, with the index: %t: %d failed reads", name, indexed, len(failedAt))
				if len(failedAt) > failuresMax {
					t.Errorf("%s, with the index: %t: want at most %d, but reads have failed at %#x", name, indexed, failuresMax, failedAt[:min(50, len(failedAt))])
				}
				for n := range d.pieces {
					if d.readable(wal, n) == c.spoiled(n) {
						t.Errorf("%s, with the index: %t: piece %d is on bad blocks, and readable: %t", name, indexed, n, c.spoiled(n))
					}
				}
			})
		}
	}
}

func TestWhatAnOpeningSkipsIsNeitherFreeNorAbsent(t *testing.T) {
	for _, indexed := range []bool{true, false} {
		d := newCrashedDisk(t)
		if !indexed {
			d.opt.IndexDir = t.TempDir()
		}
		d.with([][2]int64{{d.first, d.first + ashlar.GiB}}, func(wal *segment.Log, failedAt []int64) {
			for header := d.first; header < d.first+ashlar.GiB; header += d.opt.SegmentBytes {
				if !slices.Contains(failedAt, header) {
					t.Errorf("with the index: %t: the header at %#x was not tried", indexed, header)
				}
			}
			if wal.SetBackFrom() == 0 {
				t.Errorf("with the index: %t: the cluster would not check the disk's pieces", indexed)
			}
			other := *d.pieces[0]
			other.Piece++
			if err := errors.Join(wal.Append(t.Context(), &other), wal.Compact(t.Context())); err != nil {
				t.Fatal(err)
			}
		})
		d.with(nil, func(wal *segment.Log, _ []int64) {
			for n := range d.pieces {
				if !d.readable(wal, n) {
					t.Errorf("with the index: %t: piece %d is lost", indexed, n)
				}
			}
		})
	}
}

func TestALastingBadAreaIsOneSetBack(t *testing.T) {
	for _, first := range []int{8, 28} {
		for _, bytes := range []int64{4 * ashlar.MiB, ashlar.GiB} {
			for _, indexed := range []bool{true, false} {
				d := newCrashedDisk(t)
				if !indexed {
					d.opt.IndexDir = t.TempDir()
				}
				for opening := range 3 {
					d.with([][2]int64{{d.places[first], d.places[first] + bytes}}, func(wal *segment.Log, _ []int64) {
						if setBack := wal.SetBackFrom() != 0; setBack != (opening == 0) {
							t.Errorf("%d bytes from piece %d, with the index: %t: opening %d is a set-back: %t", bytes, first, indexed, opening, setBack)
						}
						wal.SetBackReported(wal.SetBackFrom())
						if err := wal.Compact(t.Context()); err != nil {
							t.Fatal(err)
						}
					})
				}
			}
		}
	}
}
