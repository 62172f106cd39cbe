package signon_test

import (
	"fmt"
	"testing"

	"ashlar/s3gw/internal/auth/signon"
)

const limitedDN = "cn=limited,ou=a,dc=test"

// denialSite has a listed group that takes PutObject from its members.
type denialSite struct {
	*site
	cfg signon.Config
}

func newDenialSite(t *testing.T, groupBase, document string) denialSite {
	s := denialSite{site: newSite(t)}
	s.want(s.iam(root, "CreatePolicy", "PolicyName", "limit", "PolicyDocument", document), "<Arn>")
	s.cfg = s.config()
	s.cfg.LDAP.GroupBase, s.cfg.LDAP.Policies[limitedDN] = groupBase, []string{"limit"}
	s.start(s.cfg)
	return s
}

// place gives the group a name, or deletes it. An empty id is not shown.
func (s denialSite) place(dn, id string, hasBob bool) {
	s.with(func() {
		s.tree.entries = map[string]attributes{"cn=readers,dc=test": {"member": {bobDN}}, "cn=writers,dc=test": {"member": {bobDN}}}
		s.bob["memberOf"], s.tree.gone = []string{"cn=readers,dc=test", "cn=writers,dc=test"}, nil
		if dn != limitedDN {
			s.tree.gone = []string{limitedDN, "ou=a,dc=test"}
		}
		if dn == "" {
			return
		}
		group := attributes{"entryUUID": {id}}
		s.tree.entries[dn] = group
		if hasBob {
			group["member"], s.bob["memberOf"] = []string{bobDN}, append(s.bob["memberOf"], dn)
		}
	})
}

func TestDenialSurvivesItsGroupsName(t *testing.T) {
	const renamed = "cn=renamed,ou=b,dc=test"
	for name, c := range map[string]struct {
		id, after           string
		wasMember, isMember bool
		want                string
	}{
		"member":                 {"7", renamed, true, true, "Get"},
		"joins afterwards":       {"7", renamed, false, true, "Get"},
		"leaves afterwards":      {"7", renamed, true, false, "GetPut"},
		"no member":              {"7", renamed, false, false, "GetPut"},
		"deleted or hidden":      {"7", "", true, false, "rejected"},
		"deleted, no member":     {"7", "", false, false, "rejected"}, // it looks like a hidden group that bob has joined
		"without id":             {"", renamed, true, true, "rejected"},
		"without id, joins then": {"", renamed, false, true, "rejected"},
	} {
		for _, groupBase := range []string{"", "dc=test"} {
			for _, noticedBy := range []string{"check", "sign-in"} {
				t.Run(fmt.Sprint(name, "/", groupBase, "/", noticedBy), func(t *testing.T) {
					s := newDenialSite(t, groupBase, denyPut)
					s.place(limitedDN, c.id, c.wasMember)
					key := s.keyOf("bob")
					s.place(c.after, c.id, c.isMember)
					s.start(s.cfg) // a gateway that has never seen the group
					for range 2 {
						if noticedBy == "check" {
							s.check()
						} else {
							response := s.sts("bob", password)
							if c.want == "rejected" {
								s.want(response, "has a denial", "correct ldap.policies")
							}
						}
						s.can(c.want, key)
						if err := s.groupsStatus(); (err != nil) != (c.want == "rejected") {
							t.Errorf("the status has %v", err)
						}
					}
					s.place(limitedDN, c.id, true)
					s.check()
					s.can("Get", key)
				})
			}
		}
	}
}

func TestGroupThatWasNeverSeen(t *testing.T) {
	const allow = `{"Effect":"Allow","Action":"s3:ListBucket","Resource":"*"}`
	for document, want := range map[string]string{
		denyPut: "has a denial",
		`{"Statement":[` + allow + `,{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}]}`: "has a denial",
		`{"Statement":[` + allow + `]}`: "<SessionToken>",
		allowWrites:                     "<SessionToken>",
	} {
		s := newDenialSite(t, "", document)
		s.place("cn=renamed,dc=test", "7", true)
		s.want(s.sts("bob", password), want)
	}
}

// groupsStatus returns what `ashlar status` would say about the groups.
func (s *site) groupsStatus() error { return s.service.GroupsJob(s.jobs).Turn(s.t.Context(), nil) }

func TestNewMemberOfAPartlyHiddenGroup(t *testing.T) {
	for name, c := range map[string]struct {
		groupBase string
		hide      func(denialSite)
		remedy    string
	}{
		"members":  {"dc=test", func(s denialSite) { delete(s.tree.entries[limitedDN], "member") }, "read the group's members"},
		"memberOf": {"", func(s denialSite) { s.bob["memberOf"] = s.bob["memberOf"][:2] }, "read memberOf"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDenialSite(t, c.groupBase, denyPut)
			s.place(limitedDN, "7", false)
			key := s.keyOf("bob")
			s.place(limitedDN, "7", true)
			s.with(func() { c.hide(s) })
			s.check()
			s.can("rejected", key)
			s.want(s.sts("bob", password), c.remedy)
			s.place(limitedDN, "7", true)
			s.check()
			s.can("Get", key)
		})
	}
}
