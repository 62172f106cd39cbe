package signon_test

import (
	"net/url"
	"testing"

	"ashlar/s3gw/internal/auth/signon"
)

func TestConsoleReturnsToTheRequestedPage(t *testing.T) {
	withBothProviders(t, func(s *site, user string) {
		const page = "/files?bucket=b&prefix=a%2F"
		s.want(s.browse(s.browse(page, nil), nil), `href="https://console.test/sign-in/oidc?next=`+url.QueryEscape(page)+`"`, `name="next" value="`+page+`"`)
		for next, want := range map[string]string{page: page, "//other.test/": "/"} {
			if user == "ann" {
				callback := s.authorize(s.browse("/sign-in/oidc?next="+url.QueryEscape(next), nil))
				s.want(s.browse(signon.CallbackPath+"?"+callback.Encode(), nil), `href="`+want+`">Continue`)
			} else if got := s.browse("/sign-in/ldap", url.Values{"username": {user}, "password": {password}, "next": {next}}); got != want {
				s.t.Errorf("%s leads to %s", next, got)
			}
		}
	})
}
