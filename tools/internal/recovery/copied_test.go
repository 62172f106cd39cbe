package recovery

import (
	"io"
	"testing"
)

func TestACopyNeedsItsMetadataStore(t *testing.T) {
	for n := range 8 {
		copied, hasReplica, insists := n&1 != 0, n&2 != 0, n&4 != 0
		r := &Run{Out: io.Discard, Copied: copied, AcceptDataLoss: true, AcceptIncompleteCopy: insists}
		f := &Findings{Shards: []Shard{{hasReplica: true}, {Shard: 1, Exact: true, hasReplica: hasReplica}}}
		err := r.doubtCopy(f)
		if rejected := copied && !hasReplica && !insists; rejected != (err != nil) || f.Shards[1].Exact == copied {
			t.Errorf("case %03b: %+v, %v", n, f.Shards[1], err)
		}
		if err != nil && r.Explain(err).Outcome != NeedsOperator {
			t.Errorf("case %03b: %+v", n, r.Explain(err))
		}
	}
}
