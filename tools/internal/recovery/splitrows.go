package recovery

// An incomplete journal does not rule out a split (firstsplit.go), but the rows of its shard can.

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// pageWaitMax is how long the search waits for one page of the rows of a shard that may serve.
const pageWaitMax = 10 * time.Second

// neededRows returns those of the shards with an incomplete journal whose rows must be searched.
func (f *Findings) neededRows(incomplete []ashlar.ShardID) (needed []ashlar.ShardID) {
	mayLackChanges := func(sh Shard) bool { return sh.journal != nil || sh.startsRepair() }
	for _, id := range incomplete {
		switch {
		case f.shard(id) != nil && f.survivorRows[id] == nil: // it gets the rows that were searched, and its findings say what they lack
		case id == 0 && slices.ContainsFunc(f.Shards, mayLackChanges):
			needed = append(needed, id)
		case f.shard(0) != nil && mayLackChanges(*f.shard(0)): // otherwise the directory shows every split
			needed = append(needed, id)
		}
	}
	return needed
}

// searchRows shows the rows of some shards to a search, and returns the shards whose rows cannot be read.
func (r *Run) searchRows(ctx context.Context, f *Findings, s *splitSearch, ids []ashlar.ShardID) (unsearched []ashlar.ShardID, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	r.say("Searching for splits in the rows of the shards %v, whose journals are incomplete.", ids)
	failures := make([]error, len(ids))
	err = eachShard(ctx, len(ids), func(i int) error {
		if rows := f.survivorRows[ids[i]]; rows != nil {
			failures[i] = rows(func(stored meta.Row) error {
				s.see(stored.Key, stored.Value)
				return nil
			})
		} else {
			failures[i] = r.searchServing(ctx, s, ids[i])
		}
		return context.Cause(ctx)
	})
	for i, failure := range failures {
		if failure != nil {
			r.say("The rows of shard %d cannot be read: %v", ids[i], failure)
			unsearched = append(unsearched, ids[i])
		}
	}
	return unsearched, err
}

// searchServing scans only the kinds of rows that can show a split.
func (r *Run) searchServing(ctx context.Context, s *splitSearch, id ashlar.ShardID) error {
	store := client.NewMeta(r.Place.Map, r.Hosts.Shards)
	scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		ctx, cancel := context.WithTimeout(ctx, pageWaitMax)
		defer cancel()
		return store.Scan(ctx, id, req)
	})
	for _, kind := range []byte{row.KindRelocation, row.KindGuard, row.KindBucket} {
		for stored, err := range scan.Rows(ctx, meta.ScanRequest{Start: []byte{kind}, End: []byte{kind + 1}}) {
			if err != nil || s.found.Load() {
				return err
			}
			s.see(stored.Key, stored.Value)
		}
	}
	return nil
}
