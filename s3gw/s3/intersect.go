package s3

import "slices"

// Intersect returns the grants that both lists give.
func (a ACL) Intersect(b ACL) ACL {
	both := ACL{}
	for _, g := range slices.Concat(a, b) {
		covers := func(other Grant) bool { return other == g || other == Grant{g.Grantee, FullControl} }
		if slices.ContainsFunc(a, covers) && slices.ContainsFunc(b, covers) && !slices.Contains(both, g) {
			both = append(both, g)
		}
	}
	return both
}

// JoinPublicAccessBlocks returns a configuration with each switch on that is on in one of two. Nil is none.
func JoinPublicAccessBlocks(a, b []byte) []byte {
	x, y := ParsePublicAccessBlock(a), ParsePublicAccessBlock(b)
	both := PublicAccessBlock{x.BlockACLs || y.BlockACLs, x.IgnoreACLs || y.IgnoreACLs, x.BlockPolicy || y.BlockPolicy, x.Restrict || y.Restrict}
	if both == x {
		return a
	}
	return publicAccessBlock(map[string]bool{"BlockPublicAcls": both.BlockACLs, "IgnorePublicAcls": both.IgnoreACLs,
		"BlockPublicPolicy": both.BlockPolicy, "RestrictPublicBuckets": both.Restrict})
}
