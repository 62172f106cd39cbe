package operate

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

func TestBucketCompression(t *testing.T) {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Level: topology.Level6}
	c := &Cluster{Maps: func() *topology.Map { return m }, Meta: metatest.NewModel(), RecordFormats: func(_ context.Context, f topology.StoredFormats) error {
		m.Stored |= f
		return nil
	}}
	s := store.New(c.Meta, nil, c.Maps, store.Options{})
	defer s.Close()
	if err := s.CreateBucket(t.Context(), "me", "logs", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := Do(t.Context(), c, BucketCompression, []string{"logs", "zstd"}); !ashlar.Is(err, ashlar.Invalid) || m.Stored != 0 {
		t.Errorf("an unknown word: %v, and the map has %q", err, m.Stored)
	}
	for _, step := range []struct {
		args        string
		on, changed bool
	}{{"logs", false, false}, {"logs on", true, true}, {"logs on", true, false}, {"logs", true, false}, {"logs off", false, true}, {"logs", false, false}} {
		var got Compression
		text, err := Do(t.Context(), c, BucketCompression, strings.Fields(step.args))
		if err == nil {
			err = json.Unmarshal(text, &got)
		}
		if err != nil || got != (Compression{Bucket: "logs", On: step.on, Changed: step.changed}) {
			t.Errorf("%s: %+v, %v", step.args, got, err)
		}
	}
	if m.Stored != topology.StoresCompression {
		t.Errorf("the map has %q", m.Stored)
	}
}

func TestCompressionSaysWhatIsSaved(t *testing.T) {
	for want, c := range map[string]Compression{
		"off.\n": {Bytes: 4 << 20, Changed: true},
		"on. Objects of 4.0 MiB are stored uncompressed.\nTo compress the existing objects:  ashlar plan\n": {On: true, Bytes: 4 << 20, Changed: true},
		"off. Objects of 4.0 MiB are stored in 1.0 MiB, which saves 75 %.\nTo decompress the existing objects:  ashlar plan\n": {
			Bytes: 4 << 20, StoredBytes: 1 << 20, SavedBytes: 3 << 20, Changed: true},
	} {
		var out strings.Builder
		if err := c.Render(&out); err != nil || out.String() != ": compression is "+want {
			t.Errorf("%+v: %q, %v", c, &out, err)
		}
	}
}
