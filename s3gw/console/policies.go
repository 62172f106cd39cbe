package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/console/internal/locate"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
)

type managedPolicy struct {
	PolicyName, Arn string
	Current         string `xml:"DefaultVersionId"`
	AttachmentCount int
	UpdateDate      time.Time
}

// BuiltIn reports whether every account has the policy.
func (p managedPolicy) BuiltIn() bool { return strings.HasPrefix(p.Arn, "arn:aws:iam::aws:") }

type policyList struct {
	Policies []managedPolicy `xml:"ListPoliciesResult>Policies>member"`
	Next     string          `xml:"ListPoliciesResult>Marker"`
}

func (v *visit) policies() error {
	var list policyList
	if err := v.iam("ListPolicies", &list, "MaxItems", strconv.Itoa(entriesMax), "Marker", v.query.Get("after")); err != nil {
		return err
	}
	return v.page("policies", "Policies", list)
}

const examplePolicy = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:ListBucket","s3:GetObject"],"Resource":["arn:aws:s3:::BUCKET","arn:aws:s3:::BUCKET/*"]}]}`

// editPolicy serves the editor for a bucket policy, an inline policy or a managed one.
func (v *visit) editPolicy() error {
	var d document
	v.back = policiesPath
	switch {
	case v.query.Has("bucket"):
		b, err := v.configured()
		if err != nil {
			return err
		}
		d = v.bucketPolicy(b)
	case v.query.Has("user"):
		d = v.inlinePolicy(principal{"User", v.query.Get("user")})
	case v.query.Has("group"):
		d = v.inlinePolicy(principal{"Group", v.query.Get("group")})
	case v.query.Has("arn"):
		d = v.managedPolicy(v.query.Get("arn"))
	default:
		d = document{Title: "New policy", Hint: "Attach it to users and groups afterwards.", New: true, Name: v.field("name"), MaySave: v.frame("").CanCreate("iam:CreatePolicy"),
			read: func() (string, error) { return "", nil },
			write: func(text string) error {
				return v.iam("CreatePolicy", nil, "PolicyName", v.field("name"), "PolicyDocument", text)
			},
			remove: func() error { return badRequest("The policy's ARN is missing.") }}
	}
	d.example, d.indent = cmp.Or(d.example, examplePolicy), indentJSON
	d.locate = func(text, message string) (int, string) { return locate.Policy(text, v.query.Get("bucket"), message) }
	return v.edit(d)
}

// indentJSON formats a document of one line, unless the spaces could take it over a size limit.
func indentJSON(text string) string {
	var b bytes.Buffer
	if strings.Contains(strings.TrimSpace(text), "\n") || json.Indent(&b, []byte(text), "", "  ") != nil || b.Len() > policy.BucketBytesMax {
		return text
	}
	return b.String()
}

func (v *visit) bucketPolicy(b target) document {
	send := func(method, text string) (*response, error) {
		return v.fetch(request{method: method, target: b, query: subresource("policy"), doc: []byte(text)})
	}
	return document{
		Title: "Bucket policy of " + b.bucket, Hint: `The principal "*" is everybody, also without an access key. Block Public Access rejects policies that allow it something.`,
		MaySave: v.may("s3:PutBucketPolicy", b.bucket), MayDelete: v.may("s3:DeleteBucketPolicy", b.bucket),
		example: strings.NewReplacer("BUCKET", b.bucket, `"Action"`, `"Principal":{"AWS":"`+iam.ARN(v.id.Account, "user", "/", "USER")+`"},"Action"`).Replace(examplePolicy),
		read: func() (string, error) {
			a, err := send(http.MethodGet, "")
			if hasCode(err, s3.NoSuchBucketPolicy) {
				return "", nil
			}
			return a.body.String(), err
		},
		write:  func(text string) error { _, err := send(http.MethodPut, text); return err },
		remove: func() error { _, err := send(http.MethodDelete, ""); return err },
	}
}

func (v *visit) inlinePolicy(p principal) document {
	v.section, v.back = p.section(), p.URL()
	name, isNew := cmp.Or(v.query.Get("name"), v.field("name")), v.query.Get("name") == ""
	d := document{
		Title: "Inline policy " + name + " of " + p.Name, Hint: "It applies only to this " + p.Noun() + ".", New: isNew, Name: name,
		MaySave: v.may("iam:"+p.action("Put*Policy"), p.Name), MayDelete: v.may("iam:"+p.action("Delete*Policy"), p.Name),
		read: func() (string, error) {
			if name == "" {
				return "", nil
			}
			var doc struct {
				Result struct{ PolicyDocument string } `xml:",any"`
			}
			if err := v.iamOn(p, "Get*Policy", &doc, "PolicyName", name); err != nil && !(isNew && hasCode(err, s3.NoSuchEntity)) {
				return "", err
			}
			return url.PathUnescape(doc.Result.PolicyDocument)
		},
		write: func(text string) error {
			return v.iamOn(p, "Put*Policy", nil, "PolicyName", name, "PolicyDocument", text)
		},
		remove: func() error { return v.iamOn(p, "Delete*Policy", nil, "PolicyName", name) },
	}
	if isNew {
		d.Title = "New inline policy of " + p.Name
	}
	return d
}

func (v *visit) managedPolicy(arn string) document {
	var doc struct {
		Policy managedPolicy `xml:"GetPolicyResult>Policy"`
		Text   string        `xml:"GetPolicyVersionResult>PolicyVersion>Document"`
	}
	unread := v.iam("GetPolicy", &doc, "PolicyArn", arn)
	d := document{
		Title: "Policy " + doc.Policy.PolicyName, Hint: "This policy is built in, and cannot be changed.",
		read: func() (string, error) {
			if unread != nil {
				return "", unread
			}
			if err := v.iam("GetPolicyVersion", &doc, "PolicyArn", arn, "VersionId", doc.Policy.Current); err != nil {
				return "", err
			}
			return url.PathUnescape(doc.Text)
		},
		write: func(text string) error {
			add := func() error {
				return v.iam("CreatePolicyVersion", nil, "PolicyArn", arn, "PolicyDocument", text, "SetAsDefault", "true")
			}
			err := add()
			if hasCode(err, s3.LimitExceeded) && strings.Contains(err.Error(), "versions") { // not its size
				return v.prunePolicy(arn, directory.VersionsMax-1, add)
			}
			return err
		},
		remove: func() error {
			if unread != nil || doc.Policy.AttachmentCount > 0 {
				return cmp.Or(unread, conflict("The policy is in use. Detach it from its users, groups and roles first."))
			}
			remove := func() error { return v.iam("DeletePolicy", nil, "PolicyArn", arn) }
			if err := remove(); !hasCode(err, s3.DeleteConflict) {
				return err
			}
			return v.prunePolicy(arn, 1, remove)
		},
	}
	if !doc.Policy.BuiltIn() {
		d.Hint = "Saving adds a version. A policy has at most five, so the oldest may be deleted."
		d.MaySave, d.MayDelete = v.may("iam:CreatePolicyVersion", "", arn), v.may("iam:DeletePolicy", "", arn)
	}
	return d
}

// prunePolicy deletes the oldest versions until keep are left, the default among them, and then calls retry.
func (v *visit) prunePolicy(arn string, keep int, retry func() error) error {
	var list struct {
		Versions []struct {
			ID               string `xml:"VersionId"`
			IsDefaultVersion bool
		} `xml:"ListPolicyVersionsResult>Versions>member"`
	}
	if err := v.iam("ListPolicyVersions", &list, "PolicyArn", arn); err != nil {
		return err
	}
	left := len(list.Versions)
	for _, version := range slices.Backward(list.Versions) {
		if left > keep && !version.IsDefaultVersion {
			if err := v.iam("DeletePolicyVersion", nil, "PolicyArn", arn, "VersionId", version.ID); err != nil {
				return err
			}
			left--
		}
	}
	return retry()
}
