package signon_test

import (
	"context"
	"errors"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

const (
	password                              = " pass wörd&"
	checkEvery, revokeWithin, keyLifetime = 5 * time.Minute, 30 * time.Minute, 48 * time.Hour
	allowWrites                           = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"*"}}`
)

var root = session.Credentials{AccessKey: "ROOT", SecretKey: "secret"}

// plainKeys saves the tests the slow derivation of a fallback key.
type plainKeys struct{}

func (plainKeys) Seal(_ context.Context, _ store.EncryptionMode, _ string, key sse.Key, _ []byte) (string, []byte, error) {
	return "plain", key[:], nil
}

func (plainKeys) Open(_ context.Context, _ store.EncryptionMode, _ string, sealed, _ []byte) (sse.Key, error) {
	return sse.Key(sealed), nil
}

// site is a gateway with both providers, and a browser.
type site struct {
	*providers
	t       *testing.T
	cluster *topology.Map
	rows    meta.Store
	users   *directory.Directory
	service *signon.Service
	api     *api.Server
	console *console.Console
	jobs    *job.Runner
	workers []*job.Worker
	cookies map[string]*http.Cookie
}

func newSite(t *testing.T) *site {
	s := &site{providers: newProviders(t), t: t, rows: metatest.NewModel(), cookies: map[string]*http.Cookie{},
		cluster: &topology.Map{Epoch: 1, Level: topology.Level6, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 1)}}
	s.start(s.config())
	s.want(s.iam(root, "CreatePolicy", "PolicyName", "write", "PolicyDocument", allowWrites), "<Arn>")
	return s
}

func (p *providers) config() signon.Config {
	return signon.Config{KeyLifetime: keyLifetime,
		OIDC: &signon.OIDCConfig{Issuer: p.issuer, ClientID: "console", RedirectURL: "https://console.test" + signon.CallbackPath,
			Policies: signon.Policies{"readers": {"AmazonS3ReadOnlyAccess"}, "writers": {"write"}, "typo": {"missing"}}},
		LDAP: &signon.LDAPConfig{URLs: []string{p.ldapURL}, UserBase: "dc=test",
			Policies: signon.Policies{"cn=readers,dc=test": {"AmazonS3ReadOnlyAccess"}, "CN=Writers,DC=test": {"write"}}}}
}

func (s *site) start(cfg signon.Config) {
	maps, log := func() *topology.Map { return s.cluster }, slog.New(slog.DiscardHandler)
	accounts := must(iam.NewStatic(iam.KeyConfig{AccessKey: root.AccessKey, SecretKey: root.SecretKey}, nil))
	s.users = directory.New(s.rows, accounts, directory.Options{Clock: s.now, Sleep: s.passSecond, Maps: maps, Keys: plainKeys{}})
	s.service = signon.New(must(signon.Open(cfg, s.now)), s.users, log)
	s.api = api.New(s.users, nil, s.now)
	s.api.UseSignOn(s.service)
	backend := store.New(s.rows, nil, maps, store.Options{})
	s.t.Cleanup(backend.Close)
	s.jobs = backend.Jobs()
	s.workers = s.service.Workers(s.jobs)
	gateway := s3gw.New(s3gw.Options{Backend: backend, Credentials: s.users, Clock: s.now})
	s.console = console.New(console.Options{Buckets: backend, Identities: s.users, Credentials: s.users, Operator: iam.RootCanonical(), Clock: s.now, SignOn: s.service,
		Gateway: &console.Gateway{Handler: gateway.Handler(), Region: "us-east-1", Writable: true, Authorizer: gateway.Authorizer()}})
}

// pass advances the clock, and gives each job a turn.
func (s *site) pass(d time.Duration) (err error) {
	s.with(func() { s.time = s.time.Add(d) })
	for _, w := range s.workers {
		_, failure := w.Round(s.t.Context())
		err = errors.Join(err, failure)
	}
	return err
}

func (s *site) want(got string, texts ...string) string {
	s.t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			s.t.Fatalf("%q is missing in %s", text, got)
		}
	}
	return got
}

// iam returns the response of IAM or STS, or the error.
func (s *site) iam(as session.Credentials, action string, pairs ...string) string {
	form := url.Values{"Action": {action}}
	for i := 0; i < len(pairs); i += 2 {
		form.Set(pairs[i], pairs[i+1])
	}
	r := &api.Request{Form: []byte(form.Encode()), Sender: iam.Unknown, AccessKey: as.AccessKey, Service: "iam", Confidential: true, Value: func(string) []string { return nil }, Admitted: func() {}}
	if as.AccessKey != "" {
		r.Sender = must(s.users.Lookup(s.t.Context(), as.AccessKey, as.Token)).Holder.(*iam.Identity)
	}
	if action == "AssumeRole" || action == "GetSessionToken" {
		r.Service = "sts"
	}
	doc, err := s.api.Answer(s.t.Context(), r)
	if err != nil {
		return err.Error()
	}
	return string(doc)
}

func (s *site) credentials(doc string) session.Credentials {
	s.t.Helper()
	s.want(doc, "<AccessKeyId>")
	field := func(name string) string {
		_, rest, _ := strings.Cut(doc, "<"+name+">")
		value, _, _ := strings.Cut(rest, "<")
		return value
	}
	return session.Credentials{AccessKey: field("AccessKeyId"), Token: field("SessionToken")}
}

func (s *site) sts(login, password string, more ...string) string {
	return s.iam(session.Credentials{}, api.LDAPAction, append(more, "LDAPUsername", login, "LDAPPassword", password)...)
}

// signOn returns a session of a day, an access key, and temporary credentials from that key.
func (s *site) signOn(user string) []session.Credentials {
	var own session.Credentials
	if user == "bob" {
		own = s.credentials(s.sts(user, password, "DurationSeconds", "86400"))
	} else {
		query := s.authorize(must(s.service.Start(s.t.Context(), "cookie")))
		own = must(s.service.Finish(s.t.Context(), "cookie", query, signon.Terms{Lifetime: 24 * time.Hour})).Credentials
	}
	key := s.credentials(s.want(s.iam(own, "CreateAccessKey"), "<Expiration>"))
	return []session.Credentials{own, key, s.credentials(s.iam(key, "GetSessionToken"))}
}

// authorize returns the query with which the provider sends a browser back.
func (s *site) authorize(page string) url.Values {
	query := must(url.Parse(page)).Query()
	s.with(func() { s.authorization = query })
	return url.Values{"code": {"c"}, "state": query["state"]}
}

// can checks that credentials may "Get", "Put" or "GetPut", or are "rejected".
func (s *site) can(want string, all ...session.Credentials) {
	s.t.Helper()
	for i, c := range all {
		got := ""
		switch cred, err := s.users.Lookup(s.t.Context(), c.AccessKey, c.Token); err {
		case sigv4.ErrUnknownKey, sigv4.ErrInvalidToken, sigv4.ErrExpiredToken:
			got = "rejected"
		default:
			id := must(cred, err).Holder.(*iam.Identity)
			for _, verb := range []string{"Get", "Put"} {
				if id.Judge(&policy.Request{Principal: id.Principal(), Action: "s3:" + verb + "Object", Resource: "arn:aws:s3:::b/k", Values: id.Value}) == policy.Allow {
					got += verb
				}
			}
		}
		if got != want {
			s.t.Fatalf("credentials %d: %q, want %q", i, got, want)
		}
	}
}

// browse returns the target of a redirect, or else the page. It posts a form.
func (s *site) browse(target string, form url.Values) string {
	r, w := httptest.NewRequest(http.MethodGet, target, strings.NewReader(form.Encode())), httptest.NewRecorder()
	if form != nil {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for _, c := range s.cookies {
		r.AddCookie(c)
	}
	s.console.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		s.cookies[c.Name] = c
		if c.MaxAge < 0 {
			delete(s.cookies, c.Name)
		}
	}
	if w.Code == http.StatusSeeOther {
		return w.Header().Get("Location")
	}
	return html.UnescapeString(w.Body.String())
}

// stored returns the values of all rows.
func (s *site) stored() (all string) {
	for _, r := range must(s.rows.Scan(s.t.Context(), ashlar.ShardID(0), meta.ScanRequest{Start: []byte{1}, End: []byte{255}, Limit: 1000})).Rows {
		all += string(r.Value)
	}
	return all
}
