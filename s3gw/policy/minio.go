package policy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// MinIOVersion as a document's Version selects MinIO's rules for it: which action a request
// needs, how resources match, and what conditions see. Such a document concerns only S3 actions and
// MinIO's admin API, and as a bucket policy only anonymous requests.
const MinIOVersion = "MinIO"

// MinIOBytesMax bounds such a document, without its spaces. It is twice MinIO's bound.
const MinIOBytesMax = 40 << 10

// MinIOView is what a document with MinIOVersion needs to know beyond the Request.
type MinIOView struct {
	// Operation is the name of the S3 request.
	Operation string
	// Action and Resource replace those of the Request, unless they are empty.
	Action, Resource string
}

// IsMinIO reports whether the document has MinIOVersion.
func (p *Policy) IsMinIO() bool { return p != nil && p.minio != nil }

// HasMinIOVersion reports whether a document, which need not be valid, has MinIOVersion.
func HasMinIOVersion(doc []byte) bool {
	var head struct{ Version string }
	return bytes.Contains(doc, []byte(MinIOVersion)) && json.Unmarshal(doc, &head) == nil && head.Version == MinIOVersion
}

type minioPolicy struct {
	statements []minioStatement
	ofBucket   bool
}

type minioStatement struct {
	statement  // its effect and actions
	resources  []minioText
	conditions []minioCondition
}

func (b *builder) minioPolicy(members object) (*Policy, error) {
	if b.kind == Trust {
		return nil, errors.New("a trust policy cannot have the version " + MinIOVersion)
	}
	p := &minioPolicy{ofBucket: b.kind == Bucket}
	for _, m := range members {
		list, ok := m.value.([]any)
		switch {
		case m.name == "Version" || m.name == "Id" || m.name == "ID":
			continue
		case m.name != "Statement" || !ok:
			return nil, fmt.Errorf("the element %q is unknown, or is not a list", m.name)
		}
		for _, v := range list {
			o, _ := v.(object)
			s, err := b.minioStatement(o)
			if err != nil {
				return nil, err
			}
			p.statements = append(p.statements, s)
		}
	}
	return &Policy{minio: p}, nil
}

func (b *builder) minioStatement(o object) (s minioStatement, err error) {
	effect := ""
	for _, m := range o {
		var names []string
		switch m.name {
		case "Sid":
		case "Effect":
			effect, _ = m.value.(string)
		case "Principal":
			if s.principals, err = b.principals(m.value); err == nil && (!s.principals.everybody || len(s.principals.arns)+len(s.principals.accounts)+len(s.principals.userNames) > 0) {
				err = errors.New("with the version MinIO, a bucket policy applies only to anonymous requests: the principal must be *")
			}
		case "Action", "NotAction":
			names, err = texts(m.value, m.name)
			if s.actions != nil {
				err = errors.New("a statement has Action or NotAction, not both")
			}
			s.notActions = m.name[0] == 'N'
			for _, name := range names {
				p, _ := parsePattern(lower(name), true, nil)
				s.actions = append(s.actions, p)
			}
		case "Resource", "NotResource":
			names, err = texts(m.value, m.name)
			if s.resources != nil {
				err = errors.New("a statement has Resource or NotResource, not both")
			}
			s.notResources = m.name[0] == 'N'
			for _, name := range names {
				rest, ok := strings.CutPrefix(name, s3ARN)
				if !ok && name != "*" {
					err = errInvalidResource
				}
				s.resources = append(s.resources, newMinIOText(rest))
			}
		case "Condition":
			s.conditions, err = minioConditions(m.value)
		default:
			err = fmt.Errorf("unknown element %q of a statement", m.name)
		}
		if err != nil {
			return s, err
		}
	}
	switch s.deny = effect == "Deny"; {
	case effect != "Allow" && !s.deny, s.actions == nil, s.resources == nil:
		return s, errors.New("a statement needs the effect Allow or Deny, actions and resources")
	case (s.principals == nil) != (b.kind == Identity):
		return s, errors.New("missing required field Principal, or one where it cannot stand")
	}
	return s, nil
}

