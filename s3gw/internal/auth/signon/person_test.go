package signon_test

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/store/row"
)

const (
	denyGet   = `{"Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*"}}`
	denyPut   = `{"Statement":{"Effect":"Deny","Action":"s3:PutObject","Resource":"*"}}`
	writeARN  = "arn:aws:iam::000000000001:policy/write"
	readerARN = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
)

// rename gives ann or bob another name at the provider.
func (s *site) rename(person, name string) {
	s.with(func() {
		if person == "ann" {
			s.claims["preferred_username"] = name
		} else {
			s.bob["uid"] = []string{name}
		}
	})
}

// signInAs renames ann or bob, and signs in.
func (s *site) signInAs(person, name string) (signon.Session, error) {
	s.rename(person, name)
	terms := signon.Terms{Lifetime: keyLifetime}
	if person == "bob" {
		return s.service.Password(s.t.Context(), name, password, terms)
	}
	return s.service.Finish(s.t.Context(), "cookie", s.authorize(must(s.service.Start(s.t.Context(), "cookie"))), terms)
}

func (s *site) keyAs(person, name string) session.Credentials {
	return s.credentials(s.iam(must(s.signInAs(person, name)).Credentials, "CreateAccessKey"))
}

// setSubject edits a user's row.
func (s *site) setSubject(user, subject string) {
	p := must(s.users.Get(s.t.Context(), s.users.Operator(), directory.User, user))
	p.External.Subject = subject
	key := fmt.Appendf(nil, "%cu%s%s", row.KindIdentity, must(hex.DecodeString(s.users.Operator().Canonical)), user)
	if err := s.rows.Commit(s.t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: key, Value: must(proto.Marshal(p))}}}); err != nil {
		s.t.Fatal(err)
	}
}

// duplicate makes the state that version 4 left after a rename: two users, each with a key.
func (s *site) duplicate(person, name string) []session.Credentials {
	old := s.keyAs(person, person)
	subject := must(s.users.Get(s.t.Context(), s.users.Operator(), directory.User, person)).External.Subject
	s.setSubject(person, "hidden")
	s.with(func() { s.time = s.time.Add(1) })
	second := s.keyAs(person, name)
	s.setSubject(person, subject)
	s.upgrade()
	return []session.Credentials{old, second}
}

// limits each take PutObject from a user.
var limits = map[string]func(s *site, user string){
	"inline policy": func(s *site, user string) {
		s.want(s.iam(root, "PutUserPolicy", "UserName", user, "PolicyName", "p", "PolicyDocument", denyPut), "Response")
	},
	"boundary": func(s *site, user string) {
		s.want(s.iam(root, "PutUserPermissionsBoundary", "UserName", user, "PermissionsBoundary", readerARN), "Response")
	},
	"group": func(s *site, user string) {
		s.iam(root, "CreateGroup", "GroupName", "limited")
		s.iam(root, "PutGroupPolicy", "GroupName", "limited", "PolicyName", "p", "PolicyDocument", denyPut)
		s.want(s.iam(root, "AddUserToGroup", "GroupName", "limited", "UserName", user), "Response")
	},
}

func TestRenameKeepsLimitsAndKeys(t *testing.T) {
	for name, limit := range limits {
		for _, noticedBy := range []string{"check", "sign-in"} {
			t.Run(name+" "+noticedBy, func(t *testing.T) {
				withBothProviders(t, func(s *site, person string) {
					all := s.signOn(person)
					limit(s, person)
					for _, name := range []string{"second", person} {
						s.rename(person, name)
						if noticedBy == "check" {
							s.check()
						} else {
							s.can("Get", must(s.signInAs(person, name)).Credentials)
						}
						s.wantUsers(name + " Active")
						s.can("Get", all[1])
						s.can("rejected", all[0])
					}
					s.want(s.stored(), "ashlar:RenameSignOnUser")
				})
			})
		}
	}
}

func TestUsersOfVersion4AreMerged(t *testing.T) {
	for name, limit := range limits {
		for _, limited := range [][]int{{0}, {1}, {0, 1}} {
			t.Run(fmt.Sprint(name, limited), func(t *testing.T) {
				withBothProviders(t, func(s *site, person string) {
					keys := s.duplicate(person, "second")
					for _, i := range limited {
						limit(s, []string{person, "second"}[i])
					}
					s.check()
					s.wantUsers("second Active")
					s.can("Get", keys...)
					if name == "group" { // and the counters are right
						s.want(s.iam(root, "GetGroup", "GroupName", "limited"), "user/sign-on/second")
						s.iam(root, "RemoveUserFromGroup", "GroupName", "limited", "UserName", "second")
						s.iam(root, "DeleteGroupPolicy", "GroupName", "limited", "PolicyName", "p")
						s.want(s.iam(root, "DeleteGroup", "GroupName", "limited"), "DeleteGroupResponse")
					}
					s.setGroups("other")
					s.check()
					s.can("rejected", keys...)
					s.want(s.iam(root, "DeletePolicy", "PolicyArn", writeARN), "DeletePolicyResponse")
				})
			})
		}
	}
}

