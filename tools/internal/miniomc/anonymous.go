package miniomc

// Anonymous access, which is a bucket's policy.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/minio/minio-go/v7/pkg/policy"

	"ashlar/s3gw/s3client"
)

var permissions = map[string]policy.BucketPolicy{
	"private": policy.BucketPolicyNone, "download": policy.BucketPolicyReadOnly, "upload": policy.BucketPolicyWriteOnly, "public": policy.BucketPolicyReadWrite,
}

// bucketPolicy has no text if the bucket has none.
type bucketPolicy struct {
	text       json.RawMessage
	statements []policy.Statement
	// complete is false if the statements lack a part of the text, such as NotResource.
	complete bool
}

func (p place) readPolicy() (bucketPolicy, error) {
	text, err := p.read(p.bucketCall(http.MethodGet, "policy", ""))
	if s3client.CodeOf(err) == "NoSuchBucketPolicy" {
		return bucketPolicy{complete: true}, nil
	}
	var doc struct {
		Version, ID string
		Statement   []policy.Statement
	}
	complete := decodeStrictly(text, &doc) == nil
	return bucketPolicy{text, doc.Statement, complete}, err
}

func (s *session) reportPermission(p place, format string) error {
	current, err := p.readPolicy()
	if err != nil {
		return err
	}
	name, granted := "custom", policy.GetPolicy(current.statements, p.bucket, p.key)
	for known, permission := range permissions {
		if permission == granted && (granted != policy.BucketPolicyNone || current.text == nil) {
			name = known
		}
	}
	result := fields{"operation": s.verb, "bucket": p.name, "permission": name}
	if s.verb != "set" {
		result["anonymous"] = current.text
	}
	if s.verb != "get-json" {
		return s.report(withoutEmpty(result), format, p.name, name)
	}
	var text bytes.Buffer
	if json.Indent(&text, current.text, "", " ") != nil { // there is none
		text.WriteString("{}")
	}
	return s.report(withoutEmpty(result), "%s", &text)
}

func getAnonymous(s *session, p place) error {
	return s.reportPermission(p, "Access permission for `%s` is `%s`")
}

func setAnonymous(s *session, p place) error {
	name := s.Operands[0]
	if name == "none" {
		name = "private"
	}
	permission, ok := permissions[name]
	if !ok {
		return fmt.Errorf("the permission %q: want none, private, download, upload or public", name)
	}
	current, err := p.readPolicy()
	if err != nil {
		return err
	}
	if !current.complete {
		return errors.New("the bucket's policy has elements that this command would lose: change it with `mc anonymous set-json`")
	}
	if statements := policy.SetPolicy(current.statements, permission, p.bucket, p.key); len(statements) > 0 {
		text, _ := json.Marshal(policy.BucketAccessPolicy{Version: "2012-10-17", Statements: statements}) // only strings
		err = p.configureText("policy", text)
	} else {
		err = p.do(p.bucketCall(http.MethodDelete, "policy", ""), nil)
	}
	if err != nil {
		return err
	}
	return s.reportPermission(p, "Access permission for `%s` is set to `%s`")
}

func setBucketPolicy(s *session, p place) error {
	file := s.Operands[0]
	text, err := s.readJSON(file)
	if err != nil {
		return err
	}
	if err := p.configureText("policy", text); err != nil {
		return err
	}
	return s.report(fields{"operation": s.verb, "bucket": p.name, "permission": file}, "Access permission for `%s` is set from `%s`", p.name, file)
}

func listAnonymous(s *session, p place) error {
	current, err := p.readPolicy()
	if err != nil {
		return err
	}
	rules := policy.GetPolicies(current.statements, p.bucket, p.key)
	for _, resource := range slices.Sorted(maps.Keys(rules)) {
		if err := s.report(fields{"resource": resource, "allow": rules[resource]}, "%s => %s", resource, rules[resource]); err != nil {
			return err
		}
	}
	return nil
}
