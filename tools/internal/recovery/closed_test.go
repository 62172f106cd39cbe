package recovery

import (
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func TestTheReportPromisesOnlyPiecesThatAreKept(t *testing.T) {
	for frees, want := range map[bool]string{false: "are kept until `ashlar gc release`.", true: "are not kept."} {
		for _, complete := range []bool{false, true} {
			report := &Report{freesUnnamed: frees}
			report.Check.RowsChecked = complete
			var text strings.Builder
			if err := report.Render(&text); err != nil || !strings.Contains(text.String(), want) {
				t.Errorf("want %q in:\n%s%v", want, &text, err)
			}
		}
	}
}

func TestReopeningInAPairNamesTheOtherSite(t *testing.T) {
	commits := record(t, "+a")
	for name, stored := range map[string]topology.StoredFormats{"alone": 0, "paired": topology.StoresSitePair} {
		withCluster(t, name, func(c *cluster) {
			c.objects.putMessage(slotOf(firstBucket).Header(row.KindOpen), &row.Marker{Format: row.Format})
			c.serveWithOldDirectory(commits, len(commits))
			c.edit().Stored |= stored
			c.onGateway(func(s *store.Store, _ ashlar.BucketID) error {
				b, err := s.Internals().Catalog.Read(c.Context(), "m")
				must(c.T, err)
				marker := b.Partition(0).Header(row.KindOpen)
				return c.Commit(c.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Deletes: [][]byte{marker}})
			})
			report := c.mustRun(command{})
			if !slices.Contains(report.Mended, "m") || strings.Contains(c.out, otherSiteAdvice) != (stored != 0) {
				c.Errorf("reopened %q:\n%s", report.Mended, c.out)
			}
		})
	}
}

func TestRepairOfMisplacedPartitionsInAPairNamesTheOtherSite(t *testing.T) {
	commits := record(t, ">1 +a +b split >1again +c +d")
	withCluster(t, "", func(c *cluster) {
		c.serveWithOldDirectory(commits, ofSteps(t, commits, 0, "split")[0])
		c.edit().Stored |= topology.StoresSitePair
		c.mustRun(command{accept: true})
		c.expectOutput(otherSiteAdvice)
	})
}
