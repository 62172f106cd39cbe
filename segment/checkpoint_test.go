package segment

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
)

func TestACheckpointOnABadBlockIsStillListedAfterAPowerCut(t *testing.T) {
	d := newWornDisk(t, 8, 256*ashlar.KiB, 4096)
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: "shard-0/0000000000000001/checkpoint-1"}
	rec := &Record{
		Key:  Key{Stripe: ashlar.NewStripeID(owner.Bucket, owner.Key, 0, 0, ashlar.JournalWrite)},
		Code: ashlar.Code{K: 1, M: 2}, StripeBytes: 100, Owner: owner, Data: make([]byte, 100),
	}
	if err := d.log.Append(t.Context(), rec); err != nil {
		t.Fatal(err)
	}
	at, index, device := d.place(rec), d.fs.CrashClone(vfs.CrashCloneCfg{}), d.dev.Snapshot(0)
	d.log.Close()
	d.worn.Device = device
	d.worn.spoil(lasting, at, at+1)
	d.openWith(index)
	if _, err := d.log.Stat(rec.Key); err != nil {
		t.Error(err)
	}
}
