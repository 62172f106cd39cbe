package row

import (
	"slices"

	"ashlar"
)

// KindRewrite is the first byte of the transition queue and of the rows of package s3gw/rewrite.
const KindRewrite = 'w'

// FormatWithTransitions is the format of a LifecycleMark whose rules have a transition.
const FormatWithTransitions = 3

func (l *Lifecycle) hasTransitions() bool {
	return slices.ContainsFunc(l.GetRules(), func(r *LifecycleRule) bool { return len(r.Transitions) > 0 })
}

// CompressionChangeKey is the key of a row on the directory's shard. It gets a new, random value
// whenever a bucket's compression is switched, so that a plan need not read all buckets to notice.
func CompressionChangeKey() []byte { return []byte{KindRewrite, 'c'} }

// Transitions is the prefix of the rows of a shard's transition queue.
func Transitions() []byte { return []byte{KindRewrite, 't'} }

// TransitionKey is the key of the row that says that a version of an object is due for a transition.
func TransitionKey(bucket ashlar.BucketID, key string) []byte {
	return append(append(Transitions(), bucket[:]...), key...)
}

// ParseTransition is the inverse of TransitionKey.
func ParseTransition(rowKey []byte) (bucket ashlar.BucketID, key string, ok bool) {
	head := len(Transitions())
	if len(rowKey) <= head+len(bucket) {
		return bucket, "", false
	}
	return ashlar.BucketID(rowKey[head : head+len(bucket)]), string(rowKey[head+len(bucket):]), true
}
