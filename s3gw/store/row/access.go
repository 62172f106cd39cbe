package row

// Full disks save only some rows for a recovery (journal.DecidesAccess). A bucket's row is not among them, because it
// must agree with the rows of its partitions. So a change of its access settings also writes them to a row of their
// own. Only a recovery reads that, and only if it is newer than the journal.

import (
	"slices"
	"strings"
)

// AccessKey is the key of the copy of a bucket's access settings.
func AccessKey(bucketID []byte) []byte { return append([]byte{KindAccess}, bucketID...) }

// DecidesAccess reports whether the setting with a name is among them.
func DecidesAccess(setting string) bool {
	return slices.Contains([]string{"acl", "ownership", "policy", "public-access-block", "tenant-policy"}, setting)
}

func decidesAccess(s *Setting) bool { return DecidesAccess(s.Name) }

// AccessOf returns a record that has only those settings of rec that decide who has access.
func AccessOf(rec *Bucket) *Bucket {
	access := &Bucket{Settings: slices.DeleteFunc(slices.Clone(rec.Settings), func(s *Setting) bool { return !decidesAccess(s) })}
	access.Format = FormatOf(access)
	return access
}

// SetAccess replaces those settings of rec with a result of AccessOf.
func SetAccess(rec, access *Bucket) {
	rec.Settings = append(slices.DeleteFunc(rec.Settings, decidesAccess), access.Settings...)
	slices.SortFunc(rec.Settings, func(a, b *Setting) int { return strings.Compare(a.Name, b.Name) })
	rec.Format = FormatOf(rec)
}
