package minioapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

// AWSVersion is the version that MinIO's policies have there.
const AWSVersion = "2012-10-17"

// List is a JSON string, or a list of them.
type List []string

// UnmarshalJSON implements json.Unmarshaler.
func (l *List) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		text = slices.Concat([]byte("["), text, []byte("]"))
	}
	return json.Unmarshal(text, (*[]string)(l))
}

// Statement is one of a policy.
type Statement struct {
	Sid                                      string `json:",omitempty"`
	Effect                                   string
	Principal, NotPrincipal                  any                       `json:",omitempty"`
	Action, NotAction, Resource, NotResource List                      `json:",omitempty"`
	Condition                                map[string]map[string]any `json:",omitempty"`
}

// Statements reads a policy as MinIO does: it ignores unknown elements, and the case of the others.
func Statements(doc []byte) ([]Statement, error) {
	var head struct{ Statement json.RawMessage }
	if err := json.Unmarshal(doc, &head); err != nil || head.Statement == nil {
		return nil, err
	}
	if head.Statement[0] == '{' {
		head.Statement = slices.Concat([]byte("["), head.Statement, []byte("]"))
	}
	var statements []Statement
	d := json.NewDecoder(bytes.NewReader(head.Statement))
	d.UseNumber()
	err := d.Decode(&statements)
	return statements, err
}

// Document writes a policy. It sorts the lists, which MinIO writes in random order.
func Document(version string, statements ...Statement) []byte {
	statements = append([]Statement{}, statements...)
	for i := range statements {
		s := &statements[i]
		for _, l := range []*List{&s.Action, &s.NotAction, &s.Resource, &s.NotResource} {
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
	doc, _ := json.Marshal(map[string]any{"Version": version, "Statement": statements}) // it came from JSON
	return doc
}

// Inherits reports whether the policy of a service account stands for none. An empty list of statements
// is a policy, and so is a document with other elements: it was meant to limit the key.
func Inherits(doc []byte) bool {
	var head struct {
		Version, ID string
		Statement   any
	}
	d := json.NewDecoder(bytes.NewReader(doc))
	d.DisallowUnknownFields()
	return doc == nil || d.Decode(&head) == nil && head.Version+head.ID == "" && head.Statement == nil
}

// needsNoResource reports whether a statement has only actions of MinIO's own services.
func (s *Statement) needsNoResource() bool {
	return len(s.Action) > 0 && !slices.ContainsFunc(s.Action, func(action string) bool {
		service, _, _ := strings.Cut(action, ":")
		return service != "admin" && service != "kms" && service != "sts"
	})
}

// StoredPolicy turns an identity policy that was written for MinIO into one with policy.MinIOVersion.
// The directory checks the rest when it stores the result.
func StoredPolicy(doc []byte) (string, error) {
	doc = bytes.TrimPrefix(doc, []byte("\uFEFF"))
	statements, err := Statements(doc)
	if err != nil {
		_, strict := policy.Parse(doc, policy.Identity, "")
		if syntax, ok := errors.AsType[*policy.SyntaxError](strict); ok {
			return "", s3.E(s3.MalformedPolicyDocument, syntax.Detail())
		}
		return "", s3.E(s3.MalformedPolicyDocument, "The file is not a policy: "+err.Error())
	}
	var head struct{ Version string }
	if json.Unmarshal(doc, &head) != nil || head.Version != AWSVersion && head.Version != policy.MinIOVersion {
		return "", s3.E(s3.MalformedPolicyDocument, `The policy needs "Version": "`+AWSVersion+`".`)
	}
	for i := range statements {
		s := &statements[i]
		s.Principal, s.NotPrincipal = nil, nil // MinIO ignores them
		if s.needsNoResource() {
			s.Resource, s.NotResource = List{"*"}, nil
			continue
		}
		for _, action := range slices.Concat(s.Action, s.NotAction) {
			if err := policy.CheckMinIOAction(action, s.Effect == "Allow" && len(s.NotAction) == 0); err != nil {
				return "", s3.E(s3.MalformedPolicyDocument, err.Error())
			}
		}
	}
	return string(Document(policy.MinIOVersion, statements...)), nil
}

// ShownPolicy returns the statements of stored policies as one policy in the form that mc reads.
func ShownPolicy(texts ...string) (json.RawMessage, error) {
	var all []Statement
	for _, text := range texts {
		statements, err := Statements([]byte(text))
		if err != nil {
			return nil, err
		}
		all = append(all, statements...)
	}
	for i := range all {
		if s := &all[i]; s.needsNoResource() && !slices.Contains(s.Action, "sts:AssumeRole") {
			s.Resource = nil
		} else if at := slices.Index(s.Resource, "*"); at >= 0 && len(s.Action) > 0 && !slices.ContainsFunc(s.Action, isNotOfS3) {
			s.Resource[at] = "arn:aws:s3:::*" // mc rejects a bare *
		}
	}
	return Document(AWSVersion, all...), nil
}

func isNotOfS3(action string) bool { return !strings.HasPrefix(action, "s3:") }
