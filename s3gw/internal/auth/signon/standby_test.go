package signon_test

import (
	"net/url"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/standby/writegate"
)

// Signing on changes the user's row. What was issued at the primary works at a standby.
func TestSignOnAtAStandby(t *testing.T) {
	s := newSite(t)
	issued := slices.Concat(s.signOn("ann"), s.signOn("bob"))
	closed := writegate.Gate{}.Replace(writegate.Closed, 1)
	closed.ID = ashlar.RequestID(ashlar.NewID())
	if err := s.rows.Commit(t.Context(), 0, closed); err != nil {
		t.Fatal(err)
	}
	for _, c := range issued {
		if _, err := s.users.Lookup(t.Context(), c.AccessKey, c.Token); err != nil {
			t.Error(err)
		}
	}
	const advice = "Sign on at the primary site"
	s.want(s.sts("bob", password), advice)
	s.want(s.browse("/sign-in/ldap", url.Values{"username": {"bob"}, "password": {password}}), advice)
	query := s.authorize(must(s.service.Start(t.Context(), "cookie")))
	if _, err := s.service.Finish(t.Context(), "cookie", query, signon.Terms{Lifetime: time.Hour}); err == nil {
		t.Error("a user has signed on")
	} else {
		s.want(err.Error(), advice)
	}
	s.want(s.iam(issued[0], "CreateAccessKey"), "read-only standby")
}
