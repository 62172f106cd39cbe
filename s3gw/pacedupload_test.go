package s3gw

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"ashlar"
	stripes "ashlar/daemon/wire"
	"ashlar/s3gw/store"
)

// limitSink remembers the rate limit of the last body.
type limitSink struct {
	sink
	limit atomic.Int64
}

func (s *limitSink) WriteStripes(ctx context.Context, req stripes.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	s.limit.Store(req.Pace.LimitBytesPerSecond)
	return s.sink.WriteStripes(ctx, req, body)
}

func TestHostsAreToldTheLowestLimitOfAnUpload(t *testing.T) {
	for want, rates := range map[int64]Rates{
		0:       {User: Rate{RequestsPerSecond: 1000}},
		500_000: {User: Rate{BytesPerSecond: 500_000}, Bucket: Rate{BytesPerSecond: 900_000}},
		700_000: {Bucket: Rate{BytesPerSecond: 700_000}},
	} {
		hosts := &limitSink{}
		hosts.limit.Store(-1)
		g := startOver(t, "bucket", hosts, store.Options{}, func(o *Options) { o.Rates = &rates })
		g.do(t, testCall{method: "PUT", target: "/bucket/k", body: string(make([]byte, 100_000))}).want(t, 200, "")
		if got := hosts.limit.Load(); got != want {
			t.Errorf("%+v: the hosts are told %d, want %d", rates, got, want)
		}
	}
}
