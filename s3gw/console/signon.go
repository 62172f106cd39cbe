package console

import (
	"cmp"
	"crypto/rand"
	"net/http"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/s3"
)

const (
	ldapPath = signInPath + "/ldap"
	oidcPath = signInPath + "/oidc"
	// attemptSeconds is how long a user may stay at the provider's page.
	attemptSeconds = 15 * 60
)

// signInPage has the ways to sign in.
type signInPage struct {
	Label, OIDC string
	LDAP        bool
	// Keys unfolds the form for access keys.
	Keys bool
	// Next is the page that was requested.
	Next string
}

func (c *Console) showSignIn(w http.ResponseWriter, r *http.Request, status int, problem string) {
	label, site := c.SignOn.OIDC()
	next := c.requestedPage(r)
	// The link names the host that the provider returns to, because the cookie must be set there.
	page := signInPage{Label: label, OIDC: link(site+oidcPath, nextField, next), Next: next, LDAP: c.SignOn.HasLDAP(), Keys: problem != "" && r.URL.Path == signInPath}
	c.render(w, status, "sign-in", frame{Title: "Sign in", Error: strings.TrimSuffix(problem, "."), Data: page})
}

// signOn serves the paths of the identity providers.
func (c *Console) signOn(w http.ResponseWriter, r *http.Request) {
	label, _ := c.SignOn.OIDC()
	switch request := r.Method + " " + r.URL.Path; {
	case request == "POST "+ldapPath && c.SignOn.HasLDAP():
		c.signOnWithPassword(w, r)
	case request == "GET "+oidcPath && label != "":
		c.leaveForProvider(w, r)
	case r.Method == http.MethodGet && signon.IsCallback(r.URL.Path) && label != "":
		c.returnFromProvider(w, r)
	default:
		http.Redirect(w, r, signInPath, http.StatusSeeOther)
	}
}

func (c *Console) signOnWithPassword(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	login := strings.TrimSpace(r.PostFormValue("username"))
	if c.admit(w, r, "ldap", func(t signon.Terms) (signon.Session, error) {
		return c.SignOn.Password(r.Context(), login, r.PostFormValue("password"), t)
	}) {
		http.Redirect(w, r, c.returnTo(r), http.StatusSeeOther)
	}
}

func (c *Console) leaveForProvider(w http.ResponseWriter, r *http.Request) {
	secret := rand.Text()
	page, err := c.SignOn.Start(r.Context(), secret)
	if err != nil {
		f := failureOf(err)
		c.showSignIn(w, r, f.status, f.message)
		return
	}
	http.SetCookie(w, attemptCookie(secret+c.requestedPage(r), c.Proxies.Of(r), attemptSeconds))
	http.Redirect(w, r, page, http.StatusSeeOther)
}

func (c *Console) returnFromProvider(w http.ResponseWriter, r *http.Request) {
	secret, _ := c.attempt(r)
	http.SetCookie(w, attemptCookie("", c.Proxies.Of(r), -1))
	if c.admit(w, r, "oidc", func(t signon.Terms) (signon.Session, error) {
		return c.SignOn.Finish(r.Context(), secret, r.URL.Query(), t)
	}) {
		// A redirect would continue the provider's navigation, which carries no strict cookie.
		w.Header().Set("Refresh", "0; url="+c.returnTo(r))
		c.render(w, http.StatusOK, "signed-in", frame{Title: "Signed in", Data: c.returnTo(r)})
	}
}

// attempt returns the two parts of the attemptCookie. The page begins with a slash, which no secret has.
func (c *Console) attempt(r *http.Request) (secret, page string) {
	cookies := r.CookiesNamed(attemptCookie("", c.Proxies.Of(r), 0).Name)
	if len(cookies) != 1 {
		return "", ""
	}
	secret, _, _ = strings.Cut(cookies[0].Value, "/")
	return secret, cookies[0].Value[len(secret):]
}

// attemptCookie is also sent when the browser comes from the provider's site.
func attemptCookie(value string, client peer.Client, seconds int) *http.Cookie {
	c := cookie(value, client, seconds)
	c.Name, c.SameSite = c.Name+"-attempt", http.SameSiteLaxMode
	return c
}

// admit begins a session if authenticate succeeds, and otherwise responds with the reason.
func (c *Console) admit(w http.ResponseWriter, r *http.Request, method string, authenticate func(signon.Terms) (signon.Session, error)) bool {
	client := c.Proxies.Of(r)
	got, id, err := c.checkSignOn(r, client, authenticate)
	c.recordSignIn(r, method, got.User, id, err)
	if err != nil {
		c.Log.Warn("a sign-in to the console was rejected", "code", "s3gw-console-refused", "method", method, "user", got.User, "address", client.IP(), "error", err)
		f := failureOf(err)
		c.showSignIn(w, r, f.status, f.message)
		return false
	}
	c.Log.Info("somebody signed in to the console", "method", method, "user", id.Name, "address", client.IP())
	c.beginSession(w, client, session{accessKey: got.AccessKey, secret: got.SecretKey, token: got.Token, owner: id.ARN})
	return true
}

// checkSignOn counts failures apart from those of access keys, so that they never lock out the root key.
func (c *Console) checkSignOn(r *http.Request, client peer.Client, authenticate func(signon.Terms) (signon.Session, error)) (got signon.Session, id *iam.Identity, err error) {
	if !c.signOns.May(client.IP(), c.Clock()) {
		return got, nil, &failure{status: http.StatusTooManyRequests, message: errAttempts.Error()}
	}
	if got, err = authenticate(signon.Terms{Lifetime: sessionFor}); err != nil {
		if s3.Classify(err).Code.Status() < http.StatusInternalServerError {
			c.signOns.Failed(client.IP(), c.Clock())
		}
		return got, nil, err
	}
	switch id, _, err = c.lookup(r.Context(), got.AccessKey, got.Token); {
	case err == errSignIn:
		err = denied("You cannot sign in, because " + cmp.Or(iam.Examine(r.Context(), c.Credentials, got.AccessKey, got.Token).Reason, "your user has just changed") + ". Ask your administrator.")
	case err == nil && c.Gateway == nil && !c.mayView(id, r):
		err = denied("This console only shows the cluster, which needs the permission " + viewConsole + " in the root account.")
	}
	return got, id, err
}
