package minioiam

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"ashlar/s3gw/minioapi"
	"ashlar/s3gw/policy"
)

type (
	list      = minioapi.List
	statement = minioapi.Statement
)

// parse leaves out the statements' ids, which have no effect.
func parse(doc []byte) ([]statement, error) {
	statements, err := minioapi.Statements(doc)
	for i := range statements {
		statements[i].Sid = ""
	}
	return statements, err
}

// translation makes one policy. Each of its notes begins with the requests that it concerns.
type translation struct {
	version string
	kind    policy.Kind
	bucket  string
	// ofRoot is for a service account of MinIO's root.
	ofRoot bool
	names  bucketNames
	kept   []statement
	notes  []string
}

func (t *translation) note(requests, text string) {
	if line := requests + ": " + text; !slices.Contains(t.notes, line) {
		t.notes = append(t.notes, line)
	}
}

func (t *translation) check(statements ...statement) error {
	p, err := policy.Parse(minioapi.Document(t.version, statements...), t.kind, t.bucket)
	if err != nil {
		return err
	}
	return p.Check()
}

// checkValues rejects conditions that would compare with other values here.
func (t *translation) checkValues(s statement) error {
	for operator, keys := range s.Condition {
		for key, values := range keys {
			key = strings.ToLower(key)
			switch {
			case key == "s3:versionid" && operator != "Null" && slices.ContainsFunc(listOf(values), namesVersion):
				return errors.New("it names a version id, and imported versions have new ones")
			case key == "aws:principaltype" && t.ofRoot:
				return errors.New("it depends on aws:principaltype, and MinIO's root is a user here")
			case key == "s3:x-amz-copy-source" && operator != "Null" && !t.names.unchanged():
				return errors.New("it depends on s3:x-amz-copy-source, and buckets have other names here")
			}
		}
	}
	return nil
}

func listOf(value any) []any {
	if many, ok := value.([]any); ok {
		return many
	}
	return []any{value}
}

func namesVersion(value any) bool {
	return value != "" && value != "null" && value != "*" && value != "?*"
}

// keep adds a statement that Ashlar accepts and that allows no more than s. If Ashlar rejects s, an Allow
// is left out, and a Deny is widened step by step: its conditions, its resources, and last its actions.
func (t *translation) keep(s statement) {
	requests := cmp.Or(strings.Join(slices.Sorted(slices.Values(s.Action)), ", "), "s3:*")
	err := t.checkValues(s)
	if err == nil {
		err = t.check(s)
	}
	switch {
	case errors.Is(err, policy.ErrTooLarge): // it is kept, so that the entire policy fails
	case err != nil && s.Effect != "Deny":
		t.note(requests, "an Allow statement was left out: "+err.Error())
		return
	case err != nil:
		s.Condition = nil
		if t.check(s) != nil {
			s.Resource, s.NotResource = list{"*"}, nil
		}
		if t.check(s) != nil {
			s.Action, s.NotAction, requests = list{"s3:*"}, nil, "s3:*"
		}
		t.note(requests, "a Deny statement now denies more: "+err.Error())
	}
	t.kept = append(t.kept, s)
}

// keepMinIO adds the part of a statement of MinIO that concerns S3, and its denials of the admin API.
func (t *translation) keepMinIO(s statement) {
	admin := slices.DeleteFunc(slices.Clone(s.Action), func(a string) bool { return !strings.HasPrefix(a, "admin:") })
	switch {
	case len(admin) == 0:
	case s.Effect == "Allow":
		t.note("mc admin", "its actions were left out: attach AdministratorAccess")
	case t.kind == policy.Identity: // only a denial keeps a user from changing its secret or creating service accounts
		t.keep(statement{Effect: s.Effect, Action: admin, Resource: list{"*"}, Condition: s.Condition})
	}
	if t.kind == policy.Identity && s.Effect == "Deny" && slices.ContainsFunc(s.Action, namesWebIdentity) {
		t.note(webIdentityAction, "its denial was left out, and does not restrict single sign-on")
	}
	hadResources := len(s.Resource) > 0
	s.Action = slices.DeleteFunc(s.Action, func(a string) bool {
		service, _, ok := strings.Cut(a, ":")
		return ok && service != "s3" && !strings.ContainsAny(service, "*?")
	})
	s.Resource, s.NotResource = resourcesOfS3(s.Resource), resourcesOfS3(s.NotResource)
	if len(s.Action)+len(s.NotAction) == 0 || hadResources && len(s.Resource) == 0 {
		return
	}
	if s, applies := t.rename(s); applies {
		t.keep(s)
		t.noteStricter(s)
	}
}

