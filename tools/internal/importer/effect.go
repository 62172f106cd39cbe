package importer

import (
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/lifecycle"
)

// MinIO evaluates some lifecycle rules differently than S3 and Ashlar do. TestLifecycleEffects
// measures each case of this file with a real MinIO, except the one that depends on its timing.

// sourceRule is a rule as the source wrote it. Its fields are known also if Ashlar cannot parse it.
type sourceRule struct {
	ID, Status, Prefix string
	Filter             struct {
		predicates
		And predicates
	}
	Keep int    `xml:"NoncurrentVersionExpiration>NewerNoncurrentVersions"`
	Days int    `xml:"NoncurrentVersionExpiration>NoncurrentDays"`
	Text string `xml:",innerxml"`
}

type predicates struct {
	Prefix                string
	Tag                   []struct{ Key string }
	ObjectSizeGreaterThan uint64
	ObjectSizeLessThan    uint64
}

// prefix returns the prefix of the rule, which can be in three places. max selects the one that is not empty.
func (r *sourceRule) prefix() string { return max(r.Prefix, r.Filter.Prefix, r.Filter.And.Prefix) }

// countsAtMinIO reports whether MinIO applies the rule's NewerNoncurrentVersions. It selects that
// rule by the key alone, as for an empty object without tags.
func (r *sourceRule) countsAtMinIO() bool {
	f := &r.Filter
	return r.Status == "Enabled" && r.Keep > 0 && len(f.Tag)+len(f.And.Tag) == 0 && f.ObjectSizeGreaterThan+f.And.ObjectSizeGreaterThan == 0
}

// expiresOutOfOrder reports whether the rule can delete a noncurrent version and leave an older one.
func (r *sourceRule) expiresOutOfOrder() bool {
	selects := func(p predicates) bool {
		return len(p.Tag) > 0 || p.ObjectSizeGreaterThan > 0 || p.ObjectSizeLessThan > 0
	}
	return r.Status == "Enabled" && r.Keep == 0 && r.Days > 0 && (selects(r.Filter.predicates) || selects(r.Filter.And))
}

func (r *sourceRule) overlaps(other *sourceRule) bool {
	return strings.HasPrefix(r.prefix(), other.prefix()) || strings.HasPrefix(other.prefix(), r.prefix())
}

// deletesMoreThanMinIO says why a rule would delete versions that MinIO keeps, or returns "".
func (r *sourceRule) deletesMoreThanMinIO(earlier, later []sourceRule) string {
	if r.Status != "Enabled" || r.Keep == 0 {
		return ""
	}
	if !r.countsAtMinIO() {
		return "MinIO ignores NewerNoncurrentVersions in a rule that filters by tags or by a minimum size"
	}
	for _, first := range earlier {
		if first.countsAtMinIO() && r.overlaps(&first) && (first.Keep > r.Keep || first.Days > r.Days) {
			return fmt.Sprintf("MinIO applies only the first rule with NewerNoncurrentVersions that matches a key, and the rule %q keeps more", first.ID)
		}
	}
	for _, other := range slices.Concat(earlier, later) {
		if other.expiresOutOfOrder() && r.overlaps(&other) {
			return fmt.Sprintf("MinIO may first delete newer versions by the rule %q, and then keeps older ones in their place", other.ID)
		}
	}
	return ""
}

// harmlessDifference says how else a rule's effect differs in a bucket with versioning, or returns "".
// None of these differences deletes data.
func harmlessDifference(r *lifecycle.Rule) string {
	bySize := r.Greater != nil || r.Less != nil
	switch {
	case !r.Enabled:
	case bySize && r.NoncurrentKeep > 0:
		return "it keeps the versions of other sizes, and delete markers, which MinIO expires"
	case bySize && (r.Days > 0 || r.LoneMarkers || r.NoncurrentDays > 0):
		return "it keeps delete markers, which MinIO expires whatever the size filter says"
	case !bySize && len(r.Tags) == 0 && !r.Date.IsZero():
		return "it also removes a delete marker that has no versions behind it, which MinIO keeps"
	}
	return ""
}
