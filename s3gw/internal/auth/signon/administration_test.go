package signon_test

import (
	"net/http"
	"net/url"
	"testing"

	"ashlar/s3gw/iam/directory"
)

func (s *site) signInAsRoot() {
	s.browse("/sign-in", url.Values{"key": {root.AccessKey}, "secret": {root.SecretKey}})
}

func TestAccessCheckKnowsOwnKeys(t *testing.T) {
	s := newSite(t)
	s.signOn("ann")
	s.signOn("bob")
	s.signInAsRoot()
	const question = "/check?user=bob&action=iam:CreateAccessKey&resource="
	s.want(s.browse(question+"bob", nil), ">Allowed<", "not to the user's access keys")
	s.want(s.browse(question+"ann", nil), ">Denied<")
}

func TestUsersPageShowsKeysThatStopped(t *testing.T) {
	s := newSite(t)
	s.signOn("bob")
	s.signInAsRoot()
	s.want(s.browse("/users", nil), "single sign-on: Active", "</code> active")
	s.pass(keyLifetime)
	s.signInAsRoot()
	s.want(s.browse("/users", nil), "single sign-on: Unconfirmed", "</code> expired")
}

func TestDeletingAUserLiftsNoDenial(t *testing.T) {
	s := newSite(t)
	own := s.signOn("bob")[0]
	s.iam(root, "CreateGroup", "GroupName", "blocked")
	s.iam(root, "PutGroupPolicy", "GroupName", "blocked", "PolicyName", "p", "PolicyDocument", `{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}`)
	s.iam(root, "AddUserToGroup", "GroupName", "blocked", "UserName", "bob")
	s.signInAsRoot()
	question, gateway := s.browse("/keys?user=bob", url.Values{"action": {"DeleteUser"}, "ask": {""}}), s.console.Gateway.Handler
	s.console.Gateway.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		gateway.ServeHTTP(w, r)
		if p, err := s.users.Get(t.Context(), s.users.Operator(), directory.User, "bob"); err == nil && len(p.Groups) > 0 && len(p.Attached) == 2 {
			s.can("", own)
		} else {
			s.can("rejected", own)
		}
	})
	s.want(s.browse("/keys?user=bob", url.Values{"action": {"DeleteUser"}, "all": {"on"}}), "done=deleted")
	s.want(question, "can sign in again")
}
