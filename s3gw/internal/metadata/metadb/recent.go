package metadb

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
)

const (
	// recentAgeMax is twice the interval at which an idle follower confirms its state, so a healthy one
	// responds without asking the leader.
	recentAgeMax = 10 * time.Second
	// recentTimeout is short, because the caller can still ask the leader.
	recentTimeout = time.Second
)

// GetRecent is GetIn from the nearest replica, which asks no other one. The row, or its absence, may be outdated,
// so it is only good for a transaction that has it as a condition. It reports false if no replica has responded.
//
// The view must have a Fence. The replica then shows a state of that generation, in which a version identifies
// the row's value.
func (db *DB) GetRecent(ctx context.Context, pt Partition, key []byte) (r *meta.Row, ok bool) {
	followers, ok := db.Meta.(meta.Followers)
	if !ok {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, recentTimeout)
	defer cancel()
	found, _, err := meta.BindFollowers(followers, db.metaOptions(pt.Serving())).GetAt(ctx, pt.Shard, key, meta.At{MaxAge: recentAgeMax})
	if err != nil {
		return nil, ashlar.Is(err, ashlar.NotFound)
	}
	return &found, true
}
