package console

import (
	"context"
	"errors"
	"html"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/sigv4"
)

const secret = "a secret"

// people are the holders of access keys; all have the same secret.
type people map[string]*iam.Identity

func (p people) Lookup(_ context.Context, key, _ string) (sigv4.Credential, error) {
	id := p[key]
	if id == nil {
		return sigv4.Credential{}, sigv4.ErrUnknownKey
	}
	return sigv4.Credential{Secret: secret, Account: id.Account.Canonical, Holder: id}, nil
}

var (
	home  = &iam.Account{ID: "111", Canonical: "home"}
	other = &iam.Account{ID: "222", Canonical: "other"}
)

// userWith may do what the statement allows.
func userWith(t *testing.T, name, statement string) *iam.Identity {
	t.Helper()
	p, err := policy.Parse([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Resource":"*",`+statement+`}}`), policy.Identity, "")
	if err != nil {
		t.Fatal(err)
	}
	return &iam.Identity{Kind: iam.User, Account: home, Name: name, ARN: "arn:aws:iam::111:user/" + name, Policies: []*policy.Policy{p}}
}

// fixture is a console with a clock and a cluster that the test sets.
type fixture struct {
	*Console
	t      *testing.T
	people people
	now    time.Time
	status health.Status
	hosts  []health.Host // nil: the quorum does not respond
	last   *topology.Map
	past   health.History
}

func (f *fixture) Status(context.Context) (health.Status, error)   { return f.status, nil }
func (f *fixture) Map() *topology.Map                              { return f.last }
func (f *fixture) History(context.Context) (health.History, error) { return f.past, nil }
func (f *fixture) Hosts(context.Context) ([]health.Host, error) {
	if f.hosts == nil {
		return nil, errors.New("nobody answers")
	}
	return f.hosts, nil
}

func start(t *testing.T) *fixture {
	f := &fixture{t: t, hosts: []health.Host{}, now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), people: people{"ROOT": iam.RootOf(home)}}
	f.Console = New(Options{Cluster: f, Credentials: f.people, Operator: home.Canonical, Clock: func() time.Time { return f.now }})
	return f
}

// ask sends a request as a browser does; a form is posted.
func (f *fixture) ask(target string, form url.Values, change ...func(*http.Request)) *http.Response {
	r := httptest.NewRequest(http.MethodGet, target, nil)
	if form != nil {
		r = httptest.NewRequest(http.MethodPost, target, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Sec-Fetch-Site", "same-origin")
	}
	for _, c := range change {
		c(r)
	}
	w := httptest.NewRecorder()
	f.ServeHTTP(w, r)
	return w.Result()
}

func text(t *testing.T, a *http.Response) string {
	t.Helper()
	var b strings.Builder
	if err := a.Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func keyForm(name, secret string) url.Values { return url.Values{"key": {name}, "secret": {secret}} }

// signIn returns what gives a request the session of a key.
func (f *fixture) signIn(name string) func(*http.Request) {
	f.t.Helper()
	a := f.ask(signInPath, keyForm(name, secret))
	if a.StatusCode != http.StatusSeeOther || len(a.Cookies()) != 1 {
		f.t.Fatalf("%s: %s", name, text(f.t, a))
	}
	return func(r *http.Request) { r.AddCookie(a.Cookies()[0]) }
}

// page returns a page as the root key sees it.
func (f *fixture) page(path string) string {
	f.t.Helper()
	a := f.ask(path, nil, f.signIn("ROOT"))
	if a.StatusCode != http.StatusOK {
		f.t.Fatalf("%s: %s", path, text(f.t, a))
	}
	return text(f.t, a)
}

func leadsToSignIn(a *http.Response) bool {
	path, _, _ := strings.Cut(a.Header.Get("Location"), "?"+nextField+"=")
	return path == signInPath
}

// TestNothingWithoutASession: whoever is not signed in is sent to the form, whatever he asks for.
func TestNothingWithoutASession(t *testing.T) {
	f := start(t)
	f.status.Cluster = "the-name"
	forged := func(r *http.Request) { r.AddCookie(&http.Cookie{Name: cookieName, Value: "x"}) }
	empty := func(r *http.Request) { r.AddCookie(&http.Cookie{Name: cookieName}) }
	over := f.signIn("ROOT")
	f.now = f.now.Add(sessionFor)
	out := f.signIn("ROOT")
	f.ask("/sign-out", url.Values{}, out)
	paths := []string{"/nothing", "/sign-in/", "//"}
	for _, p := range pages {
		paths = append(paths, p.path, p.path+"?follow")
	}
	for _, path := range paths {
		for name, session := range map[string]func(*http.Request){"none": func(*http.Request) {}, "forged": forged, "empty": empty, "over": over, "signed out": out} {
			a := f.ask(path, nil, session)
			if got := text(t, a); a.StatusCode != http.StatusSeeOther || !leadsToSignIn(a) || strings.Contains(got, "the-name") {
				t.Errorf("%s, %s session: %s", path, name, got)
			}
		}
	}
	if got := text(t, f.ask(signInPath, nil)); strings.Contains(got, "the-name") || !strings.Contains(got, "Access key") {
		t.Error(got)
	}
}

// TestWhoMaySignIn: the operator's root key and whom a policy allows.
func TestWhoMaySignIn(t *testing.T) {
	f := start(t)
	f.people["OTHER"] = iam.RootOf(other)
	f.people["ALL"] = userWith(t, "all", `"Action":"*"`)
	f.people["VIEW"] = userWith(t, "view", `"Action":"ashlar:ViewConsole"`)
	f.people["S3"] = userWith(t, "s3", `"Action":"s3:*"`)
	f.people["HERE"] = userWith(t, "here", `"Action":"*","Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}`) // where httptest is
	f.people["THERE"] = userWith(t, "there", `"Action":"*","Condition":{"IpAddress":{"aws:SourceIp":"198.51.100.0/24"}}`)
	for name, want := range map[string]int{"ROOT": 303, "OTHER": 403, "ALL": 303, "VIEW": 303, "S3": 403, "HERE": 303, "THERE": 403, "NOBODY": 403, "": 403} {
		a := f.ask(signInPath, keyForm(name, secret))
		if a.StatusCode != want || (len(a.Cookies()) == 1) != (want == 303) {
			t.Errorf("%s: %s", name, text(t, a))
		}
	}
	for _, wrong := range []string{"", "a secre", secret + "x", "A SECRET"} {
		if a := f.ask(signInPath, keyForm("ROOT", wrong)); a.StatusCode != 403 || len(a.Cookies()) != 0 {
			t.Errorf("secret %q: %s", wrong, text(t, a))
		}
	}
	session := f.signIn("VIEW")
	if a := f.ask("/", nil, session); a.StatusCode != 200 {
		t.Error(text(t, a))
	}
	f.people["VIEW"] = userWith(t, "view", `"Action":"s3:*"`)
	if a := f.ask("/", nil, session); a.StatusCode != http.StatusSeeOther {
		t.Errorf("its right was taken away: %s", text(t, a))
	}
	f.people["VIEW"] = userWith(t, "view", `"Action":"*"`)
	if a := f.ask("/", nil, session); a.StatusCode != http.StatusSeeOther {
		t.Errorf("the session is open again: %s", text(t, a))
	}
}

// TestGuessingIsStopped, but only for the address that guesses.
func TestGuessingIsStopped(t *testing.T) {
	f := start(t)
	for range attemptsBurst {
		if a := f.ask(signInPath, keyForm("ROOT", "x")); a.StatusCode != 403 {
			t.Fatal(text(t, a))
		}
	}
	if a := f.ask(signInPath, keyForm("ROOT", secret)); a.StatusCode != 429 {
		t.Error(text(t, a))
	}
	if a := f.ask(signInPath, keyForm("ROOT", secret), func(r *http.Request) { r.RemoteAddr = "192.0.2.99:1" }); a.StatusCode != 303 {
		t.Error(text(t, a))
	}
	f.now = f.now.Add(time.Minute)
	f.signIn("ROOT")
}

// TestOtherSitesPostNothing: their pages neither sign anybody in nor out.
func TestOtherSitesPostNothing(t *testing.T) {
	f := start(t)
	session := f.signIn("ROOT")
	foreign := func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }
	older := func(r *http.Request) {
		r.Header.Del("Sec-Fetch-Site")
		r.Header.Set("Origin", "https://other.example")
	}
	for _, from := range []func(*http.Request){foreign, older} {
		for _, path := range []string{signInPath, "/sign-out", "/"} {
			if a := f.ask(path, keyForm("ROOT", secret), session, from); a.StatusCode != 403 || len(a.Cookies()) != 0 {
				t.Errorf("%s: %s", path, text(t, a))
			}
		}
	}
	if a := f.ask("/", nil, session); a.StatusCode != 200 {
		t.Error("the session has ended")
	}
	if a := f.ask("/", url.Values{}, session); a.StatusCode != http.StatusMethodNotAllowed {
		t.Error("a page takes a form")
	}
}

func TestCookieAndHeaders(t *testing.T) {
	f := start(t)
	for target, secure := range map[string]bool{signInPath: false, "https://console.example" + signInPath: true} {
		c := f.ask(target, keyForm("ROOT", secret)).Cookies()[0]
		if !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Secure != secure || c.Domain != "" {
			t.Errorf("%s: %v", target, c)
		}
	}
	h := f.ask("/", nil, f.signIn("ROOT")).Header
	if !strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'; style-src 'self';") || h.Get("Cache-Control") != "no-store" {
		t.Error(h)
	}
}

// wild is a name that somebody chose to break a page.
const wild = `"><script>alert(1)</script><a href='javascript:x' style=x>&amp;{{.}}`

// wantText reports what a page has of wild names that is not text.
func wantText(t *testing.T, page string, times int) {
	t.Helper()
	if got := strings.Count(html.UnescapeString(page), wild); got < times {
		t.Errorf("the name is there %d times, want %d:\n%s", got, times, page)
	}
	for _, bad := range []string{"<script", "<a href='", "style=x>"} {
		if strings.Contains(page, bad) {
			t.Errorf("%s in the page:\n%s", bad, page)
		}
	}
}

func TestNamesAreText(t *testing.T) {
	f := start(t)
	f.status = health.Status{Verdict: health.Degraded, Cluster: wild, Moves: &health.Progress{Rebuilding: []string{wild}, Stalled: wild},
		Codes: []health.Code{{Code: health.DiskFailed, Subject: wild, Summary: wild, Next: "put a new drive in, then: ashlar disk replace " + wild}}}
	wantText(t, f.page("/"), 5)
	f.people[wild] = &iam.Identity{Kind: iam.User, Account: home, Name: wild, Policies: userWith(t, "x", `"Action":"*"`).Policies}
	wantText(t, text(t, f.ask("/nothing", nil, f.signIn(wild))), 1)
}

// TestOverviewSaysWhatStatusSays, word for word.
func TestOverviewSaysWhatStatusSays(t *testing.T) {
	f := start(t)
	f.status = health.Status{Verdict: health.Degraded, Cluster: "prod", Epoch: 7, Formed: true, Code: "4+2", Groups: 8,
		Disks: health.Count{Up: 23, Total: 24}, Hosts: health.Count{Up: 6, Total: 6}, Zones: health.Count{Up: 3, Total: 3},
		Capacity: health.Capacity{StoredBytes: 1 << 30, UsableBytes: 4 << 30, RawBytes: 6 << 30}, Reads: health.Survival{Disks: 1},
		Moves: &health.Progress{Rebuilding: []string{"b1/d02"}, Seats: 3, BytesDone: 1 << 20, BytesLeft: 3 << 20, BytesPerSecond: 1 << 20, SecondsLeft: 3},
		Codes: []health.Code{{Code: health.DiskFailed, Subject: "b1/d02", Summary: "b1/d02 failed.", Next: "journalctl -u ashlar-daemon on b1"},
			{Code: health.NearFull, Summary: "It is nearly full.", Next: "delete objects"}}}
	var printed strings.Builder
	if err := f.status.Render(&printed); err != nil {
		t.Fatal(err)
	}
	page := html.UnescapeString(strings.NewReplacer(`<code class="command">`, "", "</code>", "").Replace(f.page("/")))
	for line := range strings.Lines(printed.String()) {
		for _, part := range strings.Split(strings.TrimLeft(line, " !·"), "  ") {
			if part = strings.TrimSpace(part); !strings.Contains(page, part) {
				t.Errorf("the page lacks %q", part)
			}
		}
	}
	for _, want := range []string{"25 % of the capacity", "25 % of the data movement", `<rect width="25"`, "<b>warning</b>"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s", want)
		}
	}
}

func TestNextStep(t *testing.T) {
	for text, command := range map[string]string{
		"ashlar plan":                                                          "ashlar plan",
		"systemctl status ashlar-daemon on a1":                                 "systemctl status ashlar-daemon",
		"ashlar host remove a1, if it does not come back":                      "ashlar host remove a1",
		"put a new drive in its place, then on a1: ashlar disk replace a1/d02": "ashlar disk replace a1/d02",
		"smartctl -x on a1; replace it if the numbers grow":                    "smartctl -x",
		"delete objects: `ashlar gc status` says when":                         "ashlar gc status",
		"wait until it is empty":                                               "",
		"upgrade ashlar on b2":                                                 "",
		"":                                                                     "",
	} {
		if n := splitNext(text); n.Command != command || n.Before+n.Command+n.After != text {
			t.Errorf("%q: %+v", text, n)
		}
	}
}

// TestServe serves on a socket until its context ends.
func TestServe(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- start(t).Serve(ctx, ln, nil) }()
	a, err := http.Get("http://" + ln.Addr().String() + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if a.Request.URL.Path != signInPath || a.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", a.Request.URL, a.Status)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
