package s3gw

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"ashlar"
	stripes "ashlar/daemon/wire"
	"ashlar/s3gw/store"
)

// sink reads bodies as a connection to a host does, and forgets them.
type sink struct{ heap }

func (*sink) WriteStripes(_ context.Context, req stripes.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	x := ashlar.Extent{Write: ashlar.NewWriteID(), Part: req.Part, StripeBytes: ashlar.MiB, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	buf := make([]byte, 256*ashlar.KiB)
	for {
		n, err := body.Read(buf)
		x.Bytes += uint64(n)
		if err == io.EOF {
			return x, nil
		}
		if err != nil {
			return ashlar.Extent{}, err
		}
	}
}

// BenchmarkPutStreams says what a GB costs the gateway when so many objects come in at once.
func BenchmarkPutStreams(b *testing.B) {
	for _, size := range []int{ashlar.MiB, 64 * ashlar.MiB} {
		for _, streams := range []int{1, 4, 16} {
			b.Run(fmt.Sprintf("%dMiB/%d", size/ashlar.MiB, streams), func(b *testing.B) {
				g := startOver(b, "bucket", &sink{}, store.Options{})
				r := g.request(b, forms[1], testCall{method: "PUT", target: "/bucket/big", body: strings.Repeat("x", size)})
				sent, err := io.ReadAll(r.Body)
				if err != nil {
					b.Fatal(err)
				}
				before := cpuTime()
				hammer(b, g, onWire(b, r, string(sent)), streams)
				b.ReportMetric((cpuTime()-before).Seconds()*1e9/float64(b.N*size), "cpu-s/GB")
			})
		}
	}
}
