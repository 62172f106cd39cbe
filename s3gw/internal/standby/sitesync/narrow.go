package sitesync

import (
	"slices"

	"ashlar/s3gw/internal/standby/sitestore"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// accessSettings has, for each setting that grants or revokes access, how two sites' values are combined.
var accessSettings = map[string]sitestore.Narrow{
	"policy": func(bucket, _ string, ours, theirs []byte) []byte {
		return policy.Intersect(ours, theirs, policy.Bucket, bucket)
	},
	"acl": func(_, owner string, ours, theirs []byte) []byte {
		own := s3.ParseACL(ours, owner)
		if both := own.Intersect(s3.ParseACL(theirs, owner)); !slices.Equal(both, own) {
			return both.Text(owner)
		}
		return ours
	},
	"public-access-block": func(_, _ string, ours, theirs []byte) []byte { return s3.JoinPublicAccessBlocks(ours, theirs) },
	"ownership": func(_, _ string, ours, theirs []byte) []byte {
		ignoresACLs := func(mode []byte) bool { return len(mode) == 0 || string(mode) == s3.OwnerEnforced }
		if ignoresACLs(theirs) && !ignoresACLs(ours) {
			return []byte(s3.OwnerEnforced)
		}
		return ours
	},
}
