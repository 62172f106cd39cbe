package recovery

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/s3gw/store/row"
)

// loseJournal leaves nothing of a shard's journal.
func (c *cluster) loseJournal(id ashlar.ShardID) {
	c.stripes = slices.DeleteFunc(c.stripes, func(s *storedStripe) bool { return s.stream.Kind != journal.Map && s.stream.Shard == id })
}

func TestAnUnreadableDirectoryIsNoProofThatNothingHasMoved(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a")
		c.directory.loseCheckpoints()
		delete(c.stores, 0)
		cmd := command{shards: []ashlar.ShardID{1}}
		c.mustReject(cmd, unsearchedLoss(0))
		c.expectOutput(uncheckedEndLoss(1, 0))
		if c.m.PartitionsMoved {
			c.Error("the quorum is told of the assumption without consent")
		}
		cmd.accept = true
		c.mustRun(cmd)
		if !c.m.PartitionsMoved {
			c.Error("a later run would not repair the splits")
		}
	})
}

// The journal of the recovered shard ends before the move, and that of the other one is lost.
func TestAMoveThatOnlyRowsShowNeedsConsent(t *testing.T) {
	move := record(t, "+a >1")
	for lost := range ashlar.ShardID(2) {
		withCluster(t, fmt.Sprint("shard ", lost), func(c *cluster) {
			first := ofSteps(t, move, lost, ">1")[0]
			c.replayLosing(lost, move, func(i int) bool { return i >= first })
			c.m.PartitionsMoved = false
			c.loseJournal(1 - lost)
			c.mustReject(command{}, uncheckedEndLoss(lost, 1-lost))
			c.expectOutput(olderMapWarning)
		})
	}
}

// Consent is needless only if all the rows were read, and none shows a split.
func TestRowsAreSearchedInPlaceOfAJournal(t *testing.T) {
	id := splitSlot.Bucket[:]
	failScan := func(kind string) func(*cluster, ashlar.ShardID) {
		return func(c *cluster, other ashlar.ShardID) {
			c.on(fmt.Sprintf("scan %d %s", other, kind), func() error { return errInjected })
		}
	}
	states := map[string]struct {
		prepare  func(c *cluster, other ashlar.ShardID)
		readable bool
	}{
		"serves":                  {func(*cluster, ashlar.ShardID) {}, true},
		"fails to scan splits":    {failScan("M"), false},
		"fails to scan guards":    {failScan("h"), false},
		"fails to scan buckets":   {failScan("b"), false},
		"has a surviving replica": {func(c *cluster, other ashlar.ShardID) { c.histories[other].replicaOn(2); delete(c.stores, other) }, true},
	}
	for name, test := range map[string]struct {
		write func(*history)
		moved bool
	}{
		"no split":        {func(h *history) { h.putBucket("m", &row.Bucket{Id: id}) }, false},
		"an ended split":  {func(h *history) { h.putBucket("m", &row.Bucket{Id: id, Layout: 3}) }, true},
		"a running split": {func(h *history) { h.putSplit(&row.Relocation{Source: &row.Partition{}}) }, true},
		"a guard":         {func(h *history) { h.changeSlot("g5") }, true},
	} {
		for other := range ashlar.ShardID(2) {
			for does, state := range states {
				withCluster(t, fmt.Sprintf("shard %d has %s and %s", other, name, does), func(c *cluster) {
					test.write(c.histories[other])
					c.histories[other].serve()
					delete(c.stores, 1-other)
					state.prepare(c, other)
					c.loseJournal(other)
					if test.moved || !state.readable {
						c.mustReject(command{}, "data may be lost")
						c.expectOutput(uncheckedEndLoss(1-other, other))
					} else if report, err := c.run(command{dryRun: true}); !errors.Is(err, ErrDryRun) || report.Map.PartitionsMoved {
						c.Errorf("the recovery ends with %v\n%s", err, c.out)
					}
				})
			}
		}
	}
}

// The later check of the journal's end finds nothing, but the quorum would keep the assumption.
func TestAnAssumedSplitNeedsConsentIfTheJournalReturns(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a")
		stripes := slices.Clone(c.stripes)
		c.loseJournal(0)
		c.on("scan 0 M", func() error {
			c.stripes = stripes
			return errInjected
		})
		c.mustReject(command{}, unsearchedLoss(0))
		c.mustRun(command{})
		if c.m.PartitionsMoved {
			c.Error("the next run does not rule out the split")
		}
	})
}

// A replica has no lost end that another shard would show.
func TestNoRowsAreSearchedForASurvivorAlone(t *testing.T) {
	withCluster(t, "", func(c *cluster) {
		c.objects.put("a").replicaOn(2)
		c.loseJournal(0)
		delete(c.stores, 0)
		c.mustRun(command{shards: []ashlar.ShardID{1}})
		if c.m.PartitionsMoved {
			c.Error("the recovery assumes that partitions have moved")
		}
	})
}
