package segment

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/format"
)

func TestStaleHeadersDoNotMakeAUsedSegmentFree(t *testing.T) {
	if testing.Short() {
		t.Skip("reopens the log many times")
	}
	for _, c := range []struct {
		lostBlocks int
		flawed     int64 // a block; 20 is unused
		sealed     bool
	}{{1, 1, false}, {2, 20, false}, {2, 31, true}, {3, 31, true}, {3, 0, false}, {3, 20, false}} {
		for _, f := range []flaw{wrongBytes, pending, ruined} {
			for _, freedByRecovery := range []bool{false, true} {
				t.Run(fmt.Sprintf("%+v, %s, %t", c, f, freedByRecovery), func(t *testing.T) {
					withWornDisk(t, 8, damageSegment, func(d *wornDisk) {
						front, deleted := d.log.offset(0), d.put(1, 1, 100)
						d.drop(deleted)
						if freedByRecovery { // which leaves open headers
							d.kill()
							d.dev.Rot(front+2*4096, 2*4096, true)
						}
						d.openWith(vfs.NewMem())
						d.compact()
						stale := aligned(c.lostBlocks*4096, 4096)
						if _, err := d.dev.ReadAt(stale, front); err != nil {
							d.Fatal(err)
						}
						first := d.put(2, 1, 100)
						want := &scarred{live: []*Record{d.put(3, 1, 5000)}, deleted: []*Record{deleted}}
						if c.lostBlocks <= 2 {
							want.live = append(want.live, first)
						}
						if _, err := d.dev.WriteAt(stale, front); err != nil {
							d.Fatal(err)
						}
						if !c.sealed {
							d.kill()
						}
						d.log.Close()
						d.worn.spoil(f, front+c.flawed*4096, front+c.flawed*4096+1)
						index := vfs.NewMem()
						for range 2 {
							d.openWith(index)
							d.overwriteFree()
							want.check(d.disk)
						}
					})
				})
			}
		}
	}
}

// freeMany leaves more freed segments than a rebuild searches, and no open one.
func (d *wornDisk) freeMany() (deleted []*Record) {
	for key := range uint8(12) {
		deleted = append(deleted, d.put(100+key, 1, 100_000))
	}
	d.drop(deleted...)
	d.openWith(d.fs)
	d.compact()
	return deleted
}

// rememberNext returns where the next free segment begins, and a function that undoes later writes to its front.
func (d *wornDisk) rememberNext(blocks int) (front int64, undo func()) {
	front = d.log.offset(d.log.mu.free[len(d.log.mu.free)-1])
	stale := aligned(blocks*4096, 4096)
	if _, err := d.dev.ReadAt(stale, front); err != nil {
		d.Fatal(err)
	}
	return front, func() {
		if _, err := d.dev.WriteAt(stale, front); err != nil {
			d.Fatal(err)
		}
	}
}

func TestARebuildFindsASegmentByAnyRecordHeader(t *testing.T) {
	for name, prepare := range map[string]func(*wornDisk) []*Record{
		"never used":        func(*wornDisk) []*Record { return nil },
		"freed in this run": (*wornDisk).freeMany,
		"freed earlier": func(d *wornDisk) []*Record {
			defer d.openWith(d.fs)
			return d.freeMany()
		},
	} {
		for _, f := range []flaw{"", wrongBytes, lasting} { // of the only other batch header
			t.Run(fmt.Sprintf("%s, %q", name, f), func(t *testing.T) {
				withWornDisk(t, 20, damageSegment, func(d *wornDisk) {
					want := &scarred{deleted: prepare(d), live: []*Record{crashRecord(2, 1, 100)}}
					if f == "" {
						want.live = append(want.live, crashRecord(1, 1, 5000))
					}
					front, loseFirstWrite := d.rememberNext(3)
					d.worn.writeTime = time.Second // the records after the first share a batch
					var appends sync.WaitGroup
					for key, bytes := range []int{100, 5000, 100} {
						appends.Go(func() { d.put(uint8(key), 1, bytes) })
						synctest.Wait()
					}
					appends.Wait()
					d.kill()
					loseFirstWrite()
					d.worn.spoil(f, front+3*4096, front+4*4096)
					index := vfs.NewMem()
					for range 2 {
						d.openWith(index)
						d.overwriteFree()
						want.check(d.disk)
					}
				})
			})
		}
	}
}

func TestARebuildSearchesFewOfTheFreeSegments(t *testing.T) {
	const segments = 64
	dev := newCrafted(t, segments, format.SegmentBytesMin)
	for i := range segments {
		dev.header(i, 0, lifeOf(uint64(1+i)), format.Free)
		dev.header(i, 1, lifeOf(uint64(1+i)), format.Free)
	}
	r := dev.recovery(t.Context())
	r.anchor.GenerationMin = segments / 2
	err := r.collectAll()
	const searched, boundaries = 8, 4 // in segments
	if read := dev.Counts().BytesRead; err != nil || read > (searched+boundaries)*format.SegmentBytesMin {
		t.Errorf("%d bytes were read: %v", read, err)
	}
}

func TestASegmentThatLostAllItsWritesShowsInTheSequence(t *testing.T) {
	withWornDisk(t, 20, damageSegment, func(d *wornDisk) {
		d.freeMany()
		d.openWith(d.fs)
		_, loseWrites := d.rememberNext(4)
		d.put(1, 1, 100)
		r := d.put(2, 1, 100)
		reported := d.log.Sequence()
		d.kill()
		loseWrites()
		d.openWith(vfs.NewMem())
		d.wantKind(ashlar.NotFound, r)
		if d.log.Sequence() >= reported {
			d.Errorf("the sequence went from %d to %d", reported, d.log.Sequence())
		}
	})
}
