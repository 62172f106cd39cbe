package replication

import (
	"fmt"
	"net/url"
	"slices"
	"time"
)

// The actions about the versions that a standby keeps after the primary has destroyed them. All but
// SiteSetDelay have the parameters of a DeletionFilter, and so has SitePromote.
const (
	SiteDeletions        = "deletions"         // a report, at either site
	SiteApplyDeletions   = "apply-deletions"   // at the standby; unreadable
	SiteSetDelay         = "set-delay"         // at the standby; keep-deleted
	SiteDismissDeletions = "dismiss-deletions" // only the filter's buckets count
)

// Deletion is a version that the primary has deleted or overwritten, and that the standby still has.
type Deletion struct {
	Bucket string `json:"bucket"`
	Key    string `json:"key"`
	// Version reads it at the standby. A null version that was replaced has an id there.
	Version  string    `json:"version"`
	Modified time.Time `json:"modified"`
	ETag     string    `json:"etag"`
	Bytes    uint64    `json:"bytes"`
	// Deleted is when the primary deleted it, or when its replacement arrived.
	Deleted time.Time `json:"deleted"`
	// Until is the earliest time at which the standby destroys it.
	Until time.Time `json:"until"`
}

// DeletionFilter selects deletions. Each field that is zero selects all.
type DeletionFilter struct {
	Buckets []string `json:",omitempty"`
	// Since is inclusive, and Before is not.
	Since, Before time.Time `json:",omitzero"`
}

// Matches reports whether the filter selects a deletion.
func (f DeletionFilter) Matches(bucket string, deleted time.Time) bool {
	inTime := !deleted.Before(f.Since) && (f.Before.IsZero() || deleted.Before(f.Before))
	return inTime && (len(f.Buckets) == 0 || slices.Contains(f.Buckets, bucket))
}

// All reports whether the filter selects every deletion.
func (f DeletionFilter) All() bool { return f.Includes(DeletionFilter{}) }

// Includes reports whether the filter selects all that another one does.
func (f DeletionFilter) Includes(other DeletionFilter) bool {
	lacks := func(bucket string) bool { return !slices.Contains(f.Buckets, bucket) }
	switch {
	case len(f.Buckets) > 0 && (len(other.Buckets) == 0 || slices.ContainsFunc(other.Buckets, lacks)):
		return false
	case !f.Before.IsZero() && (other.Before.IsZero() || other.Before.After(f.Before)):
		return false
	}
	return !other.Since.Before(f.Since)
}

// Values returns the filter as the parameters bucket, since and before.
func (f DeletionFilter) Values() url.Values {
	values := url.Values{}
	for _, name := range f.Buckets {
		values.Add("bucket", name)
	}
	for name, at := range map[string]time.Time{"since": f.Since, "before": f.Before} {
		if !at.IsZero() {
			values.Set(name, at.UTC().Format(time.RFC3339Nano))
		}
	}
	return values
}

// Set reads one parameter of Values, and ignores any other. It fails for a malformed time.
func (f *DeletionFilter) Set(name, value string) (err error) {
	switch name {
	case "bucket":
		f.Buckets = append(f.Buckets, value)
	case "since":
		f.Since, err = time.Parse(time.RFC3339Nano, value)
	case "before":
		f.Before, err = time.Parse(time.RFC3339Nano, value)
	}
	return err
}

// String describes the filter for people.
func (f DeletionFilter) String() string {
	text := "in any bucket"
	if len(f.Buckets) > 0 {
		text = fmt.Sprintf("in the buckets %q", f.Buckets)
	}
	if !f.Since.IsZero() {
		text += " since " + f.Since.UTC().Format(time.DateTime) + " UTC"
	}
	if !f.Before.IsZero() {
		text += " before " + f.Before.UTC().Format(time.DateTime) + " UTC"
	}
	return text
}
