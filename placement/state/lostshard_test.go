package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

func TestAnAddedShardThatABucketNeededAwaitsADataCheck(t *testing.T) {
	for name, reported := range map[string]ashlar.ShardID{"needed": 1, "not needed": 0} {
		t.Run(name, func(t *testing.T) {
			r := newGrowingRig(t, 3)
			r.settle()
			check := r.hosts[0].Check
			check.Leads, check.Epoch = true, r.s.Current().Epoch
			expect := func(when string, unchecked bool) {
				t.Helper()
				r.run(time.Second)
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
			check.Error = health.CheckMisplaced
			expect("after an incomplete check", needed)

			check.Epoch, check.Error = r.s.Current().Epoch, ""
			r.s.HearMissingShard(reported) // from a gateway whose map is behind
			expect("after a complete check", false)
		})
	}
}
