package minioiam

// A policy is rewritten for the new names of its buckets. It allows nothing on a bucket that has an old name here.

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const bucketARN = "arn:aws:s3:::"

// bucketNames gives the source's buckets their names here. The zero value keeps all names.
type bucketNames struct {
	prefix string
	// renamed has the buckets whose name is not the prefix and their own, and origins is its reverse.
	renamed, origins map[string]string
	// known are the source's buckets, sorted.
	known []string
}

// newBucketNames combines the options with the buckets that a source has brought.
func newBucketNames(opt Options, brought map[string]string) bucketNames {
	all := map[string]string{}
	maps.Copy(all, brought)
	maps.Copy(all, opt.Rename)
	n := bucketNames{prefix: opt.Prefix, renamed: map[string]string{}, origins: map[string]string{}, known: slices.Sorted(maps.Keys(all))}
	for old, name := range all {
		if name != n.prefix+old {
			n.renamed[old], n.origins[name] = name, old
		}
	}
	return n
}

func (n bucketNames) unchanged() bool { return n.prefix == "" && len(n.renamed) == 0 }

func (n bucketNames) of(bucket string) string { return cmp.Or(n.renamed[bucket], n.prefix+bucket) }

// vacated returns the names that a renamed bucket would have had, and that no bucket of the source gets.
func (n bucketNames) vacated() (names []string) {
	given := map[string]bool{}
	for _, bucket := range n.known {
		given[n.of(bucket)] = true
	}
	for _, bucket := range n.known {
		for _, name := range []string{bucket, n.prefix + bucket} {
			if !given[name] && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

var variable = regexp.MustCompile(`\$\{[^}]*\}`)

// bucketPart returns what precedes the first slash of a resource without its ARN's prefix.
func bucketPart(pattern string) string {
	bucket, _, _ := strings.Cut(pattern, "/")
	return bucket
}

// anyValue replaces the variables that stand in a pattern's bucket by a wildcard.
func anyValue(pattern string) string {
	bucket := bucketPart(pattern)
	return variable.ReplaceAllString(bucket, "*") + pattern[len(bucket):]
}

// keyPatterns returns the patterns of the keys in a bucket that a resource matches. A pattern that
// matches the empty key also matches the bucket itself.
func keyPatterns(pattern, bucket string) (patterns []string) {
	if pattern == bucket {
		return []string{""}
	}
	rests := []string{pattern} // what is left of the pattern after each character of the name
	for _, c := range []byte(bucket + "/") {
		var next []string
		for _, rest := range rests {
			if strings.HasPrefix(rest, "*") {
				next = append(next, rest)
			}
			rest = strings.TrimLeft(rest, "*")
			if rest != "" && (rest[0] == c || rest[0] == '?') {
				next = append(next, rest[1:])
			}
		}
		slices.Sort(next)
		rests = slices.Compact(next)
	}
	if slices.Contains(rests, "*") {
		return []string{"*"}
	}
	return rests
}

// follow returns the patterns that match here what one pattern matched at the source. If no list does
// that exactly, they match less if narrow is set, and otherwise more.
func (n bucketNames) follow(pattern string, narrow bool) (patterns []string, exact bool) {
	if bucket := bucketPart(pattern); !strings.ContainsAny(bucket, "*?$") {
		if name := n.of(bucket); n.origins[name] == "" || n.origins[name] == bucket {
			return []string{name + pattern[len(bucket):]}, true
		}
		return nil, true // the name is now another bucket's
	}
	// The bucket has a wildcard or a variable. The value of a variable is not known, so a match is not certain.
	loose, certain := anyValue(pattern), !strings.Contains(bucketPart(pattern), "${")
	inBucket := func(old string) (list []string) {
		if certain || !narrow {
			for _, keys := range keyPatterns(loose, old) {
				list = append(list, n.of(old)+"/"+keys)
			}
		}
		return list
	}
	exact = true
	overreaches := false // the pattern matches more of a renamed bucket than it did under the old name
	for old, name := range sorted(n.renamed) {
		before, after := keyPatterns(loose, old), keyPatterns(n.prefix+loose, name)
		exact = exact && (certain || len(before) == 0)
		switch {
		case certain && slices.Equal(before, after):
			continue
		case len(after) == 0, certain && slices.Equal(before, []string{"*"}):
		default:
			overreaches = true
		}
		patterns = append(patterns, inBucket(old)...)
	}
	if !overreaches || !narrow {
		return append(patterns, n.prefix+pattern), exact && !overreaches
	}
	patterns = nil // the wildcard would match a new name by chance, so it is written out
	for _, old := range n.known {
		patterns = append(patterns, inBucket(old)...)
	}
	return patterns, false
}

// rename returns a statement with the buckets' names here, and false if it no longer applies to anything.
func (t *translation) rename(s statement) (renamed statement, applies bool) {
	if t.names.unchanged() || len(s.Resource)+len(s.NotResource) == 0 {
		return s, true
	}
	resources, negated := s.Resource, len(s.Resource) == 0
	if negated {
		resources = s.NotResource
	}
	var followed list
	narrow := (s.Effect == "Allow") != negated // matching less then allows less, or denies more
	for _, resource := range resources {
		patterns, exact := t.names.follow(strings.TrimPrefix(resource, bucketARN), narrow)
		if !exact {
			t.note(resource, "the pattern cannot follow the renamed buckets exactly, so the statement allows less or denies more")
		}
		for _, pattern := range patterns {
			followed = append(followed, bucketARN+pattern)
		}
	}
	switch {
	case !negated:
		s.Resource = followed
		return s, len(followed) > 0
	case len(followed) == 0:
		s.Resource, s.NotResource = list{"*"}, nil
	default:
		s.NotResource = followed
	}
	return s, true
}

// closeVacated denies everything on the old names that a wildcard of the policy would open.
func (t *translation) closeVacated() {
	var closed list
	for _, name := range t.names.vacated() {
		if slices.ContainsFunc(t.kept, func(s statement) bool { return s.Effect == "Allow" && mayMatch(s, name) }) {
			closed = append(closed, bucketARN+name+"/*")
		}
	}
	if closed != nil {
		t.kept = append(t.kept, statement{Effect: "Deny", Action: list{"s3:*"}, Resource: closed})
	}
}

// mayMatch reports whether a statement can apply to a bucket or to any of its objects.
func mayMatch(s statement, bucket string) bool {
	if len(s.Resource) == 0 {
		return !coversBucket(s.NotResource, bucket)
	}
	return slices.ContainsFunc(s.Resource, func(resource string) bool {
		return len(keyPatterns(anyValue(strings.TrimPrefix(resource, bucketARN)), bucket)) > 0
	})
}

// coversBucket reports whether some resource matches a bucket and all its objects.
func coversBucket(resources list, bucket string) bool {
	return slices.ContainsFunc(resources, func(resource string) bool {
		return slices.Equal(keyPatterns(strings.TrimPrefix(resource, bucketARN), bucket), []string{"*"})
	})
}
