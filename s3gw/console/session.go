package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/sigv4"
)

const (
	signInPath = "/sign-in"
	cookieName = "ashlar-console"
	// viewConsole is what a policy has to allow a user.
	viewConsole = "ashlar:ViewConsole"

	sessionFor   = 12 * time.Hour
	sessionsMax  = 1024
	formBytesMax = 8 << 10
	// Of each address so many sign-ins may fail at once, and then one every ten seconds.
	attemptsBurst     = 10
	attemptsPerSecond = 0.1
)

// sessions are those that are open, by the value of their cookie.
type sessions struct {
	sync.Mutex
	open map[string]session
}

type session struct {
	accessKey string
	secret    string // the session ends when this is replaced
	until     time.Time
}

// begin opens a session. If there are too many, the oldest of the key with the most sessions
// ends, so that one user cannot sign out the others.
func (s *sessions) begin(accessKey, secret string, now time.Time) (cookie string) {
	s.Lock()
	defer s.Unlock()
	if s.open == nil {
		s.open = map[string]session{}
	}
	if len(s.open) >= sessionsMax {
		maps.DeleteFunc(s.open, func(_ string, one session) bool { return !now.Before(one.until) })
	}
	if len(s.open) >= sessionsMax {
		count := map[string]int{}
		for _, one := range s.open {
			count[one.accessKey]++
		}
		delete(s.open, slices.MinFunc(slices.Collect(maps.Keys(s.open)), func(a, b string) int {
			x, y := s.open[a], s.open[b]
			return cmp.Or(count[y.accessKey]-count[x.accessKey], x.until.Compare(y.until))
		}))
	}
	cookie = rand.Text()
	s.open[cookie] = session{accessKey, secret, now.Add(sessionFor)}
	return cookie
}

// find returns the access key of a session and its secret, empty if it is over.
func (s *sessions) find(cookie string, now time.Time) (accessKey, secret string) {
	s.Lock()
	defer s.Unlock()
	one := s.open[cookie]
	if !now.Before(one.until) {
		delete(s.open, cookie)
		return "", ""
	}
	return one.accessKey, one.secret
}

func (s *sessions) end(cookie string) {
	s.Lock()
	defer s.Unlock()
	delete(s.open, cookie)
}

// errSignIn says that there is no session, or that its key is not good any more.
var errSignIn = errors.New("sign in first")

// A stored page on another port of this host name can add a cookie for a longer path, which
// browsers send first. The visitor would then upload as that page's author.
var errSecondCookie = errors.New("the browser sent two session cookies, so another page of this host name has set one: delete the site's cookies and sign in again")

// errRight is the answer to a good key that may not see the console.
var errRight = errors.New("this key may not use the console: sign in with the root key of gateway.toml, or a user of its account that has the permission " + viewConsole)

// visitor returns whose session the request belongs to.
func (c *Console) visitor(w http.ResponseWriter, r *http.Request) (*visit, error) {
	cookies := r.CookiesNamed(cookieName)
	switch {
	case len(cookies) == 0:
		return nil, errSignIn
	case len(cookies) > 1:
		return nil, errSecondCookie
	}
	cookie := cookies[0]
	accessKey, secret := c.sessions.find(cookie.Value, c.Clock())
	if accessKey == "" {
		return nil, errSignIn
	}
	id, current, err := c.lookup(r.Context(), accessKey)
	operator := err == nil && c.mayView(id, r)
	if err == nil && (!same(secret, current) || !operator && c.Gateway == nil) {
		err = errSignIn
	}
	if err != nil {
		if errors.Is(err, errSignIn) {
			c.sessions.end(cookie.Value)
		}
		return nil, err
	}
	v := &visit{Console: c, w: w, r: r, query: r.URL.Query(), id: id, operator: operator, signer: sigv4.Signer{AccessKey: accessKey, Secret: secret}}
	if c.Gateway != nil {
		v.signer.Region = c.Gateway.Region
	}
	return v, nil
}

