package segment_test

import (
	"encoding/binary"
	"testing"

	"ashlar"
	"ashlar/segment"
	"ashlar/segment/simdev"
)

func TestFullLogTakesTheJournalAndStillDeletes(t *testing.T) {
	const segmentBytes = 256 * ashlar.KiB
	log, err := segment.Open(t.Context(), simdev.New(16*segmentBytes, 512, 1), segment.Options{
		Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: segmentBytes, CompactBytesPerSecond: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	next := uint64(0)
	fill := func(write ashlar.WriteID, offset uint64, bytes int) (keys []segment.Key) {
		for {
			next++
			r := &segment.Record{Key: fullKey(next), Owner: ashlar.Owner{Offset: offset}, Data: make([]byte, bytes)}
			binary.BigEndian.PutUint64(r.Stripe[8:], uint64(write))
			if err := log.Append(t.Context(), r); ashlar.Is(err, ashlar.Full) {
				return keys
			} else if err != nil {
				t.Fatal(err)
			}
			keys = append(keys, r.Key)
		}
	}
	objects := append(fill(1, 0, 60*ashlar.KiB), fill(1, 0, ashlar.KiB)...)
	if n := len(fill(ashlar.JournalWrite, 1, ashlar.KiB)); n > 0 {
		t.Errorf("%d later stripes of a checkpoint took the reserve", n)
	}
	if n := len(fill(ashlar.JournalWrite, 0, ashlar.KiB)); n < 50 {
		t.Errorf("a full log took %d pieces of the journal", n)
	}
	if n := len(fill(1, 0, ashlar.KiB)); n > 0 {
		t.Errorf("%d pieces of objects took the reserve", n)
	}
	for _, key := range objects {
		if err := log.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	if err := log.Compact(t.Context()); err != nil || len(fill(1, 0, 60*ashlar.KiB)) == 0 {
		t.Errorf("no space came back: %v", err)
	}
}

func TestALogThatRejectsChangesTakesBypassMarkersAndStillDeletes(t *testing.T) {
	const segmentBytes = 256 * ashlar.KiB
	device := simdev.New(16*segmentBytes, 512, 1)
	opt := segment.Options{Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: segmentBytes, CompactBytesPerSecond: -1}
	var next uint64
	var objects []segment.Key
	for restarts := range 4 {
		log, err := segment.Open(t.Context(), device, opt)
		if err != nil {
			t.Fatal(err)
		}
		add := func(write ashlar.WriteID, key string, bytes int) (segment.Key, error) {
			next++
			r := &segment.Record{Key: fullKey(next), Owner: ashlar.Owner{Key: key}, Data: make([]byte, bytes)}
			binary.BigEndian.PutUint64(r.Stripe[8:], uint64(write))
			return r.Key, log.Append(t.Context(), r)
		}
		for key, err := add(1, "", 60*ashlar.KiB); err == nil; key, err = add(1, "", 60*ashlar.KiB) {
			objects = append(objects, key)
		}
		for _, bytes := range []int{8 * ashlar.KiB, 64} {
			for rejected := 0; rejected < 16; { // each writer has its own reserve
				if _, err := add(ashlar.JournalWrite, "shard-1/1/changes", bytes); err != nil {
					rejected++
				}
			}
		}
		for range 32 {
			if _, err := add(ashlar.JournalWrite, "shard-1/1/bypass", 64); err != nil {
				t.Fatalf("after %d restarts: %v", restarts, err)
			}
		}
		if restarts == 3 {
			for _, key := range objects {
				if err := log.Delete(t.Context(), key); err != nil {
					t.Fatal(err)
				}
			}
		}
		log.Close()
	}
}

// Each revocation record of the journal is longer than the one that it replaces.
func TestALogThatRejectsChangesTakesRevocationRecordsAndStillDeletes(t *testing.T) {
	const segmentBytes = 256 * ashlar.KiB
	log, err := segment.Open(t.Context(), simdev.New(16*segmentBytes, 512, 1), segment.Options{
		Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: segmentBytes, CompactBytesPerSecond: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var next uint64
	add := func(write ashlar.WriteID, key string, bytes int) (segment.Key, error) {
		next++
		r := &segment.Record{Key: fullKey(next), Owner: ashlar.Owner{Key: key}, Data: make([]byte, bytes)}
		binary.BigEndian.PutUint64(r.Stripe[8:], uint64(write))
		return r.Key, log.Append(t.Context(), r)
	}
	var objects []segment.Key
	for _, bytes := range []int{60 * ashlar.KiB, ashlar.KiB} {
		for key, err := add(1, "", bytes); err == nil; key, err = add(1, "", bytes) {
			objects = append(objects, key)
		}
	}
	for rejected := 0; rejected < 16; {
		if _, err := add(ashlar.JournalWrite, "shard-0/1/changes", 64); err != nil {
			rejected++
		}
	}
	var previous segment.Key
	for bytes := 500; bytes < 60*ashlar.KiB; bytes += 500 {
		key, err := add(ashlar.JournalWrite, "shard-0/1/access/bypass", bytes)
		if err == nil {
			err = log.Delete(t.Context(), previous)
		}
		if err != nil {
			t.Fatalf("a record of %d bytes: %v", bytes, err)
		}
		previous = key
	}
	for _, key := range objects {
		if err := log.Delete(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
}
