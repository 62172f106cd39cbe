package recovery

import (
	"context"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestARevivedAccountIsReportedAfterAnInterruption(t *testing.T) {
	commits := record(t, "+a")
	withCluster(t, "", func(c *cluster) {
		c.objects.putMessage(slotOf(firstBucket).Header(row.KindOpen), &row.Marker{Format: row.Format})
		c.serveWithOldDirectory(commits, len(commits))
		c.onGateway(func(s *store.Store, _ ashlar.BucketID) error {
			accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
			must(c.T, err)
			users, lab := directory.New(c, accounts, directory.Options{}), &directory.Tenant{Name: "lab"}
			_, err = users.CreateTenant(c.Context(), lab)
			must(c.T, err)
			must(c.T, s.CreateBucket(c.Context(), lab.Account().Canonical, "samples", ""))
			_, err = users.DeleteTenant(c.Context(), "lab", func(context.Context, string) error { return nil })
			must(c.T, err)
			b, err := s.Internals().Catalog.Read(c.Context(), "m")
			must(c.T, err)
			marker := b.Partition(0).Header(row.KindOpen) // its loss calls for a recovery
			return c.Commit(c.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{marker}})
		})
		c.interruptAt("finish")
		report := c.mustRun(command{})
		expectLines(c.T, "accounts", report.Accounts, "lab is back")
		var text strings.Builder
		if err := report.Render(&text); err != nil || !strings.Contains(text.String(), "lab is back") {
			c.Errorf("the report says:\n%s%v", &text, err)
		}
	})
}