// webIdentityAction is what MinIO asks a user's policies for at a sign-in with OpenID Connect.
const webIdentityAction = "sts:AssumeRoleWithWebIdentity"

func namesWebIdentity(action string) bool {
	matches, _ := path.Match(action, webIdentityAction) // a malformed pattern names nothing
	return matches && strings.HasPrefix(action, "sts:")
}

func resourcesOfS3(resources list) (out list) {
	for _, r := range resources {
		if strings.Trim(r, "*") == "" {
			out = append(out, "*")
		} else if strings.HasPrefix(r, "arn:aws:s3:::") {
			out = append(out, r)
		}
	}
	return out
}

// noteStricter names the requests with which MinIO lets a client get around a statement.
func (t *translation) noteStricter(s statement) {
	only := statement{Effect: "Allow", Action: s.Action, NotAction: s.NotAction, Resource: list{"*"}}
	p, _ := policy.Parse(minioapi.Document(policy.MinIOVersion, only), policy.Identity, "") // nil allows nothing
	covers := func(action string) bool { return p.Evaluate(&policy.Request{Action: action}) == policy.Allow }
	conditions := strings.ToLower(fmt.Sprint(s.Condition))
	if covers("s3:GetObject") && strings.Contains(conditions, "objecttag") {
		t.note("CopyObject, UploadPartCopy", "conditions on tags apply to the source object too, unlike at MinIO")
	}
	if strings.Contains(conditions, "s3:versionid") {
		t.note("CopyObject, UploadPartCopy, DeleteObjects, s3:BypassGovernanceRetention", "conditions on s3:versionid apply to each object, unlike at MinIO")
	}
	if t.kind == policy.Identity && covers("s3:PutObjectRetention") != covers("s3:BypassGovernanceRetention") {
		t.note("PutObjectRetention", "bypassing a retention needs both s3:PutObjectRetention and s3:BypassGovernanceRetention; MinIO accepts either")
	}
}

// identityPolicy translates a policy of MinIO.
func identityPolicy(doc []byte, ofRoot bool, names bucketNames) (out string, notes []string, err error) {
	source, err := parse(doc)
	if err != nil {
		return "", nil, err
	}
	t := translation{version: policy.MinIOVersion, kind: policy.Identity, ofRoot: ofRoot, names: names}
	for _, s := range source {
		t.keepMinIO(s)
	}
	t.closeVacated()
	if err := t.check(t.kept...); err != nil {
		return "", nil, fmt.Errorf("%w: split it at the source", err)
	}
	return string(minioapi.Document(t.version, t.kept...)), t.notes, nil
}

// BucketPolicy translates the bucket policy of another store, and says what it changed. The
// result is nil if nothing is left.
func BucketPolicy(doc []byte, bucket string, minio bool) (out []byte, notes []string, err error) {
	source, err := parse(doc)
	if err != nil {
		return nil, nil, err
	}
	if policy.HasMinIOVersion(doc) { // another cluster has imported it
		return doc, nil, nil
	}
	t := translation{version: minioapi.AWSVersion, kind: policy.Bucket, bucket: bucket}
	if minio {
		t.version = policy.MinIOVersion
	}
	for _, s := range source {
		names := principals(s.Principal)
		s.Principal = map[string]list{"AWS": {"*"}}
		switch {
		case s.NotPrincipal != nil && s.Effect == "Deny":
			return nil, t.notes, errors.New("it exempts principals of the source from a denial: rewrite it for the users of this cluster")
		case minio && slices.ContainsFunc(names, matchesAnonymous):
			t.keepMinIO(s)
		case minio: // it had no effect: MinIO applies bucket policies only to anonymous requests
		case slices.Contains(names, "*"):
			t.keep(s)
		default:
			t.notes = append(t.notes, "a statement for principals of the source was left out: give the users a policy instead")
		}
	}
	if t.kept == nil {
		return nil, t.notes, nil
	}
	return minioapi.Document(t.version, t.kept...), t.notes, t.check(t.kept...)
}

// principals returns the names of AWS principals in a Principal element.
func principals(element any) (names list) {
	if kinds, ok := element.(map[string]any); ok {
		element = kinds["AWS"]
	}
	for _, name := range listOf(element) {
		if name, ok := name.(string); ok {
			names = append(names, name)
		}
	}
	return names
}

// matchesAnonymous reports whether a principal of MinIO matches the empty name. At MinIO, ? matches that too.
func matchesAnonymous(name string) bool {
	rest := strings.TrimLeft(name, "*")
	return rest == "" || rest[0] == '?'
}
