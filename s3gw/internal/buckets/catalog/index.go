package catalog

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"math"
	"slices"
	"strings"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/dirindex"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// The first letters of the terms in the index of buckets.
const ByOwner, ByID, byDestination = "o", "i", "d"

// NewIndex keeps the ids of deleted buckets for a while, because their data is freed later.
func NewIndex(r *job.Runner) *dirindex.Index {
	return &dirindex.Index{Runner: r, Name: "bucket", Prefix: []byte{row.KindBucket},
		Lasting: func(term string) bool { return strings.HasPrefix(term, ByID) },
		Terms: func(r *meta.Row) ([]string, error) {
			var rec row.Bucket
			err := row.Decode(r.Key, r.Value, &rec)
			return TermsOf(&rec), err
		},
	}
}

// TermOfID is the term under which the index has the name of a bucket.
func TermOfID(id ashlar.BucketID) string { return ByID + hex.EncodeToString(id[:]) }

func TermsOf(rec *row.Bucket) []string {
	terms := []string{ByOwner + rec.Owner, ByID + hex.EncodeToString(rec.Id)}
	var remotes []replication.Remote
	if bound := SettingIn(rec.Settings, replication.BindingsSetting); bound != nil {
		_ = json.Unmarshal(bound, &remotes) // replication reports settings that it cannot read
	}
	if rules, _ := replication.Decode(SettingIn(rec.Settings, replication.Setting)); rules != nil {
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
func (c *Catalog) EachSource(ctx context.Context, destination string, fn func(*Bucket) error) error {
	term := byDestination + destination
	return storeerr.Wrap("list buckets", "", c.Index.Search(ctx, term, c.Index.Prefix, row.Successor(c.Index.Prefix), math.MaxInt, func(r *meta.Row) (bool, error) {
		b, err := Decode(string(r.Key[1:]), r)
		if err != nil || !b.Exists() || !slices.Contains(TermsOf(b.Row), term) {
			return false, err
		}
		return true, fn(b)
	}))
}

// EachBucket calls fn for the buckets of all accounts.
func (c *Catalog) EachBucket(ctx context.Context, fn func(*Bucket) error) error {
	return c.eachBucket(ctx, false, fn)
}

// EachIntactBucket is EachBucket, but skips the rows that cannot be decoded.
func (c *Catalog) EachIntactBucket(ctx context.Context, fn func(*Bucket) error) error {
	return c.eachBucket(ctx, true, fn)
}

func (c *Catalog) eachBucket(ctx context.Context, skipDamaged bool, fn func(*Bucket) error) error {
	for r, err := range c.DB.On(metadb.DirectoryShard).Rows(ctx, metadb.Under([]byte{row.KindBucket}, DirectoryScan)) {
		var b *Bucket
		if err == nil {
			if b, err = Decode(string(r.Key[1:]), &r); err != nil && skipDamaged {
				continue
			}
		}
		if err == nil && b.Exists() {
			err = fn(b)
		}
		if err != nil {
			return storeerr.Wrap("list buckets", "", err)
		}
	}
	return nil
}
