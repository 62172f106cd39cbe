package segment

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/segment/simdev"
)

func TestKeptHeadersHideNoDamage(t *testing.T) {
	dev := simdev.New(64*ashlar.MiB, 4096, 1)
	log, err := Open(t.Context(), dev, Options{Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: 4 * ashlar.MiB, IOTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	rec := &Record{Key: Key{Stripe: ashlar.StripeID{1}}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: 5000, Data: make([]byte, 5000)}
	if err := log.Append(t.Context(), rec); err != nil {
		t.Fatal(err)
	}
	repair := ashlar.WithIOClass(t.Context(), ashlar.IORepair)
	if err := log.ReadAt(repair, rec.Key, rec.Data, 0); err != nil {
		t.Fatal(err)
	}
	r, err := log.lookup("test", rec.Key)
	if err != nil {
		t.Fatal(err)
	}
	dev.Rot(log.offset(int(r.segment))+int64(r.Offset), 64, true)
	if _, err := log.Describe(ashlar.WithIOClass(t.Context(), ashlar.IOScrub), rec.Key); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("a scrub: %v", err)
	}
	if err := log.ReadAt(repair, rec.Key, rec.Data, 0); err != nil {
		t.Errorf("the data behind a damaged header: %v", err)
	}
	if _, err := log.Describe(repair, rec.Key); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("a repair that has read the piece again: %v", err)
	}
}
