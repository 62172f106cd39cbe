package oidc

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"
)

func TestRefreshWithoutAResponse(t *testing.T) {
	stop := make(chan struct{})
	silent := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-stop }))
	defer silent.Close()
	defer close(stop)
	c := NewClient(ClientConfig{Issuer: silent.URL, Secret: func() (string, error) { return "", nil }}, time.Now)
	c.discovered.Store(&discovery{Token: silent.URL, until: time.Now().Add(time.Hour)})

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Refresh(ctx, "1", "token"); err == nil || errors.Is(err, ErrGrant) {
		t.Errorf("after the deadline: %v", err)
	}
}

// The UserInfo endpoint of some providers never has the groups.
func TestGroupsAreNotEmptyWithoutAnIDToken(t *testing.T) {
	info := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"sub":"1","name":"ann"}`)) }))
	defer info.Close()
	c := NewClient(ClientConfig{Issuer: info.URL, NameClaim: "name", GroupsClaim: "roles", OmitsEmptyGroups: true}, time.Now)
	c.discovered.Store(&discovery{UserInfo: info.URL})
	for _, idToken := range []map[string]any{nil, {"sub": "1"}} {
		if u, err := c.user(t.Context(), &oauth2.Token{}, "1", idToken); err != nil || (u.GroupsProblem == "") != (idToken != nil) {
			t.Errorf("with the ID token %v: %+v, %v", idToken, u, err)
		}
	}
}

func TestTheAudienceIsTheClientWithoutAnIDToken(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(map[string]string{"/token": `{"access_token":"a"}`, "/info": `{"sub":"1","name":"ann"}`}[r.URL.Path]))
	}))
	defer provider.Close()
	c := NewClient(ClientConfig{Issuer: provider.URL, ID: "app", NameClaim: "name", GroupsClaim: "aud",
		Secret: func() (string, error) { return "", nil }}, time.Now)
	for _, info := range []string{provider.URL + "/info", ""} {
		c.discovered.Store(&discovery{Token: provider.URL + "/token", UserInfo: info, until: time.Now().Add(time.Hour)})
		if u, err := c.Refresh(t.Context(), "1", "token"); err != nil || !slices.Equal(u.Groups, []string{"app"}) || u.GroupsProblem != "" {
			t.Errorf("with the UserInfo endpoint %q: %+v, %v", info, u, err)
		}
	}
}

func TestOnlyGoogleMayOmitTheScheme(t *testing.T) {
	for host, valid := range map[string]bool{"accounts.google.com": true, "id.example.com": false} {
		c := &claims{Claims: jwt.Claims{Issuer: host, Subject: "1", Audience: []string{"a"}, Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour))}}
		if _, err := New(nil, time.Now).judge(c, "https://"+host, []string{"a"}); (err == nil) != valid {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestOnlyAnUnencryptedIssuerMayHaveUnencryptedEndpoints(t *testing.T) {
	for _, c := range []struct {
		issuer            string
		unencrypted, want bool
	}{{"http://id.test", true, true}, {"http://localhost", false, false}, {"https://id.test", true, false}} {
		client := NewClient(ClientConfig{Issuer: c.issuer, Unencrypted: c.unencrypted}, time.Now)
		if client.verifier.mayAsk("http://id.test/token") != c.want {
			t.Errorf("%+v", c)
		}
	}
}
