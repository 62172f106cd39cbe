//go:build upgrade

package upgrade

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// awaitNewFormats waits until the cluster map rules out the previous release.
func (c *cluster) awaitNewFormats() {
	identity, err := wire.OpenIdentity(filepath.Join(c.cfg.Dir, "tls", "operator"), "", wire.RoleOperator, nil)
	must(c.t, err)
	quorum, err := client.New(client.Config{Members: strings.Split(c.members, ","), Identity: identity})
	must(c.t, err)
	defer quorum.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	go quorum.Run(ctx)
	_, err = quorum.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Stored.HostLevelMin() == topology.CurrentLevel() })
	must(c.t, err)
}

// expectRejection requires that the older release neither joins nor serves, and that it does no harm.
func (c *cluster) expectRejection(older string, store *s3.Client, objects []clustertest.Object) {
	t := c.t
	for _, name := range []string{"b1", "g1"} {
		c.restart(older, name)
		c.await(name+" is rejected", func(st health.Status) bool { return clustertest.Raised(st, health.ServiceTooOld, name) })
		c.restart(c.current, name)
	}

	c.restart(older, services...)
	devtest.Eventually(t, patience, func() error {
		for _, name := range []string{"p1", "p2", "p3"} {
			if log, _ := os.ReadFile(c.log(name)); bytes.Contains(log, []byte("versions 1 to 6 cannot read the data disks")) {
				return nil
			}
		}
		return errors.New("no older member says why it does not lead")
	})
	for _, o := range objects[len(objects)-2:] { // each waits for its time limit
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		_, err := store.GetObject(ctx, &s3.GetObjectInput{Bucket: new(clustertest.BucketName), Key: &o.Key})
		cancel()
		t.Logf("GET %s from the release: %v", o.Key, err)
		if err == nil || strings.Contains(err.Error(), "StatusCode: 404") {
			t.Errorf("the release does not reject %s", o.Key)
		}
	}
	c.restart(c.current, services...)
	c.await("the second upgrade is complete", upgraded)
	clustertest.CheckAll(t, store, objects, "at the end")
}
