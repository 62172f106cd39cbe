//go:build integration

package outage

import (
	"bytes"
	"io"
	"testing"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/wire"
	"ashlar/tools/dev"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/internal/rigs/clustertest"
)

// tripwire is an empty part of a body that does something when it is reached.
type tripwire func()

func (f tripwire) Read([]byte) (int, error) { f(); return 0, io.EOF }

// TestCoordinatorDiesInABody kills the host that takes a body when it has sent one
// stripe off and reads the next. Another host stores the body.
func TestCoordinatorDiesInABody(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Disks, cfg.Members = 2, 1
	c := clustertest.StartOne(t, cfg)
	clustertest.MakeBucket(t, clustertest.S3Client(t, c.S3(), cfg))
	var asked []string
	stripes := client.NewStripes(c.Placement().Map, func(id ashlar.HostID) (wire.Stripes, error) {
		asked = append(asked, c.Placement().Map().Host(id).Name)
		return c.Registry().Stripes(id)
	}, "")
	const key, at = "k", devparams.StripeBytes + ashlar.MiB
	b := clustertest.Content(61, key, 1, at+ashlar.MiB)
	kill := tripwire(func() {
		if err := c.Fault(t.Context(), dev.KillHost, asked[len(asked)-1]); err != nil {
			t.Error(err)
		}
	})
	ext, err := stripes.WriteStripes(t.Context(), wire.WriteRequest{Key: key, Bytes: int64(len(b))},
		io.MultiReader(bytes.NewReader(b[:at]), kill, bytes.NewReader(b[at:])))
	if err != nil || len(asked) < 2 {
		t.Fatalf("asked %v: %v", asked, err)
	}
	body, err := stripes.ReadStripes(t.Context(), wire.ReadRequest{Key: key, Extents: []ashlar.Extent{ext}, Length: ext.Bytes})
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, b) {
		t.Errorf("%d of %d bytes were read, %v", len(got), len(b), err)
	}
}