func TestSignInMergesAnAliasOfVersion4(t *testing.T) {
	s := newSite(t)
	keys := s.duplicate("bob", "alias")
	s.with(func() { s.bob["uid"], s.tree.bobDN = []string{"alias", "bob"}, "cn=bob,dc=test" })
	for user, document := range map[string]string{"bob": denyPut, "alias": denyGet} {
		s.iam(root, "PutUserPolicy", "UserName", user, "PolicyName", "same", "PolicyDocument", document)
	}
	s.iam(root, "PutUserPermissionsBoundary", "UserName", "bob", "PermissionsBoundary", readerARN)
	s.iam(root, "PutUserPermissionsBoundary", "UserName", "alias", "PermissionsBoundary", writeARN)
	s.want(s.sts("alias", password), "different permissions boundaries")
	s.iam(root, "DeleteUserPermissionsBoundary", "UserName", "bob")
	s.can("", append(keys, s.credentials(s.sts("alias", password)))...)
	s.wantUsers("bob Active")
}

func TestRenameTakesNoName(t *testing.T) {
	withBothProviders(t, func(s *site, person string) {
		other := map[string]string{"ann": "bob", "bob": "ann"}[person]
		key := s.keyAs(person, "mine")
		s.iam(root, "CreateUser", "UserName", "local")
		must(s.signInAs(other, "former"))
		must(s.signInAs(other, "present"))
		for _, taken := range []string{"LOCAL", "Former", "present"} {
			if got := must(s.signInAs(person, taken)).User; got != "mine" {
				s.t.Errorf("%s gives the user %s", taken, got)
			}
			s.check()
			s.wantUsers("mine Active", "present Active")
		}
		for i := range 20 {
			must(s.signInAs(person, fmt.Sprint("name", i)))
		}
		s.wantUsers("name15 Active", "present Active")
		s.can("GetPut", key)
	})
}

func TestDenialsFollowARename(t *testing.T) {
	s := newSite(t)
	key := s.keyAs("bob", "bob")
	must(s.signInAs("bob", "rob"))
	who := must(s.users.Lookup(t.Context(), key.AccessKey, "")).Holder.(*iam.Identity)
	request := &policy.Request{Principal: who.Principal(), Action: "s3:GetObject", Resource: "arn:aws:s3:::b/k", Values: who.Value}
	const user, all = "arn:aws:iam::000000000001:user/sign-on/", `"Principal":"*","Condition":`
	for elements, want := range map[string]policy.Decision{
		`"Deny","Principal":{"AWS":"` + user + `bob"}`:                        policy.Deny,
		`"Deny","Principal":{"AWS":"` + user + `ann"}`:                        policy.None,
		`"Allow","Principal":{"AWS":"` + user + `bob"}`:                       policy.None,
		`"Deny","NotPrincipal":{"AWS":"` + user + `bob"}`:                     policy.Deny,
		`"Deny",` + all + `{"StringEquals":{"aws:username":"bob"}}`:           policy.Deny,
		`"Deny",` + all + `{"ArnLike":{"aws:PrincipalArn":"` + user + `b*"}}`: policy.Deny,
		`"Deny",` + all + `{"StringNotEquals":{"aws:username":"rob"}}`:        policy.None,
		`"Allow",` + all + `{"StringEquals":{"aws:username":"bob"}}`:          policy.None,
	} {
		text := `{"Statement":{"Action":"s3:*","Resource":"arn:aws:s3:::b/*","Effect":` + elements + `}}`
		if got := must(policy.Parse([]byte(text), policy.Bucket, "b")).Evaluate(request); got != want {
			t.Errorf("%s: %v, want %v", elements, got, want)
		}
	}
	const ofMinIO = `{"Version":"MinIO","Statement":[{"Effect":"Deny","Action":["s3:*"],"Resource":["arn:aws:s3:::*"],"Condition":{"StringEquals":{"ldap:username":["bob"]}}}]}`
	if got := must(policy.ParseMinIO([]byte(ofMinIO), policy.Identity, "")).Evaluate(request); got != policy.Deny {
		t.Errorf("with MinIO's rules: %v", got)
	}
}

func TestNamesThatIAMDoesNotAllow(t *testing.T) {
	long := strings.Repeat("x", 70)
	seen := map[string]bool{}
	for name, spelled := range map[string]string{"O'Brien": "o_brien", "o brien": "o_brien", "Jürgen": "jurgen", "Júrgen": "jurgen", `CORP\bob`: "corp_bob", "王芳": "__",
		long + "1": long[:55], long + "2": long[:55]} {
		user := must(directory.ExternalName(name))
		if !regexp.MustCompile("^"+spelled+"-[0-9a-f]{8}$").MatchString(user) || seen[user] {
			t.Errorf("%s is the user %s", name, user)
		}
		seen[user] = true
		withBothProviders(t, func(s *site, person string) {
			key := s.keyAs(person, name)
			s.check()
			s.can("GetPut", key)
			s.wantUsers(user + " Active")
		})
	}
	if !seen[must(directory.ExternalName("JU\u0308RGEN"))] {
		t.Error("letter case or composition changes the user name")
	}
}
