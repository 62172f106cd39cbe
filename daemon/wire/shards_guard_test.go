package wire

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire/shardspb"
)

// olderHost ignores guards. It has the row "there".
type olderHost struct{ shardspb.ShardsClient }

func (olderHost) Get(_ context.Context, m *shardspb.GetRequest, _ ...grpc.CallOption) (*shardspb.GetReply, error) {
	if string(m.Key) != "there" {
		return &shardspb.GetReply{Failure: failureOf(ashlar.E("get", "", ashlar.NotFound, nil))}, nil
	}
	return &shardspb.GetReply{Row: &shardspb.Row{Key: m.Key}}, nil
}

func (olderHost) Scan(context.Context, *shardspb.ScanRequest, ...grpc.CallOption) (*shardspb.ScanReply, error) {
	return &shardspb.ScanReply{}, nil
}

func TestGuardIsCheckedForAnOlderHost(t *testing.T) {
	c := &shardsClient{rpc: olderHost{}}
	for _, exists := range []bool{true, false} {
		ctx := meta.WithGuard(t.Context(), meta.Guard{Key: []byte("there"), Exists: exists})
		_, got := c.Get(ctx, 0, []byte("none"))
		_, scanned := c.Scan(ctx, 0, meta.ScanRequest{})
		for _, err := range []error{got, scanned} {
			if _, fenced := errors.AsType[*meta.ConditionError](err); fenced == exists {
				t.Errorf("the guard must exist: %v: %v", exists, err)
			}
		}
	}
}
