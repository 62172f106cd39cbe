package recovery

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
)

// replaceByLeader lets a new leader write a checkpoint, and delete the journal of the earlier sessions.
func (h *history) replaceByLeader() {
	h.lead().checkpoint()
	h.c.stripes = slices.DeleteFunc(h.c.stripes, func(s *storedStripe) bool {
		return s.stream.Kind != journal.Map && s.stream.Shard == h.shard && s.stream.Session != h.session
	})
}

func TestAShardThatBeginsToServeDuringItsExaminationIsNoLoss(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.putMessage(slotOf(firstBucket).Header(row.KindOpen), &row.Marker{Format: row.Format})
		c.objects.put("a")
		c.on("read shard-1/", func() error {
			c.before = nil
			c.objects.replaceByLeader()
			c.objects.serve()
			return nil
		})
		c.mustReject(command{}, string(errShardsServe))
	})
}

// Both shards are recovered from their journals, and each is evidence for the other.
func TestAJournalThatIsReplacedAtAnyReadIsNoLoss(t *testing.T) {
	for reads, reached := 0, true; reached; reads++ {
		reached = false
		withCluster(t, fmt.Sprint(reads), func(c *cluster) {
			c.edit().PartitionsMoved = true
			c.directory.saveMap(c.m)
			delete(c.stores, 0)
			c.objects.put("a")
			left := reads
			c.on("read shard-1/", func() error {
				if left == 0 {
					reached = true
					c.objects.replaceByLeader()
				}
				left--
				return nil
			})
			report, err := c.run(command{dryRun: true})
			if !errors.Is(err, ErrDryRun) || len(report.Losses) > 0 {
				c.Errorf("%v\n%s", err, c.out)
			}
		})
	}
}

func TestAJournalThatKeepsChangingIsNamedBesideItsLoss(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a").damageLast().put("b")
		c.on("read shard-1/", func() error {
			c.objects.put("c")
			return nil
		})
		c.mustReject(command{}, "data may be lost")
		c.expectOutput("keeps changing")
	})
}
