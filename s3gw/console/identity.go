package console

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/iam"
)

// userList is a page of the users of the visitor's account.
type userList struct {
	Users []struct {
		UserName   string
		CreateDate time.Time
	} `xml:"ListUsersResult>Users>member"`
	Next string `xml:"ListUsersResult>Marker"`
}

func (v *visit) people() error {
	var list userList
	if err := v.iam("ListUsers", &list, "MaxItems", strconv.Itoa(entriesMax), "Marker", v.query.Get("after")); err != nil {
		return err
	}
	return v.page("people", "Manage users", list)
}

func (v *visit) createUser() error {
	name := strings.TrimSpace(v.r.PostFormValue("name"))
	if err := v.iam("CreateUser", nil, "UserName", name); err != nil {
		return err
	}
	return v.redirect(userURL(name))
}

func userURL(name string) string { return keysPath + "?user=" + url.QueryEscape(name) }

// userPage shows a user's access keys and policies. The visitor may be allowed to see only one
// of them.
type userPage struct {
	Name string `xml:"-"`
	Keys []struct {
		ID         string `xml:"AccessKeyId"`
		Status     string
		CreateDate time.Time
	} `xml:"ListAccessKeysResult>AccessKeyMetadata>member"`
	Attached  []struct{ PolicyName, PolicyArn string } `xml:"ListAttachedUserPoliciesResult>AttachedPolicies>member"`
	Available []struct{ PolicyName, Arn string }       `xml:"ListPoliciesResult>Policies>member"`

	KeysError, PoliciesError error `xml:"-"`
	// Own is the visitor's own page.
	Own bool `xml:"-"`
}

// user returns the user that the query names, or the visitor, and marks the page's section.
func (v *visit) user() (name string, own bool, err error) {
	self := ""
	if v.id.Kind == iam.User {
		self = v.id.Name
	}
	if name = cmp.Or(v.query.Get("user"), self); name != self || name == "" {
		v.section = peoplePath
	}
	if name == "" {
		err = badRequest("Root keys are set in gateway.toml. Create a user to get more access keys.")
	}
	return name, name == self, err
}

func (v *visit) keys() (err error) {
	var p userPage
	if p.Name, p.Own, err = v.user(); err != nil {
		return err
	}
	p.KeysError = v.iam("ListAccessKeys", &p, "UserName", p.Name)
	p.PoliciesError = v.iam("ListAttachedUserPolicies", &p, "UserName", p.Name)
	if p.PoliciesError == nil && v.Gateway.Writable {
		_ = v.iam("ListPolicies", &p, "MaxItems", "1000") // without the list, the form asks for an ARN
	}
	return v.page("user", "User "+p.Name, p)
}

// newKey is shown once.
type newKey struct {
	ID     string `xml:"CreateAccessKeyResult>AccessKey>AccessKeyId"`
	Secret string `xml:"CreateAccessKeyResult>AccessKey>SecretAccessKey"`
	User   string `xml:"CreateAccessKeyResult>AccessKey>UserName"`
}

// changeUser serves the forms of a user's page.
func (v *visit) changeUser() error {
	name, _, err := v.user()
	if err != nil {
		return err
	}
	form, next := v.r.PostFormValue, userURL(name)
	switch action := form("action"); action {
	case "CreateAccessKey":
		var key newKey
		if err := v.iam(action, &key, "UserName", name); err != nil {
			return err
		}
		return v.page("new-key", "New access key", key)
	case "UpdateAccessKey", "DeleteAccessKey":
		err = v.iam(action, nil, "UserName", name, "AccessKeyId", form("key"), "Status", form("status"))
	case "AttachUserPolicy", "DetachUserPolicy":
		err = v.iam(action, nil, "UserName", name, "PolicyArn", strings.TrimSpace(form("policy")))
	case "DeleteUser":
		err, next = v.iam(action, nil, "UserName", name), peoplePath
	default:
		err = badRequest("The form names no action that the console knows.")
	}
	if err != nil {
		return err
	}
	return v.redirect(next)
}
