package inspect_test

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"ashlar"
	"ashlar/segment"
	"ashlar/segment/format"
	"ashlar/tools/inspect"
)

func TestBadSectorsCostOnlyTheCellsThatTheyTouch(t *testing.T) {
	const sector, cell = 4096, 32768
	path, records := claimed(t)
	intact, err := inspect.SelectWithHole(t.Context(), path, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer intact.Close()
	find := func(all []inspect.Record, r *segment.Record) *inspect.Record {
		if i := slices.IndexFunc(all, func(x inspect.Record) bool { return x.Stripe == r.Stripe }); i >= 0 {
			return &all[i]
		}
		return nil
	}
	rnd := rand.New(rand.NewPCG(1, 1))
	front, header, data, end := intact.Place(find(intact.Records, records[3]))
	holes := [][2]int64{{0, 1}, {ashlar.MiB, 16}, {front, 1}, {front, 3}, {header, 1}, {data + cell, 1}, {data, 100}, {end - 2*sector, 1}, {end - sector, 3}}
	for range 8 {
		holes = append(holes, [2]int64{front + rnd.Int64N(end-front), 1 + rnd.Int64N(20)})
	}
	for _, sealed := range []bool{true, false} {
		if !sealed {
			zeroSector(t, path, end-sector)
		}
		for _, hole := range holes {
			from := hole[0] &^ (sector - 1)
			touches := func(a, b int64) bool { return a < from+hole[1]*sector && b > from }
			s, err := inspect.SelectWithHole(t.Context(), path, from, hole[1]*sector)
			if err != nil {
				t.Fatalf("%v: %v", hole, err)
			}
			for _, r := range records[1:] {
				_, header, data, _ := intact.Place(find(intact.Records, r))
				got := find(slices.Concat(s.Records, s.Headless), r)
				if got == nil {
					if listed := sealed && !touches(end-2*sector, end); listed || !touches(header, data) || s.Unread == 0 {
						t.Errorf("%v, sealed: %t: the record at %d is missing; %d unread", hole, sealed, header, s.Unread)
					}
					continue
				}
				for off := 0; off < len(r.Data); off, data = off+cell, data+cell+4 {
					p := make([]byte, min(cell, len(r.Data)-off))
					err := s.ReadAt(got, p, int64(off))
					if (err != nil) != touches(data, data+int64(len(p))+4) || err == nil && !bytes.HasPrefix(r.Data[off:], p) {
						t.Errorf("%v, sealed: %t: the cell at %d: %v", hole, sealed, data, err)
					}
				}
			}
			s.Close()
		}
	}
	if _, err := inspect.SelectWithHole(t.Context(), path, 0, ashlar.GiB); err == nil {
		t.Error("a dead device can be read")
	}
}

func TestAnOpenSegmentIsReadWithWrongBytesInItsHeaders(t *testing.T) {
	const sector = 4096
	path, _ := claimed(t)
	intact, err := inspect.SelectWithHole(t.Context(), path, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer intact.Close()
	first := slices.MinFunc(intact.Records, func(a, b inspect.Record) int { return cmp.Compare(a.Sequence, b.Sequence) })
	front, _, data, end := intact.Place(&first)
	for _, at := range []int64{front, front + sector, end - sector, data + sector} {
		zeroSector(t, path, at)
	}
	for _, hole := range [][2]int64{{0, 0}, {front, sector}, {front + sector, sector}} {
		s, err := inspect.SelectWithHole(t.Context(), path, hole[0], hole[1])
		if err != nil {
			t.Fatal(err)
		}
		if len(s.Records) != len(intact.Records) {
			t.Errorf("%v: %d of %d records are found", hole, len(s.Records), len(intact.Records))
		}
		s.Close()
	}
	if v, err := inspect.Verify(t.Context(), []string{path}, inspect.VerifyOptions{Part: true}); err != nil || v.Damaged != 1 {
		t.Errorf("one record is damaged: %+v, %v", v, err)
	}
}

func TestAnOpenSegmentIsReadWithStaleHeadersOrWithoutBatchHeaders(t *testing.T) {
	const sector = 4096
	disk := ashlar.DiskID{1}
	for _, stale := range []bool{false, true} {
		const segmentBytes = format.SegmentBytesMin
		p := make([]byte, format.SegmentOffset(1, segmentBytes))
		image := p[format.SegmentOffset(0, segmentBytes):]
		free := format.Header{Life: format.Life{Disk: disk, Generation: 4}, BlockBytes: sector, State: format.Free, SegmentBytes: segmentBytes}
		free.Encode(image[segmentBytes-sector:])
		if stale {
			free.Encode(image)
			batch := format.Batch{Generation: 5, Records: 1, Offset: 2 * sector, Bytes: 200}
			batch.Encode(image[batch.Offset:], disk)
		}
		record := format.Record{Generation: 5, Sequence: 1, Offset: 2*sector + format.BatchBytes, Type: format.Tombstone}
		record.Encode(image[record.Offset:], disk)
		if s, err := inspect.FirstSegment(p, disk); err != nil || len(s.Records) != 1 {
			t.Errorf("stale %t: %+v, %v", stale, s, err)
		}
	}
}

func zeroSector(t *testing.T, path string, at int64) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 4096), at); err != nil {
		t.Fatal(err)
	}
}
