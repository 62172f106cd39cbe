package segment

import (
	"testing"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

func TestABlankDeviceIsOnlySampled(t *testing.T) {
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
