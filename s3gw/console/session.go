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

	sessionFor     = 12 * time.Hour
	sessionIdleMax = 30 * time.Minute
	sessionsMax    = 1024
	formBytesMax   = 8 << 10
	// One address may fail a burst of sign-ins at once, and then one every ten seconds.
	attemptsBurst     = 10
	attemptsPerSecond = 0.1
)

// sessions are those that are open, by the value of their cookie.
type sessions struct {
	sync.Mutex
	open map[string]session
}

type session struct {
	// token is that of temporary credentials. owner is the access key, or the user who signed on.
	accessKey, token, owner string
	// secret and generation are those of the credential at the sign-in.
	secret, generation string
	until, used        time.Time
}

func (s session) over(now time.Time) bool {
	return !now.Before(s.until) || now.Sub(s.used) >= sessionIdleMax
}

// begin opens a session. If there are too many, the oldest of the owner with the most sessions
// ends, so that one user cannot sign out the others.
func (s *sessions) begin(fresh session, now time.Time) (cookie string) {
	s.Lock()
	defer s.Unlock()
	if s.open == nil {
		s.open = map[string]session{}
	}
	if len(s.open) >= sessionsMax {
		maps.DeleteFunc(s.open, func(_ string, one session) bool { return one.over(now) })
	}
	if len(s.open) >= sessionsMax {
		count := map[string]int{}
		for _, one := range s.open {
			count[one.owner]++
		}
		delete(s.open, slices.MinFunc(slices.Collect(maps.Keys(s.open)), func(a, b string) int {
			x, y := s.open[a], s.open[b]
			return cmp.Or(count[y.owner]-count[x.owner], x.until.Compare(y.until))
		}))
	}
	cookie = rand.Text()
	fresh.until, fresh.used = now.Add(sessionFor), now
	s.open[cookie] = fresh
	return cookie
}

// use returns a session unless it is over, and restarts its idle time.
func (s *sessions) use(cookie string, now time.Time) (one session, open bool) {
	s.Lock()
	defer s.Unlock()
	if one = s.open[cookie]; one.over(now) {
		delete(s.open, cookie)
		return session{}, false
	}
	one.used = now
	s.open[cookie] = one
	return one, true
}

func (s *sessions) end(cookie string) {
	s.Lock()
	defer s.Unlock()
	delete(s.open, cookie)
}

// errSignIn says that there is no session, or that its key is no longer valid.
var errSignIn = errors.New("sign in first")

// Without TLS, a stored page on another port of this host name can add a cookie for a longer path, which
// browsers send first. The visitor would then upload as that page's author.
var errSecondCookie = errors.New("the browser sent two session cookies, so another page of this host name has set one: delete the site's cookies and sign in again")

// errPermission is the error for a valid key that may not see the console.
var errPermission = errors.New("this key may not use the console: sign in with the root key of gateway.toml, or a user of its account that has the permission " + viewConsole)

// visitor returns whose session the request belongs to.
func (c *Console) visitor(w http.ResponseWriter, r *http.Request) (*visit, error) {
	cookies := r.CookiesNamed(cookieNameFor(c.Proxies.Of(r)))
	switch {
	case len(cookies) == 0:
		return nil, errSignIn
	case len(cookies) > 1:
		return nil, errSecondCookie
	}
	cookie := cookies[0]
	one, open := c.sessions.use(cookie.Value, c.Clock())
	if !open {
		return nil, errSignIn
	}
	id, current, err := c.lookup(r.Context(), one.accessKey, one.token)
	if errors.Is(err, errSignIn) || err == nil && !current.Continues(sigv4.Credential{Secret: one.secret, Generation: one.generation}) {
		known := iam.Examine(r.Context(), c.Credentials, one.accessKey, one.token)
		c.recordRejectedSession(r, one, known)
		if !known.Paused {
			c.sessions.end(cookie.Value)
		}
		return nil, errSignIn
	}
	if err != nil {
		return nil, err
	}
	operator := c.mayView(id, r)
	if !operator && c.Gateway == nil {
		c.sessions.end(cookie.Value)
		return nil, errSignIn
	}
	v := &visit{Console: c, w: w, r: r, query: r.URL.Query(), id: id, operator: operator, signer: sigv4.Signer{AccessKey: one.accessKey, Secret: one.secret, Token: one.token}}
	if c.Gateway != nil {
		v.signer.Region = c.Gateway.Region
	}
	return v, nil
}

