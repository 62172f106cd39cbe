package miniomc

// Anonymous access, which is a bucket's policy.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"

	"github.com/minio/minio-go/v7/pkg/policy"
	"github.com/minio/minio-go/v7/pkg/set"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
)

var permissions = map[string]policy.BucketPolicy{
	"private": policy.BucketPolicyNone, "download": policy.BucketPolicyReadOnly, "upload": policy.BucketPolicyWriteOnly, "public": policy.BucketPolicyReadWrite,
}

// bucketPolicy has no text if the bucket has none.
type bucketPolicy struct {
	text json.RawMessage
	// version decides by which rules a gateway evaluates an imported policy.
	version    string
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
	return bucketPolicy{text, doc.Version, doc.Statement, complete}, err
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
	return s.reportText(withoutEmpty(result), string(ui.EscapeJSON(text.Bytes())))
}

func getAnonymous(s *session, p place) error {
	return s.reportPermission(p, "Access permission for `%s` is `%s`")
}

// withPermission is policy.SetPolicy, but allows the listing of exactly the prefix, as mc does. The
// library would allow all below it, with a condition that it never removes again.
func (p place) withPermission(current []policy.Statement, permission policy.BucketPolicy) []policy.Statement {
	var plain, conditional []policy.Statement
	for _, statement := range policy.SetPolicy(current, policy.BucketPolicyNone, p.bucket, p.key) {
		if statement.Conditions == nil {
			plain = append(plain, statement)
		} else {
			conditional = append(conditional, statement)
		}
	}
	all := policy.SetPolicy(plain, permission, p.bucket, p.key)
	at := slices.IndexFunc(all, func(s policy.Statement) bool { return s.Conditions != nil })
	if at < 0 {
		return append(all, conditional...)
	}
	listingOf := func(prefixes set.StringSet) policy.Statement {
		listing := all[at]
		listing.Conditions = policy.ConditionMap{"StringEquals": {"s3:prefix": prefixes}}
		return listing
	}
	prefixes := set.CreateStringSet(p.key)
	for _, statement := range conditional {
		if others := statement.Conditions["StringEquals"]["s3:prefix"]; reflect.DeepEqual(statement, listingOf(others)) {
			prefixes = prefixes.Union(others)
		} else {
			all = append(all, statement)
		}
	}
	all[at] = listingOf(prefixes)
	return all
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
	if err := cmp.Or(err, p.needAllParts()); err != nil {
		return err
	}
	if !current.complete {
		return errors.New("the bucket's policy has elements that this command would lose: change it with `mc anonymous set-json`")
	}
	if statements := p.withPermission(current.statements, permission); len(statements) > 0 {
		text, _ := json.Marshal(policy.BucketAccessPolicy{Version: cmp.Or(current.version, "2012-10-17"), Statements: statements}) // only strings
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
