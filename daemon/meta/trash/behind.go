package trash

import (
	"errors"
	"maps"
	"sync"
	"time"

	"ashlar"
)

// Backlog is a shard whose due entries are not all freed.
type Backlog struct {
	Shard ashlar.ShardID
	// Since is when the worker began on it. It has not reached the end of the list without a failure since then.
	// Entries that MayFree keeps or that something refers to do not count, nor the time before this host led the shard.
	Since time.Time
	// Err is the last failure, or nil if there is only much to do.
	Err error
}

// behind has the backlogs of the led shards.
type behind struct {
	mu       sync.Mutex
	backlogs map[*shardState]Backlog
}

// Behind returns the oldest backlog, if there is one. It may be called at any time.
func (w *Worker) Behind() (oldest Backlog, found bool) {
	w.behind.mu.Lock()
	defer w.behind.mu.Unlock()
	for _, b := range w.behind.backlogs {
		if !found || b.Since.Before(oldest.Since) || b.Since.Equal(oldest.Since) && b.Shard < oldest.Shard {
			oldest, found = b, true
		}
	}
	return oldest, found
}

// begin comes before a pass, so that one that hangs counts too.
func (b *behind) begin(st *shardState, id ashlar.ShardID, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.backlogs == nil {
		b.backlogs = map[*shardState]Backlog{}
	}
	if b.backlogs[st].Since.IsZero() {
		b.backlogs[st] = Backlog{Shard: id, Since: now}
	}
}

// end takes the result of a pass. A list can take several, and the last may succeed although others have failed.
func (b *behind) end(st *shardState, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if backlog, led := b.backlogs[st]; led && err != nil && !errors.Is(err, errReferenced) {
		backlog.Err, st.failed = err, true
		b.backlogs[st] = backlog
	}
	if len(st.cursor) > 0 {
		return
	}
	if !st.failed {
		delete(b.backlogs, st)
	}
	st.failed = false
}

// keep forgets the shards that are not led any more.
func (b *behind) keep(led map[ashlar.ShardID]*shardState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.backlogs, func(st *shardState, backlog Backlog) bool { return led[backlog.Shard] != st })
}
