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

// TestBucketAck asks and changes as the command does.
func TestBucketAck(t *testing.T) {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1), Settings: topology.Settings{
		Large: ashlar.Code{K: 8, M: 4}, Small: ashlar.Code{K: 1, M: 2}, BucketShards: 1,
	}}
	c := &Cluster{Maps: func() *topology.Map { return m }, Meta: metatest.NewModel()}
	s := store.New(c.Meta, nil, c.Maps, store.Options{})
	defer s.Close()
	if err := s.CreateBucket(t.Context(), "me", "photos", ""); err != nil {
		t.Fatal(err)
	}
	for _, w := range []struct{ word, says string }{
		{"", "photos: quorum. A PUT is acknowledged when 10 of 12 pieces of a large object are durable, 2 of 3 of a small one.\n"},
		{"fast", "photos: fast. A PUT is acknowledged when 9 of 12 pieces of a large object are durable, 2 of 3 of a small one.\n"},
		{"all", "photos: all. A PUT is acknowledged when 12 of 12 pieces of a large object are durable, 3 of 3 of a small one.\n"},
		{"", "photos: all. A PUT is acknowledged when 12 of 12 pieces of a large object are durable, 3 of 3 of a small one.\n"},
	} {
		var a Acknowledged
		var out strings.Builder
		b, err := ask(t.Context(), c, w.word)
		if err == nil {
			err = json.Unmarshal(b, &a)
		}
		if err == nil {
			err = a.Render(&out)
		}
		if err != nil || out.String() != w.says {
			t.Errorf("%q: %q, %v", w.word, &out, err)
		}
	}
	if _, err := ask(t.Context(), c, "most"); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("an unknown word: %v", err)
	}
}

func ask(ctx context.Context, c *Cluster, word string) ([]byte, error) {
	args := []string{"photos"}
	if word != "" {
		args = append(args, word)
	}
	return Do(ctx, c, BucketAck, args)
}
