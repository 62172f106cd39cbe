package segment

import (
	"testing"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

func encryptedRecord(key uint8) *Record {
	r := crashRecord(key, uint64(key)+1, 9000)
	r.NamesKey, r.Owner.Offset = 0xa1b2c3d4, format.EncryptedOffsetMax
	return r
}

// newestAnchor returns the durable anchor that an opening would use.
func (d *disk) newestAnchor() (newest format.Anchor) {
	medium := d.dev.Snapshot(0).Medium()
	for slot := range 2 {
		for _, off := range format.AnchorOffsets(slot, d.dev.Bytes(), d.dev.BlockBytes()) {
			if a, err := format.DecodeAnchor(medium[off:]); err == nil && a.Count > newest.Count {
				newest = a
			}
		}
	}
	return newest
}

func TestNoEncryptedOwnerPrecedesItsAnchor(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 100)
	opened := d.newestAnchor()
	if opened.Encrypted {
		t.Fatal("a log without encrypted owners rules out older releases")
	}
	r := encryptedRecord(2)
	d.dev.Inject(simdev.Rule{Ops: simdev.Write, Fault: simdev.EIO, Count: 1})
	if err := d.log.Append(t.Context(), r); !ashlar.Is(err, ashlar.Unavailable) || d.log.Has(r.Key) {
		t.Fatalf("although the anchor was not written: %v", err)
	}
	if err := d.log.Append(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	opened.Encrypted = true
	opened.Count++
	if got := d.newestAnchor(); got != opened {
		t.Errorf("the anchor is %+v, want %+v", got, opened)
	}
	for range 2 {
		d.reopen()
		if !d.newestAnchor().Encrypted {
			t.Error("an opening has admitted older releases again")
		}
	}
	r.Owner.Offset++
	if err := d.log.Append(t.Context(), r); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("an offset that does not fit: %v", err)
	}
}

func TestAnEncryptedOwnerSurvivesCompactionAndRebuilds(t *testing.T) {
	d := newDisk(t)
	r := encryptedRecord(0)
	if err := d.log.Append(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	check := func(when string) {
		t.Helper()
		d.want(r)
		if got, err := d.log.Describe(t.Context(), r.Key); err != nil || got.Owner != r.Owner || got.NamesKey != r.NamesKey {
			t.Errorf("%s: %+v, %v", when, got, err)
		}
	}
	check("at first")
	place := d.place(r)
	for version := range uint64(20) {
		d.put(1, version+2, 9000)
	}
	if err := d.log.Compact(t.Context()); err != nil || d.place(r) == place {
		t.Fatalf("the record was not moved: %v", err)
	}
	check("after compaction")
	d.opt.Rebuild = RebuildFromRecords
	d.loseIndex()
	check("after a search for records")
}
