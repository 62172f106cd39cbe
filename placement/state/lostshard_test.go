package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestAnAddedShardThatABucketNeededAwaitsADataCheck(t *testing.T) {
	for name, c := range map[string]struct {
		reported   ashlar.ShardID
		newLeaders bool // one takes over after each step
	}{"needed": {1, false}, "not needed": {0, false}, "needed, with new leaders": {1, true}} {
		t.Run(name, func(t *testing.T) {
			r, reported := newGrowingRig(t, 3), c.reported
			r.settle()
			check := r.hosts[0].Check
			check.Leads, check.Epoch = true, r.s.Current().Epoch
			expect := func(when string, unchecked bool) {
				t.Helper()
				r.run(time.Second)
				if c.newLeaders {
					r.s = New(r.s.cfg, r.s.Current(), r.now)
					r.run(time.Second)
				}
				if got := r.s.Facts().Check.LostShard; got != unchecked {
					t.Fatalf("%s: the shard awaits a check: %v", when, got)
				}
			}
			needed := reported != 0
			r.s.HearMissingShard(reported)
			expect("while the map lacks the shard", false)

			r.must(r.s.AddShards(2))
			expect("added", needed)
			check.Epoch = r.s.Current().Epoch
			expect("after a check from before its start", needed)

			r.s.edit().Shards[1].Starting = false
			expect("started", needed)
			if pending := r.s.Facts().Check.Pending; pending != needed {
				t.Errorf("a check is requested: %v", pending)
			}
			if due := r.s.Map().CheckDue; due != needed {
				t.Errorf("a new leader would request a check: %v", due)
			}
			check.Error = health.CheckSilent + "h2"
			expect("after an incomplete check", needed)

			check.Epoch, check.Error = r.s.Current().Epoch, ""
			r.s.HearMissingShard(reported) // from a gateway whose map is behind
			expect("after a complete check", false)
		})
	}
}

func TestAClosedPartitionIsKnownUntilACheckHasReadAllPartitions(t *testing.T) {
	for _, passed := range []string{"", health.CheckOverflow} {
		r := newGrowingRig(t, 3)
		r.settle()
		check := r.hosts[0].Check
		expect := func(when string, closed bool) {
			t.Helper()
			r.run(time.Second)
			if got := r.s.Facts().Check.LostShard; got != closed {
				t.Fatalf("%s: a partition counts as closed: %v", when, got)
			}
		}
		check.Leads, check.Error = true, health.CheckSilent+"h2"
		expect("after another failure", false)
		check.Error = health.CheckMisplaced
		expect("after a check has met it", true)
		r.s, check.Leads = New(r.s.cfg, r.s.Current(), r.now), false
		expect("before a new leader hears of that check", true)
		check.Leads, check.Error = true, health.CheckSilent+"h2"
		expect("after the next check has failed otherwise", true)
		check.Error = passed
		expect("after a check has read all partitions", false)
	}
}

// A recovery can set the list of buckets back, so that none needs the higher shard any more.
func TestAShardThatIsNotNeededAnyMoreDoesNotHideALowerOne(t *testing.T) {
	r := newGrowingRig(t, 3)
	r.settle()
	r.s.HearMissingShard(3)
	r.run(time.Second)
	r.s = New(r.s.cfg, r.s.Current(), r.now)
	r.s.HearMissingShard(1)
	r.run(time.Second)
	r.must(r.s.AddShards(2))
	r.run(time.Second)
	if !r.s.Facts().Check.LostShard {
		t.Error("the added shard awaits no check")
	}
}

func TestAnOlderQuorumLearnsOfALostShardFromTheSavedMap(t *testing.T) {
	for name, mark := range map[string]func(*topology.Map){
		"a lost shard":       func(m *topology.Map) { m.LostShard = 1 },
		"a closed partition": func(m *topology.Map) { m.PartitionClosed = true },
	} {
		r := newShardRig(t, 1)
		r.settle()
		saved := r.s.Current().Clone()
		saved.Epoch++
		laterChanges["a shard is added"](saved)
		mark(saved)
		if saved.LostShard != 0 {
			r.s.HearMissingShard(3) // what the outdated quorum knows must not hide the lower shard
			r.run(time.Second)
		}
		r.must(r.s.Adopt(r.now, saved))
		if m := r.s.Pending(); m.LostShard != saved.LostShard || m.PartitionClosed != saved.PartitionClosed {
			t.Errorf("%s: the map has LostShard %d and PartitionClosed %v", name, m.LostShard, m.PartitionClosed)
		}
	}
}
