package signon_test

import (
	"fmt"
	"testing"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
)

// newLimited returns the key of a member of staff, of an unlisted group, and of a group with a policy.
func newLimited(t *testing.T, group, document string) (*issuer, session.Credentials) {
	i := newStandard(t, standard)
	i.want(i.iam(root, "CreatePolicy", "PolicyName", "limit", "PolicyDocument", document), "<Arn>")
	i.cfg.OIDC.Policies["staff"], i.cfg.OIDC.Policies[group] = []string{"AmazonS3ReadOnlyAccess", "write"}, []string{"limit"}
	i.start(i.cfg)
	i.claim(group)
	return i, i.newKey()
}

func (i *issuer) claim(groups ...string) {
	i.with(func() { i.token["groups"] = append(groups, "staff", "choir") })
}

func TestOIDCGroupThatMayBeRenamed(t *testing.T) {
	const id = "0f8fad5b-d9cb-469f-a165-70867728950e"
	for name, c := range map[string]struct {
		group, document string
		after           []string
		want            string
	}{
		"renamed":       {"limited", denyPut, []string{"renamed"}, "rejected"},
		"leaves":        {"limited", denyPut, nil, "GetPut"},
		"joins another": {"limited", denyPut, []string{"limited", "other"}, "Get"},
		"listed by id":  {id, denyPut, []string{"other"}, "GetPut"},
		"only allows":   {"limited", allowWrites, []string{"renamed"}, "GetPut"},
	} {
		for _, noticedBy := range []string{"check", "sign-in"} {
			t.Run(name+"/"+noticedBy, func(t *testing.T) {
				i, key := newLimited(t, c.group, c.document)
				i.claim(c.after...)
				for range 3 {
					if noticedBy == "check" {
						i.checks(1)
					} else {
						_, err := i.signIn()
						if c.want == "rejected" {
							i.want(fmt.Sprint(err), "may have been renamed", "correct oidc.policies")
						}
					}
					i.pass(directory.CacheFor)
					i.can(c.want, key)
					if err := i.groupsStatus(); (err != nil) != (c.want == "rejected") {
						t.Errorf("the status has %v", err)
					}
				}
			})
		}
	}
}

// confirmMember imitates the sign-in of another member of the group.
func (i *issuer) confirmMember() {
	i.pass(time.Second)
	c := directory.Confirmation{Provider: i.cfg.OIDC.Issuer, Subject: "2", Name: "eve", Groups: []string{"limited"}, Policies: []string{"limit"}, Asked: i.now(), ValidFor: revokeWithin}
	must(i.users.SignOn(i.t.Context(), i.users.Operator(), c, session.Claims{}))
}

func TestPauseForAnOIDCGroupEnds(t *testing.T) {
	for name, c := range map[string]struct {
		remedy func(*issuer)
		want   string
	}{
		"the name returns":      {func(i *issuer) { i.claim("limited") }, "Get"},
		"another member has it": {(*issuer).confirmMember, "GetPut"},
		"the line is corrected": {func(i *issuer) {
			delete(i.cfg.OIDC.Policies, "limited")
			i.cfg.OIDC.Policies["renamed"] = []string{"limit"}
			i.start(i.cfg)
		}, "Get"},
	} {
		t.Run(name, func(t *testing.T) {
			i, key := newLimited(t, "limited", denyPut)
			i.confirmMember() // before the rename, so it proves nothing
			i.claim("renamed")
			i.checks(2)
			i.can("rejected", key)
			c.remedy(i)
			i.checks(1)
			i.can(c.want, key)
			if err := i.groupsStatus(); err != nil {
				t.Error(err)
			}
		})
	}
}
