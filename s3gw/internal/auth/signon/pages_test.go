package signon_test

import (
	"net/url"
	"testing"
)

func TestConsoleShowsASignedOnUser(t *testing.T) {
	s := newSite(t)
	key := s.signOn("bob")[1].AccessKey
	s.browse("/sign-in", url.Values{"key": {root.AccessKey}, "secret": {root.SecretKey}})
	const check = "/check?user=bob&action=iam:DeleteUser&resource=bob"
	s.want(s.browse("/keys?user=bob", nil), "Single sign-on", "readers", key, `"Expires"><time>`, "follow from the user")
	s.want(s.browse(check, nil), "No statement allows it")
	s.setGroups("other")
	s.pass(checkEvery)
	s.want(s.browse("/keys?user=bob", nil), ">Removed<")
	s.want(s.browse(check, nil), "no longer confirms")
}
