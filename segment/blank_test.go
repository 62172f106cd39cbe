package segment

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

func TestABlankDeviceIsOnlySampled(t *testing.T) {
	if testing.Short() {
		t.Skip("uses a large device")
	}
	const segments, wiped, pieces = 2048, 40, 64
	dev := simdev.New(segments*format.SegmentBytesMin, 4096, 1)
	open := func() *Log {
		l, err := Open(t.Context(), dev, Options{Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: format.SegmentBytesMin})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open()
	if reads := dev.Counts().Reads; reads > segments/2 {
		t.Errorf("%d reads for %d blank segments", reads, segments)
	}
	key := func(n int) Key { return Key{Stripe: ashlar.StripeID{byte(n)}} }
	for n := range pieces { // one to a segment
		if err := l.Append(t.Context(), &Record{Key: key(n), Code: ashlar.Code{K: 1, M: 2}, Data: make([]byte, format.SegmentBytesMin/2)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	dev.Rot(0, format.SegmentOffset(wiped, format.SegmentBytesMin), true)
	for slot := range 2 {
		for _, off := range format.AnchorOffsets(slot, dev.Bytes(), 4096) {
			dev.Rot(off, 4096, true)
		}
	}
	l = open()
	defer l.Close()
	if got := l.Usage().Records; got != pieces-wiped || !l.Has(key(pieces-1)) {
		t.Errorf("%d pieces are left behind a wiped front, want %d", got, pieces-wiped)
	}
}

func TestReadsOfAnOpening(t *testing.T) {
	const segments, segmentBytes = 20, ashlar.MiB
	dev := simdev.New(2*format.EndBytes+segments*segmentBytes, 512, 1)
	open := func() *Log {
		l, err := Open(t.Context(), dev, Options{Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: segmentBytes, Unused: true, hooks: hooks{fs: vfs.NewMem()}})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open()
	if read := dev.Counts().BytesRead; read > segmentBytes {
		t.Errorf("%d bytes of an unused device were read", read)
	}
	pieces := int64(0)
	for l.Append(t.Context(), crashRecord(uint8(pieces), 1, segmentBytes/2)) == nil {
		pieces++
	}
	l.Close()

	before := dev.Counts().Reads
	l = open() // what is on the device overrules Unused
	l.Close()
	const anchors, searched = 4, 3
	if reads := dev.Counts().Reads - before; l.Usage().Records != pieces || reads > anchors+searched+segments+1 {
		t.Errorf("%d of %d pieces were found with %d reads of %d segments", l.Usage().Records, pieces, reads, segments)
	}
}
