package console

import (
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/s3"
)

// principal is a user or a group. Kind is "User" or "Group", as in the names of IAM's actions.
type principal struct{ Kind, Name string }

// Noun is the kind in a sentence or a query.
func (p principal) Noun() string { return strings.ToLower(p.Kind) }

// URL is the principal's page.
func (p principal) URL() string {
	if p.Kind == "User" {
		return link(keysPath, "user", p.Name)
	}
	return link("/group", "group", p.Name)
}

func (p principal) section() string { return "/" + p.Noun() + "s" }

// action puts the kind in place of the star.
func (p principal) action(pattern string) string { return strings.Replace(pattern, "*", p.Kind, 1) }

// iamOn calls an action on a principal.
func (v *visit) iamOn(p principal, pattern string, result any, pairs ...string) error {
	return v.iam(p.action(pattern), result, append(pairs, p.Kind+"Name", p.Name)...)
}

// iamList is the result of any of IAM's listings of principals, and of what they have.
type iamList struct {
	Keys []struct {
		ID                     string `xml:"AccessKeyId"`
		Status                 string
		CreateDate, Expiration time.Time
	} `xml:"AccessKeyMetadata>member"`
	Attached []attachedPolicy `xml:"AttachedPolicies>member"`
	Inline   []string         `xml:"PolicyNames>member"`
	Users    []string         `xml:"Users>member>UserName"`
	Groups   []string         `xml:"Groups>member>GroupName"`
	Next     string           `xml:"Marker"`
}

type attachedPolicy struct{ PolicyName, PolicyArn string }

// iamPageMax is the longest page of IAM.
const iamPageMax = "1000"

// listOf returns a page of a listing. It is of the whole account if p has no name.
func (v *visit) listOf(p principal, pattern, after string) (iamList, error) {
	var doc struct {
		Result iamList `xml:",any"`
	}
	err := v.iamOn(p, pattern, &doc, "MaxItems", iamPageMax, "Marker", after)
	return doc.Result, err
}

func (v *visit) sectionOf(p principal, pattern, after string) section[iamList] {
	return sectionIf(v.may("iam:"+p.action(pattern), p.Name), func() (iamList, error) { return v.listOf(p, pattern, after) })
}

// principalPage has what the pages of users and groups share.
type principalPage struct {
	principal
	Attached, Inline section[iamList]
	// Available are the policies that the visitor may attach. With AskARN they cannot be listed.
	Available []managedPolicy
	AskARN    bool
	// Mapped says that the attached policies follow from the groups at an identity provider.
	Mapped bool
}

func (v *visit) principalPage(of principal) principalPage {
	p := principalPage{principal: of, Attached: v.sectionOf(of, "ListAttached*Policies", ""), Inline: v.sectionOf(of, "List*Policies", "")}
	if !v.Gateway.Writable || !p.Attached.Shown {
		return p
	}
	attach := "iam:" + of.action("Attach*Policy")
	var list policyList
	if !v.may("iam:ListPolicies") || v.iam("ListPolicies", &list, "MaxItems", iamPageMax) != nil || list.Next != "" {
		p.AskARN = v.may(attach, of.Name)
		return p
	}
	p.Available = slices.DeleteFunc(list.Policies, func(m managedPolicy) bool {
		return slices.Contains(p.Attached.Value.Attached, attachedPolicy{m.PolicyName, m.Arn}) || !v.may(attach, of.Name, m.Arn)
	})
	return p
}

// change serves the forms that users and groups share. user and group are those of a membership.
func (v *visit) change(p principal, user, group string) (err error) {
	switch action := v.field("action"); action {
	case p.action("Attach*Policy"), p.action("Detach*Policy"):
		err = v.iamOn(p, action, nil, "PolicyArn", v.field("policy"))
	case "AddUserToGroup", "RemoveUserFromGroup":
		err = v.iam(action, nil, "UserName", user, "GroupName", group)
	case p.action("Delete*"):
		return v.deletePrincipal(p)
	default:
		err = badRequest("The form names no action that the console knows.")
	}
	if err != nil {
		return err
	}
	return v.finish(p.URL(), "saved")
}

func (v *visit) deletePrincipal(p principal) error {
	if v.asks() {
		text := "Its access keys and inline policies are deleted too. Buckets and objects stay."
		if p.Kind == "Group" {
			text = "Its inline policies are deleted too. Its members stay, and its policies no longer apply to them."
		} else if u := (userRecord{}); v.iamOn(p, "GetUser", &u) == nil && u.SignOn != nil {
			text += " The person can sign in again while the identity provider allows it, and the denials and boundary that were added here are then gone."
		}
		v.r.PostForm.Set("all", "on")
		return v.confirm(confirmation{Title: "Delete this " + p.Noun() + "?", Names: []string{p.Name}, Text: text, Button: "Delete " + p.Noun()})
	}
	err := v.iamOn(p, "Delete*", nil)
	if hasCode(err, s3.DeleteConflict) && v.r.PostForm.Has("all") { // so the deletion itself is allowed
		if err = v.strip(p); err == nil {
			err = v.iamOn(p, "Delete*", nil)
		}
	}
	if err != nil {
		return err
	}
	return v.finish(p.section(), "deleted")
}

// strip removes all that a principal has. Keys and members go first, so that after an error
// nobody is left with a permission but without the denial that limited it. The sessions of
// single sign-on need no key: they end with the first policy that is detached.
func (v *visit) strip(p principal) (err error) {
	listings := []string{"ListAccessKeys", "ListAttached*Policies", "ListGroupsForUser"}
	if p.Kind == "Group" {
		listings = []string{"GetGroup", "ListAttached*Policies"}
	}
	remove := func(pattern, param, value string) {
		if err == nil {
			err = v.iamOn(p, pattern, nil, param, value)
		}
	}
	for _, listing := range append(listings, "List*Policies") {
		for l, more := (iamList{}), true; more && err == nil; more = l.Next != "" {
			l, err = v.listOf(p, listing, l.Next)
			for _, k := range l.Keys {
				remove("DeleteAccessKey", "AccessKeyId", k.ID)
			}
			for _, name := range l.Users {
				remove("RemoveUserFromGroup", "UserName", name)
			}
			for _, name := range l.Groups {
				remove("RemoveUserFromGroup", "GroupName", name)
			}
			for _, a := range l.Attached {
				remove("Detach*Policy", "PolicyArn", a.PolicyArn)
			}
			for _, name := range l.Inline {
				remove("Delete*Policy", "PolicyName", name)
			}
		}
	}
	return err
}
