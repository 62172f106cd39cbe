package minioiam

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/policy"
)

// list is a JSON string, or a list of them.
type list []string

func (l *list) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		text = slices.Concat([]byte("["), text, []byte("]"))
	}
	return json.Unmarshal(text, (*[]string)(l))
}

type statement struct {
	Effect                                   string
	Principal, NotPrincipal                  any                       `json:",omitempty"`
	Action, NotAction, Resource, NotResource list                      `json:",omitempty"`
	Condition                                map[string]map[string]any `json:",omitempty"`
}

func parse(doc []byte) ([]statement, error) {
	var many struct{ Statement []statement }
	if json.Unmarshal(doc, &many) == nil {
		return many.Statement, nil
	}
	var one struct{ Statement statement }
	err := json.Unmarshal(doc, &one)
	return []statement{one.Statement}, err
}

// document sorts the lists, which MinIO writes in random order.
func document(statements ...statement) []byte {
	for i := range statements {
		s := &statements[i]
		for _, l := range []*list{&s.Action, &s.NotAction, &s.Resource, &s.NotResource} {
			*l = slices.Compact(slices.Sorted(slices.Values(*l)))
		}
		for _, keys := range s.Condition {
			for _, values := range keys {
				if values, ok := values.([]any); ok {
					slices.SortFunc(values, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
				}
			}
		}
	}
	doc, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements}) // it came from JSON
	return doc
}

func check(s statement, kind policy.Kind, bucket string) error {
	p, err := policy.Parse(document(s), kind, bucket)
	if err != nil {
		return err
	}
	return p.Check()
}

// implied are the actions that Ashlar asks for where MinIO asks for another one. A denial also
// covers the further ways to the same effect.
var (
	implied = map[string][]string{
		"s3:GetObject": {"s3:GetObjectVersion"}, "s3:ListBucket": {"s3:ListBucketVersions"}, "s3:GetObjectTagging": {"s3:GetObjectVersionTagging"},
		"s3:PutObjectTagging": {"s3:PutObjectVersionTagging"}, "s3:DeleteObjectTagging": {"s3:DeleteObjectVersionTagging"},
	}
	alsoDenied = map[string][]string{
		"s3:GetObjectVersion": {"s3:GetObject"}, "s3:DeleteObject": {"s3:DeleteObjectVersion"},
		"s3:PutBucketPolicy": {"s3:PutBucketAcl", "s3:PutObjectAcl", "s3:PutObjectVersionAcl"},
	}
)

// actions keeps the S3 actions that exist here, and adds those that they imply at MinIO.
func actions(names list, deny bool) (out list) {
	for _, name := range names {
		if name == "*" {
			name = "s3:*"
		}
		p, err := policy.Parse(document(statement{Effect: "Deny", Action: list{name}, Resource: list{"*"}}), policy.Identity, "")
		if err != nil || !strings.HasPrefix(name, "s3:") {
			continue
		}
		out = append(out, name)
		covers := func(action string) bool { return p.Evaluate(&policy.Request{Action: action}) == policy.Deny }
		add := func(table map[string][]string) {
			for action, more := range table {
				if covers(action) {
					out = append(out, slices.DeleteFunc(slices.Clone(more), covers)...)
				}
			}
		}
		if add(implied); deny {
			add(alsoDenied)
		}
	}
	return out
}

// withBuckets adds the bucket of each BUCKET/*, which at MinIO matches requests for the bucket too.
func withBuckets(resources list) list {
	for _, r := range resources {
		if bucket, ok := strings.CutSuffix(r, "/*"); ok && !strings.Contains(bucket, "/") {
			resources = append(resources, bucket)
		}
	}
	return resources
}

// supported returns a statement that Ashlar accepts and that allows no more than s.
func supported(s statement, kind policy.Kind, bucket string) (kept []statement, note string) {
	err := check(s, kind, bucket)
	switch {
	case err == nil:
		return []statement{s}, ""
	case s.Effect != "Deny":
		return nil, "an Allow statement was left out: " + err.Error()
	}
	if s.Condition = nil; check(s, kind, bucket) != nil {
		s.Resource, s.NotResource = list{"*"}, nil
	}
	if check(s, kind, bucket) != nil {
		s.Action, s.NotAction = list{"s3:*"}, nil
	}
	return []statement{s}, "a Deny statement now denies more: " + err.Error()
}

// identityPolicy translates a policy of MinIO. The result allows only S3 actions.
func identityPolicy(doc []byte) (out string, notes []string, err error) {
	source, err := parse([]byte(strings.ReplaceAll(string(doc), "aws:userid", "aws:username"))) // the same at MinIO
	if err != nil {
		return "", nil, err
	}
	var kept []statement
	for _, s := range source {
		if s.NotAction != nil && s.Effect != "Deny" {
			notes = append(notes, "an Allow statement with NotAction was left out: list the actions instead")
			continue
		}
		if s.Action = actions(s.Action, s.Effect == "Deny"); s.Action == nil && s.NotAction == nil {
			continue
		}
		s.Resource, s.NotResource = withBuckets(s.Resource), withBuckets(s.NotResource)
		more, note := supported(s, policy.Identity, "")
		if kept = append(kept, more...); note != "" {
			notes = append(notes, note)
		}
	}
	if kept == nil { // a policy needs a statement, and everybody may do this
		kept = []statement{{Effect: "Allow", Action: list{"sts:GetCallerIdentity"}, Resource: list{"*"}}}
	}
	return string(document(kept...)), notes, nil
}

// BucketPolicy translates the bucket policy of another store, and says what it changed. The
// result is nil if nothing is left.
func BucketPolicy(doc []byte, bucket string, minio bool) (out []byte, notes []string, err error) {
	source, err := parse(doc)
	if err != nil {
		return nil, nil, err
	}
	// MinIO applies bucket policies only to anonymous requests. Users must not meet its denials,
	// nor get what it allows without them.
	denies := slices.ContainsFunc(source, func(s statement) bool { return s.Effect == "Deny" })
	var kept []statement
	for _, s := range source {
		if who := fmt.Sprint(s.Principal); s.NotPrincipal != nil && s.Effect == "Deny" {
			return nil, notes, fmt.Errorf("it exempts principals of the source from a denial: rewrite it for the users of this cluster")
		} else if who != "*" && who != "map[AWS:*]" && who != "map[AWS:[*]]" {
			notes = append(notes, "a statement for principals of the source was left out: give the users a policy instead")
			continue
		}
		if minio && s.NotAction == nil {
			if s.Action = actions(s.Action, s.Effect == "Deny"); s.Action == nil {
				continue
			}
		}
		more, note := supported(s, policy.Bucket, bucket)
		if note != "" {
			notes = append(notes, note)
		}
		if minio && denies && len(more) > 0 {
			limitToAnonymous(&more[0])
		}
		kept = append(kept, more...)
	}
	if kept == nil {
		return nil, notes, nil
	}
	return document(kept...), notes, nil
}

func limitToAnonymous(s *statement) {
	const operator = "StringEqualsIgnoreCaseIfExists"
	if s.Condition == nil {
		s.Condition = map[string]map[string]any{}
	}
	if s.Condition[operator] == nil {
		s.Condition[operator] = map[string]any{}
	}
	s.Condition[operator]["aws:PrincipalType"] = "Anonymous"
}