// lookup returns for whom a key acts, errSignIn if there is no such key.
func (c *Console) lookup(ctx context.Context, accessKey string) (*iam.Identity, string, error) {
	cred, err := c.Credentials.Lookup(ctx, accessKey, "")
	id, known := cred.Holder.(*iam.Identity)
	switch {
	case errors.Is(err, sigv4.ErrUnknownKey), errors.Is(err, sigv4.ErrInvalidToken), err == nil && !known:
		return nil, "", errSignIn
	case err != nil:
		return nil, "", fmt.Errorf("the cluster cannot say now whether the key is good, but a root key can be used: %w", err)
	}
	return id, cred.Secret, nil
}

// mayView reports whether somebody may see the console.
func (c *Console) mayView(id *iam.Identity, r *http.Request) bool {
	return c.Operator != "" && id.Account.Canonical == c.Operator && c.decide(id, r, viewConsole, allBuckets) == policy.Allow
}

// decide evaluates the policies of a visitor.
func (c *Console) decide(id *iam.Identity, r *http.Request, action, resource string) policy.Decision {
	client, now := c.Proxies.Of(r), c.Clock().UTC()
	about := map[string]string{
		"aws:sourceip": client.IP(), "aws:securetransport": strconv.FormatBool(client.Secure), "aws:useragent": r.UserAgent(),
		"aws:currenttime": now.Format(time.RFC3339), "aws:epochtime": strconv.FormatInt(now.Unix(), 10),
	}
	return id.Judge(&policy.Request{Principal: id.Principal(), Action: action, Resource: resource,
		Values: func(key string) []string {
			if v := about[key]; v != "" {
				return []string{v}
			}
			return id.Value(key)
		}})
}

// signIn shows the form, and begins a session for a key with its secret.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		c.render(w, http.StatusOK, "sign-in", frame{Title: "Sign in"})
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	accessKey, secret := strings.TrimSpace(r.PostFormValue("key")), strings.TrimSpace(r.PostFormValue("secret"))
	client := c.Proxies.Of(r)
	if status, err := c.check(r, accessKey, secret, client); err != nil {
		c.Log.Warn("a sign-in to the console was rejected", "code", "s3gw-console-refused", "address", client.IP(), "error", err)
		c.render(w, status, "sign-in", frame{Title: "Sign in", Error: err.Error()})
		return
	}
	c.Log.Info("somebody signed in to the console", "access_key", accessKey, "address", client.IP())
	http.SetCookie(w, cookie(c.sessions.begin(accessKey, secret, c.Clock()), client, int(sessionFor/time.Second)))
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// check returns why somebody may not sign in, with the status of that answer.
func (c *Console) check(r *http.Request, accessKey, secret string, client peer.Client) (int, error) {
	now := c.Clock()
	if !c.attempts.May(client.IP(), now) {
		return http.StatusTooManyRequests, errors.New("too many sign-ins from this address failed: wait a minute")
	}
	id, want, err := c.lookup(r.Context(), accessKey)
	switch {
	case errors.Is(err, errSignIn), err == nil && !same(secret, want):
		c.attempts.Failed(client.IP(), now)
		return http.StatusForbidden, errors.New("there is no such access key, or its secret is another one")
	case err != nil:
		return http.StatusServiceUnavailable, err
	case c.Gateway == nil && !c.mayView(id, r):
		return http.StatusForbidden, errRight
	}
	return 0, nil
}

// same compares secrets in a time that says nothing of them.
func same(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}

// signOut ends the session, if there is one.
func (c *Console) signOut(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost {
		if old, err := r.Cookie(cookieName); err == nil {
			c.sessions.end(old.Value)
		}
		http.SetCookie(w, cookie("", c.Proxies.Of(r), -1))
	}
	http.Redirect(w, r, signInPath, http.StatusSeeOther)
}

// cookie is one that scripts and other sites do not get; with TLS it never goes in the clear.
func cookie(value string, client peer.Client, seconds int) *http.Cookie {
	return &http.Cookie{Name: cookieName, Value: value, Path: "/", MaxAge: seconds, HttpOnly: true, Secure: client.Secure, SameSite: http.SameSiteStrictMode}
}
