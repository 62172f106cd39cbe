package row

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"ashlar"
)

// The bytes of the rows of the feed and of replication are these, for ever.
func TestGoldenFeed(t *testing.T) {
	sl, v := Slot{Bucket: ashlar.BucketID{1, 2}, Slot: 3}, VersionID{4, 5}
	var got strings.Builder
	fmt.Fprintf(&got, "keys %x %x %x %x\n", sl.Series(KindChange, 6), sl.Series(KindDerived, 6), sl.Subscription("r"), sl.Tombstone(time.Unix(1e9, 0), v))
	reader := &Reader{Name: "r", Id: 6, KeepNs: 7, KeepChanges: 8}
	for _, m := range []Message{
		&LifecycleMark{Format: 2, Bucket: "b", Feed: &Feed{Id: 6, StartedNs: 1e18, Readers: []*Reader{reader}}},
		&Subscription{Format: 1, Bucket: "b", Reader: reader, DoneEpoch: 6, DoneSeq: 9, State: []byte("s"), Save: 10},
		&Change{Format: 1, Key: "k", AtNs: 1e18, Operation: "o", Actor: "a", Source: "s", Request: "r", Host: "h", Edits: []*Edit{
			{Before: &Object{Version: v[:]}, WasLatest: true, Same: true}, {After: &Object{Version: v[:]}, Latest: true},
		}},
		&Object{Format: 1, Replication: &Replication{Replica: true, TagsNs: 1, RetentionNs: 2, HoldNs: 3, Deliveries: []*Delivery{
			{Remote: 4, Version: "v", SentNs: 5, Digest: 6, Failed: true},
		}}},
	} {
		value, err := Encode(m)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&got, "%s %x\n", m.ProtoReflect().Descriptor().Name(), value)
	}
	const file = "testdata/feed.txt"
	if *rewrite {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || got.String() != string(want) {
		t.Fatalf("the format changed (%v):\n%s\nwant:\n%s", err, &got, want)
	}
}
