//go:build integration

package moves

import (
	"fmt"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

// TestCodeChangesUnderLoad widens 2+2 to 6+3 while objects are written and read. Stripes of both
// codes are rebuilt, and the former code is retired with its last stripe.
func TestCodeChangesUnderLoad(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.Profile, cfg.Hosts, cfg.Members, cfg.OutAfter = ashlar.Code{K: 2, M: 2}, 1, 1, 15*time.Second
	cfg.TrashGrace, cfg.MissingAfter = time.Second, 2*time.Second
	c := clustertest.StartOne(t, cfg)
	g, in := clustertest.S3Client(t, c.S3(), cfg), clustertest.Inspect(c)
	clustertest.MakeBucket(t, g)
	objects := clustertest.Samples(52, "before")[:7]
	clustertest.PutAll(t, g, objects)

	stop := busy(t, c, g, objects, 0)
	epoch, err := c.Placement().SetClass(t.Context(), placement.ClassChange{Name: topology.Standard, Large: ashlar.Code{K: 6, M: 3}})
	if err == nil {
		_, err = c.Placement().Wait(t.Context(), func(m *topology.Map) bool { return m.Epoch >= epoch })
	}
	if err != nil {
		t.Error(err)
	}
	after := clustertest.Samples(53, "after")[:7]
	clustertest.PutAll(t, g, after)
	clustertest.CheckAll(t, g, after, "with the new code")
	objects = append(append(objects, after...), stop()...)

	clustertest.Apply(t, c, dev.KillDisk, in.DisksOf(t, objects[6].Key)[0])
	clustertest.AwaitWhole(t, c, in, objects, "after a disk died")
	clustertest.CheckAll(t, g, objects, "after the rebuild")
	clustertest.AwaitStatus(t, c, func(st health.Status) bool {
		codes := st.Classes[0].Codes
		return len(codes) == 3 && codes[0].Bytes >= 3<<20 && codes[2].Former && codes[2].Bytes >= 3<<20
	})

	for _, o := range objects {
		if _, err := g.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(clustertest.BucketName), Key: &o.Key}); err != nil {
			t.Fatal(err)
		}
	}
	devtest.Eventually(t, clustertest.HealBound, func() error {
		if _, err := c.Ask(t.Context(), operate.RepairReport, operate.NewCount(ashlar.NewID())); err != nil {
			return err
		}
		if st, err := c.Status(t.Context()); err != nil || st.Classes[0].FormerCodes() != "" {
			return fmt.Errorf("%+v, %v", st.Classes, err)
		}
		return nil
	})
}
