package s3gw

import (
	"slices"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Policies that were imported from MinIO keep its rules: see policy.MinIOVersion. This file has
// the rules that need more than one evaluation.

// underMinIO reports whether such a policy applies to the sender.
func (c *call) underMinIO() bool {
	if c.auth.AccessKey == "" && c.bucket != "" {
		a, err := c.access(c.bucket)
		return err == nil && a.policy.IsMinIO()
	}
	return slices.ContainsFunc(c.who.Policies, (*policy.Policy).IsMinIO)
}

// minioView adds what such a policy needs to know of a permission.
func (c *call) minioView(r *right) policy.MinIOView {
	view := policy.MinIOView{Operation: c.route.op, Action: r.atMinIO}
	if r.probed != "" { // whoever may read a key may know that it is missing
		view.Action, view.Resource = c.route.need, s3ARN+string(r.bucket)+"/"+string(r.probed)
	}
	return view
}

// deniesOrdinary reports whether a policy with AWS's rules denies the action from which MinIO's rules
// derive a permission for versions. Otherwise a version id would get around that denial.
func (c *call) deniesOrdinary(r *right) (bool, error) {
	if r.version == "" && r.atMinIO == "" || !slices.ContainsFunc(c.who.Policies, (*policy.Policy).IsMinIO) {
		return false, nil
	}
	d := disclosure{right: *r, prefix: c.query.Value("prefix")}
	d.action, d.atMinIO = r.atMinIO, "none"
	for ordinary, ofVersion := range versioned {
		if ofVersion == r.action {
			d.action = ordinary
		}
	}
	if d.action == "" {
		return false, nil
	}
	return c.denies(&d, nil)
}

// allowedAtMinIO gives a listing that was denied its second chance: versions may be listed with
// s3:ListBucket, and ListBuckets shows the sender's own buckets.
func (c *call) allowedAtMinIO(r right) bool {
	switch {
	case c.route.op != "ListObjectVersions" && c.route.op != "ListBuckets" || !c.underMinIO():
		return false
	case c.route.op == "ListObjectVersions":
		r.atMinIO = "s3:ListBucket"
		return c.demand(&r) == nil
	}
	r.atMinIO = "none" // only another kind of policy can deny it
	denied, err := c.denies(&disclosure{right: r}, nil)
	c.ownBuckets = !denied && err == nil
	return c.ownBuckets
}

const onlyAnonymous = `"Condition": {"StringEquals": {"aws:PrincipalType": "Anonymous"}}`

// explainBucketDenial returns a message if the bucket's policy denies a signed request, which it would not at MinIO.
func (c *call) explainBucketDenial(a *access, r *right) string {
	if !c.s.minio {
		return ""
	}
	var unknown error
	q := c.question(r, &unknown)
	if a.policy.Evaluate(&q) != policy.Deny || unknown != nil {
		return ""
	}
	reason := "The bucket policy denies " + r.action + ". Unlike at MinIO, its Deny statements also apply to users and to the root key."
	q.Principal = policy.Principal{Anonymous: true}
	if a.policy.Evaluate(&q) == policy.Deny {
		reason += " To limit a statement to anonymous requests, give it " + onlyAnonymous + "."
	}
	return reason
}

// showsBucket reports whether a bucket belongs into the sender's list.
func (c *call) showsBucket(b *store.Bucket) bool {
	return !c.ownBuckets || slices.ContainsFunc([]string{"s3:ListBucket", "s3:GetBucketLocation"}, func(action string) bool {
		r := right{action: action, bucket: s3.Bucket(b.Name)}
		var unknown error
		q := c.question(&r, &unknown)
		values := q.Values
		q.Values = func(key string) []string {
			if v, ok := listingOfTop[key]; ok {
				return v
			}
			return values(key)
		}
		return c.who.Judge(&q) == policy.Allow && unknown == nil
	})
}

var listingOfTop = map[string][]string{"s3:prefix": {""}, "s3:delimiter": {"/"}, "s3:max-keys": nil}

// hidesLock reports whether the headers of a read omit a lock, which at MinIO needs its own permission.
func (c *call) hidesLock(action, version string) bool {
	return c.underMinIO() && c.demand(&right{action: action, bucket: c.bucket, key: c.key, version: version}) != nil
}
