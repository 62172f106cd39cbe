package policy

import (
	"slices"
	"strings"
)

// ParseMinIO accepts these forms in a bucket policy, which keeps AWS's rules: no statement, a repeated
// Sid, MinIO's own actions, and a user's ARN without an account.

// minioBucketActions are those actions. The gateway asks only for the first two.
var minioBucketActions = words(`s3:ListenBucketNotification s3:ForceDeleteBucket
	s3:HeadBucket s3:ListenNotification s3:PutObjectFanOut s3:ResetBucketReplicationState`)

const userWithoutAccount = "arn:aws:iam:::user/"

// acceptMinIOForm reports whether the document may have such a form.
func (b *builder) acceptMinIOForm() bool { return b.minio && b.kind == Bucket }

// isMinIOAction reports whether an action or wildcard matches one of MinIO's actions, and none of AWS's.
func isMinIOAction(p pattern) bool {
	if !matchesAny(&p, minioBucketActions) || matchesAny(&p, others) {
		return false
	}
	for action := range evaluated {
		if !minioBucketActions[action] && p.match(action, nil) {
			return false
		}
	}
	return true
}

// namesWithoutAccount reports whether an ARN without an account has the user's name. Only denials
// ask: an Allow grants nothing at MinIO, and any account can create a user of that name.
func (s *principals) namesWithoutAccount(p *Principal) bool {
	return len(s.userNames) > 0 && slices.ContainsFunc(slices.Concat(p.ARNs, p.FormerARNs), func(arn string) bool {
		return strings.Contains(arn, ":user/") && slices.Contains(s.userNames, lastSegment(arn))
	})
}

// NamesLeadingSlash reports whether a policy with AWS's rules has a resource that spells out the leading
// slash of a key, such as BUCKET//private/*.
func (p *Policy) NamesLeadingSlash(bucket, key string) bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return slices.ContainsFunc(s.resources, func(resource pattern) bool {
			_, named, _ := strings.Cut(resource.example(&Request{}), "/")
			return strings.HasPrefix(named, "/") && resource.match(s3ARN+bucket+"/"+key, &Request{})
		})
	})
}

func lastSegment(arn string) string { return arn[strings.LastIndexByte(arn, '/')+1:] }
