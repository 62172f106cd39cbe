package metadb

import (
	"sync"
	"time"

	"ashlar"
)

// otherBoots remembers the shards that know other runs of the hosts (wire.Boots) than the gateway. Without a
// placement quorum that lasts, and only the writes that were running when it became known need to be read back.
type otherBoots struct {
	mu sync.Mutex
	of map[ashlar.ShardID]disagreement
}

type disagreement struct {
	ours, theirs uint64
	since        time.Time
}

// get returns what a shard is expected to know, and since when, if that is not ours.
func (o *otherBoots) get(shard ashlar.ShardID, ours uint64) (theirs uint64, since time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if d, ok := o.of[shard]; ok && d.ours == ours {
		return d.theirs, d.since
	}
	return ours, time.Time{}
}

// learn notes what a shard has reported, and returns since when that is known.
func (o *otherBoots) learn(shard ashlar.ShardID, ours, theirs uint64) (since time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if d, ok := o.of[shard]; !ok || d.ours != ours || d.theirs != theirs {
		if o.of == nil {
			o.of = map[ashlar.ShardID]disagreement{}
		}
		o.of[shard] = disagreement{ours, theirs, time.Now()}
	}
	return o.of[shard].since
}