// minioActions are the actions that both MinIO and the gateway ask for, and those that MinIO asks for in place of AWS's.
var minioActions = func() map[string]string {
	m := map[string]string{}
	for name := range words(`AbortMultipartUpload BypassGovernanceRetention CreateBucket DeleteBucket DeleteBucketPolicy DeleteObject
		DeleteObjectTagging GetBucketCors GetBucketLocation GetBucketNotification GetBucketObjectLockConfiguration GetBucketPolicyStatus
		GetBucketTagging GetBucketVersioning GetEncryptionConfiguration GetLifecycleConfiguration GetObject GetObjectAttributes
		GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectVersionAttributes GetReplicationConfiguration ListAllMyBuckets
		ListBucket ListBucketMultipartUploads ListBucketVersions ListMultipartUploadParts PutBucketCors PutBucketNotification
		PutBucketObjectLockConfiguration PutBucketTagging PutBucketVersioning PutEncryptionConfiguration PutLifecycleConfiguration
		PutObject PutObjectLegalHold PutObjectRetention PutObjectTagging PutReplicationConfiguration ReplicateDelete ReplicateObject
		ForceDeleteBucket ListenBucketNotification`) {
		m["s3:"+name] = "s3:" + name
	}
	// MinIO lacks it, but it limits s3:PutBucketPolicy, and so must not follow from that.
	m["s3:putbucketpublicaccessblock"] = "s3:putbucketpublicaccessblock"
	for pair := range words(`GetObjectVersion=GetObject DeleteObjectVersion=DeleteObject GetObjectVersionTagging=GetObjectTagging
		PutObjectVersionTagging=PutObjectTagging DeleteObjectVersionTagging=DeleteObjectTagging
		ListTagsForResource=GetBucketTagging TagResource=PutBucketTagging UntagResource=PutBucketTagging`) {
		aws, minio, _ := strings.Cut(pair, "=")
		m["s3:"+aws] = "s3:" + minio
	}
	return m
}()

// minioQuestion is a request in MinIO's terms.
type minioQuestion struct {
	*Request
	action   string // in lower case; empty if MinIO has none
	resource string // without the ARN's prefix
	// alsoDenied is an action whose denial denies the request too.
	alsoDenied string
}

func (q *minioQuestion) copies() bool {
	return q.MinIO.Operation == "CopyObject" || q.MinIO.Operation == "UploadPartCopy"
}

func (p *minioPolicy) question(r *Request) minioQuestion {
	asked, resource, op := lower(r.Action), r.Resource, r.MinIO.Operation
	if r.MinIO.Action != "" {
		asked = lower(r.MinIO.Action)
	}
	if r.MinIO.Resource != "" {
		resource, r = r.MinIO.Resource, withoutPrefix(r)
	}
	q := minioQuestion{Request: r, action: minioActions[asked], resource: strings.TrimPrefix(resource, s3ARN)}
	writes := op == "PutObject" || op == "PostObject" || op == "CopyObject" || op == "CreateMultipartUpload"
	private := strings.HasSuffix(asked, "acl") && slices.Equal(r.values("s3:x-amz-acl"), []string{"private"})
	switch {
	case (strings.HasPrefix(asked, adminPrefix) || r.MinIO.Action == MinIOAssumeRole) && !p.ofBucket:
		q.action, q.resource = asked, ""
	case !strings.HasPrefix(asked, "s3:"), op == "PutObjectRetention" && p.ofBucket:
		q.action = ""
	case writes && (private || asked == "s3:putobjecttagging" || asked == "s3:putobjectlegalhold"):
		q.action = "s3:putobject"
	case op == "CreateBucket" && private:
		q.action = "s3:createbucket"
	case op == "CopyObject" && q.action == "s3:getobjecttagging":
		q.action = "s3:getobject"
	case op == "GetObjectAttributes" && asked == "s3:getobjectversion":
		q.action = asked
	case op == "DeleteBucketCors":
		q.action = "s3:deletebucketcors"
	case asked == "s3:deleteobjectversion" && !p.ofBucket:
		q.alsoDenied = asked
	case asked == "s3:listallmybuckets":
		q.resource = ""
	case q.action == "": // ACLs, and the settings that MinIO lacks, go with the bucket's policy
		q.resource, _, _ = strings.Cut(q.resource, "/")
		q.action = "s3:putbucketpolicy"
		if strings.HasPrefix(asked, "s3:get") {
			q.action = "s3:getbucketpolicy"
		}
	}
	if !p.ofBucket && !r.Below && !strings.Contains(q.resource, "/") {
		q.resource += "/"
	}
	return q
}

// withoutPrefix is for a read of one key, which has no s3:prefix, in place of the listing that AWS asks for.
func withoutPrefix(listing *Request) *Request {
	read := *listing
	read.Values = func(key string) []string {
		if key == "s3:prefix" {
			return nil
		}
		return listing.values(key)
	}
	return &read
}

func (p *minioPolicy) evaluate(r *Request) Decision {
	best := None
	if p.ofBucket && !r.Principal.Anonymous {
		return best
	}
	q := p.question(r)
	for i := 0; i < len(p.statements) && q.action != ""; i++ {
		if s := &p.statements[i]; s.applies(&q) {
			best = Allow
			if s.deny {
				return Deny
			}
		}
	}
	return best
}