// lookup returns for whom a key acts, errSignIn if there is no such key.
func (c *Console) lookup(ctx context.Context, accessKey, token string) (*iam.Identity, sigv4.Credential, error) {
	cred, err := c.Credentials.Lookup(ctx, accessKey, token)
	id, known := cred.Holder.(*iam.Identity)
	switch {
	case errors.Is(err, sigv4.ErrUnknownKey), errors.Is(err, sigv4.ErrInvalidToken), errors.Is(err, sigv4.ErrExpiredToken), err == nil && !known:
		return nil, cred, errSignIn
	case err != nil:
		return nil, cred, fmt.Errorf("the cluster cannot say now whether the key is good, but a root key can be used: %w", err)
	}
	return id, cred, nil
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
	return id.Judge(&policy.Request{Principal: id.Principal(), Action: action, Resource: resource, Hops: client.Unverified,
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
		c.showSignIn(w, r, http.StatusOK, "")
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	accessKey, secret := strings.TrimSpace(r.PostFormValue("key")), strings.TrimSpace(r.PostFormValue("secret"))
	client := c.Proxies.Of(r)
	cred, status, err := c.check(r, accessKey, secret, client)
	c.recordKeySignIn(r, accessKey, secret, status, err)
	if err != nil {
		c.Log.Warn("a sign-in to the console was rejected", "code", "s3gw-console-refused", "address", client.IP(), "error", err)
		c.showSignIn(w, r, status, err.Error())
		return
	}
	c.Log.Info("somebody signed in to the console", "access_key", accessKey, "address", client.IP())
	c.beginSession(w, client, session{accessKey: accessKey, owner: accessKey, secret: secret, generation: cred.Generation})
	http.Redirect(w, r, c.returnTo(r), http.StatusSeeOther)
}

func (c *Console) beginSession(w http.ResponseWriter, client peer.Client, s session) {
	http.SetCookie(w, cookie(c.sessions.begin(s, c.Clock()), client, int(sessionFor/time.Second)))
}

var errAttempts = errors.New("too many sign-ins from this address failed: wait a minute")

// check returns the credential that signs in, or why it may not and the status of that response.
func (c *Console) check(r *http.Request, accessKey, secret string, client peer.Client) (none sigv4.Credential, status int, err error) {
	now := c.Clock()
	if !c.attempts.May(client.IP(), now) {
		return none, http.StatusTooManyRequests, errAttempts
	}
	id, cred, err := c.lookup(r.Context(), accessKey, "")
	switch {
	case errors.Is(err, errSignIn), err == nil && !same(secret, cred.Secret):
		c.attempts.Failed(client.IP(), now)
		// Only somebody who has the secret learns that the key exists.
		if known := iam.Examine(r.Context(), c.Credentials, accessKey, ""); known.Reason != "" && known.Secret != "" && same(secret, known.Secret) {
			return none, http.StatusForbidden, errors.New(known.Reason + ": ask your administrator")
		}
		return none, http.StatusForbidden, errors.New("there is no such access key, or its secret is another one")
	case err != nil:
		return none, http.StatusServiceUnavailable, err
	case c.Gateway == nil && !c.mayView(id, r):
		return none, http.StatusForbidden, errPermission
	}
	return cred, 0, nil
}

// same compares secrets in constant time.
func same(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}

// signOut ends the session, if there is one.
func (c *Console) signOut(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost {
		client := c.Proxies.Of(r)
		for _, old := range r.CookiesNamed(cookieNameFor(client)) {
			c.sessions.end(old.Value)
		}
		http.SetCookie(w, cookie("", client, -1))
	}
	http.Redirect(w, r, signInPath, http.StatusSeeOther)
}

// cookie returns a cookie that scripts and other sites do not get. With TLS, it is never sent unencrypted.
func cookie(value string, client peer.Client, seconds int) *http.Cookie {
	return &http.Cookie{Name: cookieNameFor(client), Value: value, Path: "/", MaxAge: seconds, HttpOnly: true, Secure: client.Secure, SameSite: http.SameSiteStrictMode}
}

// cookieNameFor uses the prefix that keeps other hosts of the domain from setting the cookie, and also scripts,
// such as those of a stored page on S3's port of this host name. Browsers accept it only with TLS.
func cookieNameFor(client peer.Client) string {
	if client.Secure {
		return "__Host-Http-" + cookieName
	}
	return cookieName
}
