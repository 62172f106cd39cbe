package segment

import (
	"math/rand/v2"
	"testing"
	"time"

	"ashlar"
	"ashlar/segment/simdev"
)

func TestVerifyReadsEachByteOnce(t *testing.T) {
	dev := simdev.New(160*ashlar.MiB, 4096, 1)
	log, err := Open(t.Context(), dev, Options{
		Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: 16 * ashlar.MiB, Writers: 1, IOTimeout: time.Minute, CompactBytesPerSecond: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	data, stored := make([]byte, 2*ashlar.MiB), int64(0)
	rand.NewChaCha8([32]byte{}).Read(data)
	for n := range 36 {
		piece := data[:[]int{len(data), 500_000, 5000}[n%3]]
		stored += int64(len(piece))
		if err := log.Append(t.Context(), &Record{Key: Key{Stripe: ashlar.StripeID{byte(n)}}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: uint32(len(piece)), Data: piece}); err != nil {
			t.Fatal(err)
		}
	}
	before, records, sealed := dev.Counts(), 0, -1
	for i := range log.Usage().SegmentsTotal {
		rep, err := log.Verify(t.Context(), i)
		if err != nil || rep.Sealed != rep.SumMatches {
			t.Fatalf("segment %d: %+v, %v", i, rep, err)
		}
		records += rep.Records
		if rep.Sealed {
			sealed = i
		}
	}
	reads, read := dev.Counts().Reads-before.Reads, dev.Counts().BytesRead-before.BytesRead
	t.Logf("%d reads, %.3f bytes per byte stored", reads, float64(read)/float64(stored))
	if records != 36 || sealed < 0 || read > stored*105/100 || reads > 20 {
		t.Fatalf("%d records of %d bytes: %d reads of %d bytes", records, stored, reads, read)
	}
	dev.Rot(log.offset(sealed)+4096+2000, 8, false) // in no record
	if rep, err := log.Verify(t.Context(), sealed); err != nil || rep.SumMatches || len(rep.Bad) > 0 {
		t.Errorf("with damage outside the records: %+v, %v", rep, err)
	}
}

func TestVerifyReportsNoDamageOfASegmentThatIsFreed(t *testing.T) {
	dev := simdev.New(160*ashlar.MiB, 4096, 1)
	log, err := Open(t.Context(), dev, Options{
		Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: 16 * ashlar.MiB, Writers: 1, IOTimeout: time.Minute, CompactBytesPerSecond: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	data := make([]byte, 9*ashlar.MiB) // one record in each segment, longer than a read
	for n := range 3 {
		if err := log.Append(t.Context(), &Record{Key: Key{Stripe: ashlar.StripeID{byte(n)}}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: uint32(len(data)), Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	reads := 0
	rep, err := log.VerifyPaced(t.Context(), 0, func(int) {
		reads++
		if reads == 2 {
			log.table[0].state.CompareAndSwap(uint32(segSealed), uint32(segFreeing))
		}
	})
	if !log.table[0].is(segFreeing) || err != nil || rep.Sealed {
		t.Errorf("after %d reads: %+v, %v", reads, rep, err)
	}
}