func (s *minioStatement) applies(q *minioQuestion) bool {
	if strings.HasPrefix(q.action, adminPrefix) {
		return s.appliesToAdmin(q)
	}
	if q.MinIO.Action == MinIOAssumeRole {
		return s.namesService("sts:", q.action) && s.holds(q, false)
	}
	if !s.hasAction(q.action) && !(s.deny && q.alsoDenied != "" && s.hasAction(q.alsoDenied)) ||
		q.Named && !s.deny && !s.names(q.Request) || !s.hasResource(q) {
		return false
	}
	// MinIO shows conditions the wrong tags and version ids for some requests. What it denies stays
	// denied, and the true values must allow the request too.
	if s.deny {
		return s.holds(q, false) || s.holds(q, true)
	}
	return s.holds(q, false) && s.holds(q, true)
}

// MinIOAssumeRole as MinIOView.Action asks for AssumeRole without a role. Such a document has no say on real roles.
const MinIOAssumeRole = "sts:AssumeRole"

// adminPrefix begins the actions of MinIO's admin API.
const adminPrefix = "admin:"

// appliesToAdmin ignores the resources of a statement that names the admin API. No other statement
// allows that API, so that a policy for all of S3 with the action * makes nobody an administrator.
func (s *minioStatement) appliesToAdmin(q *minioQuestion) bool {
	return (s.namesService(adminPrefix, q.action) || s.deny && s.hasAction(q.action) && s.hasResource(q)) && s.holds(q, false)
}

// namesService reports whether the statement has the action through a pattern that begins with its service.
func (s *minioStatement) namesService(prefix, action string) bool {
	return !s.notActions && s.listsInService(prefix, action)
}

// listsInService is namesService for Action and NotAction alike.
func (s *statement) listsInService(prefix, action string) bool {
	return slices.ContainsFunc(s.actions, func(p pattern) bool {
		return strings.HasPrefix(p.example(&Request{}), prefix) && p.match(action, nil)
	})
}

// withholdsAdmin reports whether a statement with AWS's rules denies the request's admin: action, or
// excludes it from what it allows. As in appliesToAdmin, naming the admin API makes resources irrelevant.
func (s *statement) withholdsAdmin(r *Request) bool {
	action := lower(r.MinIO.Action)
	if s.listsInService(adminPrefix, action) {
		return s.deny != s.notActions
	}
	return s.deny && anyMatch(s.actions, action, r) != s.notActions && s.covers(r)
}

// minioOnly are the actions that MinIO accepts in a policy besides those of minioActions.
var minioOnly = words(`s3:DeleteBucketCors s3:DeleteObjectVersion s3:DeleteObjectVersionTagging s3:GetBucketPolicy
	s3:GetObjectVersion s3:GetObjectVersionForReplication s3:GetObjectVersionTagging s3:HeadBucket
	s3:ListenNotification s3:PutBucketPolicy s3:PutObjectFanOut s3:PutObjectVersionTagging s3:ReplicateTags
	s3:ResetBucketReplicationState s3:RestoreObject`)

// CheckMinIOAction returns an error unless an action or wildcard of S3 means something by MinIO's
// rules. A statement that only allows may also have AWS's other actions of S3, without effect.
func CheckMinIOAction(name string, allows bool) error {
	p, _ := parsePattern(lower(name), true, nil)
	if matchesAny(&p, minioOnly) || allows && strings.HasPrefix(name, "s3:") && knownAction(name) {
		return nil
	}
	for _, action := range minioActions {
		if p.match(action, nil) {
			return nil
		}
	}
	return fmt.Errorf("the action %q is not one of MinIO's S3 actions: correct it, or give an admin: action a statement of its own", name)
}

func (s *minioStatement) hasAction(action string) bool {
	return s.notActions != slices.ContainsFunc(s.actions, func(p pattern) bool {
		return p.match(action, nil) || action == "s3:getobject" && p.plain == "s3:getobjectversion"
	})
}

func (s *minioStatement) hasResource(q *minioQuestion) bool {
	resource := bytewise(q.resource)
	for i := range s.resources {
		text, p := s.resources[i].expand(q)
		if q.Below {
			if some, all := p.matchBelow(resource, nil); all || some && s.deny != s.notResources {
				return !s.notResources
			}
		} else if p.match(resource, nil) || text == strings.TrimSuffix(q.resource, "/") {
			return !s.notResources
		}
	}
	return s.notResources
}

func (s *minioStatement) holds(q *minioQuestion, asMinIO bool) bool {
	for i := range s.conditions {
		c := &s.conditions[i]
		if s.deny && !c.op.negated && q.formerly(c.base, func(r *Request) bool {
			former := *q
			former.Request = r
			return c.holds(&former, asMinIO)
		}) {
			continue
		}
		if varies := q.varies(c.key); varies && !s.deny || !varies && !c.holds(q, asMinIO) {
			return false
		}
	}
	return true
}
