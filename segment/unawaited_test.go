package segment

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/simdev"
)

func TestALogWarnsWhileItStillHasSpace(t *testing.T) {
	for _, writers := range []int{1, 3} {
		m := newTight(t, 1, writers, 4, 512)
		var err error
		for err == nil {
			m.next++
			err = m.log.Append(t.Context(), &Record{Key: m.record(2*m.next+ofObjects, 0).Key, Data: make([]byte, loanPieceBytes), Unawaited: true})
		}
		u := m.log.Usage()
		if !ashlar.Is(err, ashlar.Full) || u.Records == 0 || u.SegmentsWritable != writers || len(m.appendUntilFull(ashlar.IOClient, time.Now())) == 0 {
			t.Errorf("%d writers: %+v: %v", writers, u, err)
		}
	}
}

func TestAWarningDoesNotWaitForCompaction(t *testing.T) {
	dev := &crowdedFile{Device: simdev.New(32*ashlar.MiB, 512, 1)}
	l, err := Open(t.Context(), dev, Options{
		Disk: ashlar.DiskID{1}, IndexDir: "index", SegmentBytes: ashlar.MiB, Space: dev, IOTimeout: time.Hour, hooks: hooks{fs: vfs.NewMem()},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.compact.work.Lock() // as during a long move
	defer l.compact.work.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	err = l.Append(ctx, &Record{Data: make([]byte, loanPieceBytes), Unawaited: true})
	if !ashlar.Is(err, ashlar.Full) || ctx.Err() != nil {
		t.Errorf("%v, %v", err, ctx.Err())
	}
}
