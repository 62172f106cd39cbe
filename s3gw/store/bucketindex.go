package store

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"math"
	"slices"
	"strings"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/dirindex"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// The first letters of the terms in the index of buckets.
const byOwner, byID, byDestination = "o", "i", "d"

// newBucketIndex keeps the ids of deleted buckets for a while, because their data is freed later.
func newBucketIndex(r *job.Runner) *dirindex.Index {
	return &dirindex.Index{Runner: r, Name: "bucket", Prefix: []byte{row.KindBucket},
		Lasting: func(term string) bool { return strings.HasPrefix(term, byID) },
		Terms: func(r *meta.Row) ([]string, error) {
			var rec row.Bucket
			err := row.Decode(r.Key, r.Value, &rec)
			return termsOf(&rec), err
		},
	}
}

// IndexBuilder returns the job that completes the index of buckets.
func (s *Store) IndexBuilder() *job.Worker { return s.index.Builder(s.jobs) }

func termsOf(rec *row.Bucket) []string {
	terms, a := []string{byOwner + rec.Owner, byID + hex.EncodeToString(rec.Id)}, Access{settings: rec.Settings}
	var remotes []replication.Remote
	if bound := a.Setting(replication.BindingsSetting); bound != nil {
		_ = json.Unmarshal(bound, &remotes) // replication reports settings that it cannot read
	}
	if rules, _ := replication.Decode(a.Setting(replication.Setting)); rules != nil {
		remotes = append(remotes, rules.Remotes...)
	}
	for _, to := range remotes {
		terms = append(terms, byDestination+to.Bucket)
	}
	slices.Sort(terms)
	return slices.Compact(terms)
}

// EachSource calls fn for the buckets of all accounts that replicate, or are bound, to a bucket of
// this name at any target.
func (s *Store) EachSource(ctx context.Context, destination string, fn func(*Access) error) error {
	term := byDestination + destination
	return fail("list buckets", "", s.index.Search(ctx, term, s.index.Prefix, row.Successor(s.index.Prefix), math.MaxInt, func(r *meta.Row) (bool, error) {
		b, err := decodeBucket(string(r.Key[1:]), r)
		if err != nil || !b.exists() || !slices.Contains(termsOf(b.rec), term) {
			return false, err
		}
		return true, fn(new(b.access()))
	}))
}
