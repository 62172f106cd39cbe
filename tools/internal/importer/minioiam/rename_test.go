package minioiam

import (
	"math/rand/v2"
	"slices"
	"testing"

	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/policy"
)

// The gateway's own evaluation is the model: under its new name a bucket allows what it did, or less
// with a note. Under a name that it has left, nothing is allowed.
func TestPoliciesFollowRenamedBuckets(t *testing.T) {
	buckets := []string{"data", "data-logs", "ann", "web"}
	brought := func(opt Options) map[string]string {
		names := map[string]string{}
		for _, bucket := range buckets {
			if names[bucket] = opt.Rename[bucket]; names[bucket] == "" {
				names[bucket] = opt.Prefix + bucket
			}
		}
		return names
	}
	options := []Options{{Prefix: "b-"}, {Prefix: "data-"}, {Rename: map[string]string{"data": "web2"}}, {Rename: map[string]string{"data": "web", "web": "data"}},
		{Rename: map[string]string{"ann": "data-ann", "web": "other"}}, {Prefix: "b-", Rename: map[string]string{"data": "b-other", "web": "web"}}}
	starts := append([]string{"*", "*", "data*", "*-logs", "w?b", "web*", "other", "${aws:username}", "*a"}, buckets...)
	ends := []string{"", "/", "/*", "/*", "*", "/pub/*", "/*.txt", "/${aws:username}/*"}
	allows := func(p *policy.Policy, resource string) bool {
		return p.Evaluate(&policy.Request{Action: "s3:GetObject", Resource: bucketARN + resource, Values: func(string) []string { return []string{"ann"} }}) == policy.Allow
	}
	for seed := range uint64(600) {
		random := rand.New(rand.NewPCG(seed, 0))
		var statements []statement
		for i := range 1 + random.IntN(3) {
			s := statement{Effect: "Allow", Action: list{"s3:*"}}
			if i > 0 && random.IntN(2) == 0 {
				s.Effect = "Deny"
			}
			for range 1 + random.IntN(2) {
				s.Resource = append(s.Resource, bucketARN+starts[random.IntN(len(starts))]+ends[random.IntN(len(ends))])
			}
			if random.IntN(6) == 0 {
				s.Resource, s.NotResource = nil, s.Resource
			}
			statements = append(statements, s)
		}
		opt, source := options[random.IntN(len(options))], minioapi.Document(policy.MinIOVersion, statements...)
		names := brought(opt)
		text, notes, err := identityPolicy(source, false, newBucketNames(opt, names))
		before, _ := policy.Parse(source, policy.Identity, "")
		after, _ := policy.Parse([]byte(text), policy.Identity, "")
		if err != nil || before == nil || after == nil {
			t.Fatalf("seed %d: %s: %v", seed, source, err)
		}
		var given []string
		for _, name := range names {
			given = append(given, name)
		}
		for _, bucket := range buckets {
			for _, key := range []string{"", "/a", "/pub/a", "/a.txt", "/ann/a", "/x-logs/pub/a"} {
				was, is := allows(before, bucket+key), allows(after, names[bucket]+key)
				if is && !was || was != is && notes == nil || !slices.Contains(given, bucket) && allows(after, bucket+key) {
					t.Fatalf("seed %d, %+v: %s%s was %v and is %v, or its old name is open:\n%s\n%s", seed, opt, bucket, key, was, is, source, text)
				}
			}
		}
	}
}
