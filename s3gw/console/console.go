// Package console serves browsers. It shows operators the state of the cluster and, if it is
// given a Gateway, lets anybody with an access key work with their buckets and keys.
//
// Pages are rendered here with html/template, so names that users chose are always text. Only
// uploads need a script; the other one adds conveniences. Objects leave as attachments,
// or as previews that can run no script (preview.go).
//
// A request passes these steps:
//
//	origin    a POST from another origin is rejected; every change is a POST
//	session   without one there are the sign-in page and its stylesheet, nothing else
//	key       it is looked up each time, so a revoked key or secret ends the session
//	page      the table of pages in this file, or of routes in visit.go
//
// The pages about the cluster show all accounts. They need a root key of the operator's account,
// or a user of it with ashlar:ViewConsole. The routes have no authorization of their own, except
// for quotas and traffic: they send signed S3 and IAM requests to the gateway's handler
// (relay.go). What a page offers is decided by the gateway's authorizer (permissions.go).
// Sessions are in the memory of this gateway and end with it.
package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// Cluster is what the console asks the placement quorum.
type Cluster interface {
	Status(ctx context.Context) (health.Status, error)
	Hosts(ctx context.Context) ([]health.Host, error)
	History(ctx context.Context) (health.History, error)
	// Map returns the last map that was seen, nil if there was none.
	Map() *topology.Map
}

// Buckets are what the console asks the store.
type Buckets interface {
	ListBuckets(ctx context.Context, owner, prefix, after string, limit int) (buckets []store.Bucket, more bool, err error)
	BucketUsage(ctx context.Context, name string) (store.Usage, error)
}

// Identities know the accounts and their users, as a *directory.Directory does.
type Identities interface {
	FirstAccounts(ctx context.Context, limit int) []*iam.Account
	FindTenant(ctx context.Context, name string) (*directory.Tenant, error)
	List(ctx context.Context, a *iam.Account, sort directory.Sort, prefix, marker string, limit int) (list []*directory.Principal, next string, err error)
	Keys(ctx context.Context, a *iam.Account, user string) (ids []string, keys []*directory.AccessKey, err error)
}

// Options configure a console. A field is required unless its comment says otherwise.
type Options struct {
	Cluster    Cluster
	Buckets    Buckets
	Identities Identities
	// Credentials have an *iam.Identity as the holder of each key.
	Credentials sigv4.Credentials
	// Operator is the canonical id of the account whose keys may sign in.
	Operator string
	Proxies  peer.Proxies
	// BehindProxy rejects clients on other machines unless a trusted proxy reports HTTPS.
	BehindProxy bool
	// SignOn is nil without an identity provider.
	SignOn *signon.Service
	// Gateway is nil for a console that only shows the cluster to operators.
	Gateway *Gateway
	// Audit may be nil.
	Audit AuditLog
	// Clock is time.Now if nil, Log discards if nil.
	Clock func() time.Time
	Log   *slog.Logger
}

// Console serves the requests of browsers.
type Console struct {
	Options
	sessions   sessions
	completing turns // of requests that hold much in memory for a moment
	archiving  turns
	attempts   peer.Attempts
	signOns    peer.Attempts
	origin     *http.CrossOriginProtection
}

// New returns a console.
func New(o Options) *Console {
	if o.Clock == nil {
		o.Clock = time.Now
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return &Console{Options: o, origin: http.NewCrossOriginProtection(),
		signOns:  peer.Attempts{PerSecond: attemptsPerSecond, Burst: attemptsBurst},
		attempts: peer.Attempts{PerSecond: attemptsPerSecond, Burst: attemptsBurst}}
}

// page is a page that every console has. A page that is under another one is not in the menu.
type page struct {
	path, title, under string
	// show returns what the template of the page is given.
	show func(*visit, *http.Request) (any, error)
}

var pages = []page{
	{"/", "Overview", "", (*visit).overview},
	{"/racks", "Racks", "", (*visit).racks},
	{"/disks", "Disks", "", (*visit).disks},
	{"/disk", "Disk", "/disks", (*visit).disk},
	{"/room", "Capacity", "", (*visit).capacityPage},
	{"/events", "Events", "", (*visit).events},
	{bucketsPath, "Buckets", "", (*visit).buckets},
	{usersPath, "Users", "", (*visit).users},
}

// discloses are the requests whose results a page shows. A denial of one covers the page.
var discloses = map[string][]struct {
	action   string
	resource func(*iam.Identity) string
}{
	bucketsPath: {{"s3:ListAllMyBuckets", func(*iam.Identity) string { return allBuckets }}},
	usersPath:   {{"iam:ListUsers", allUsers}, {"iam:ListAccessKeys", allUsers}},
}

const allBuckets = "arn:aws:s3:::*"

func allUsers(id *iam.Identity) string { return iam.ARN(id.Account, "user", "/", "*") }

// follow is the query parameter that makes a page reload itself.
const follow = "follow"

// contentPolicy lets a page load its stylesheet and icons and post its own forms, and nothing more.
const contentPolicy = "default-src 'none'; style-src 'self'; img-src 'self' data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// ServeHTTP implements http.Handler.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin") // also on errors, or a stored page could tell them from objects
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if err := c.checkTransport(r); err != nil {
		http.Error(w, "The console needs HTTPS, but "+err.Error()+".", http.StatusForbidden)
		return
	}
	if err := c.origin.Check(r); err != nil {
		c.render(w, http.StatusForbidden, "error", frame{Title: "Refused", Error: "The request came from a page of another site."})
		return
	}
	switch r.URL.Path {
	case "/style.css", "/icons.css", "/logo.svg":
		serveAsset(w, r)
		return
	case signInPath:
		c.signIn(w, r)
		return
	case ldapPath, oidcPath, signon.CallbackPath, signon.MinIOCallbackPath:
		c.signOn(w, r)
		return
	case "/sign-out":
		c.signOut(w, r)
		return
	}
	v, err := c.visitor(w, r)
	switch {
	case errors.Is(err, errSignIn):
		http.Redirect(w, r, signInURL(r), http.StatusSeeOther)
	case errors.Is(err, errSecondCookie):
		c.render(w, http.StatusBadRequest, "error", frame{Title: "Two sessions", Error: err.Error()})
	case err != nil:
		c.render(w, http.StatusServiceUnavailable, "error", frame{Title: "Not now", Error: err.Error()})
	case c.Gateway != nil && (r.URL.Path == "/upload.mjs" || r.URL.Path == "/console.mjs"):
		serveAsset(w, r)
	case c.Gateway != nil && v.serveUser():
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		h.Set("Allow", "GET, HEAD")
		f := v.frame("Refused")
		f.Error = "Pages can only be read."
		c.render(w, http.StatusMethodNotAllowed, "error", f)
	default:
		v.show(r.URL.Path)
	}
}

// show responds with one of pages.
func (v *visit) show(path string) {
	c, w, r, f := v.Console, v.w, v.r, v.frame("Not found")
	f.Error = "There is no such page."
	for _, p := range pages {
		if p.path != path {
			continue
		}
		f.Title, f.Here, f.Error = p.title, cmp.Or(p.under, p.path), ""
		query := r.URL.Query()
		query.Del("done")
		if f.Follow = query.Has(follow); f.Follow {
			w.Header().Set("Refresh", "10")
			query.Del(follow)
		} else {
			query.Set(follow, "1")
		}
		f.Other = "?" + query.Encode()
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()
		var err error
		if f.Data, err = p.show(v, r.WithContext(ctx)); err != nil {
			if known, ok := errors.AsType[*failure](err); ok {
				v.fail(known)
				return
			}
			status := http.StatusServiceUnavailable
			if ashlar.Is(err, ashlar.NotFound) {
				status = http.StatusNotFound
			}
			f.Error = err.Error()
			c.render(w, status, "error", f)
			return
		}
		c.render(w, http.StatusOK, p.title, f)
		return
	}
	c.render(w, http.StatusNotFound, "error", f)
}

// render writes a page, or an error if it cannot be made.
func (c *Console) render(w http.ResponseWriter, status int, name string, f frame) {
	f.Now = c.Clock().UTC()
	var b bytes.Buffer
	if err := templates().ExecuteTemplate(&b, name, f); err != nil {
		c.Log.Error("a page of the console cannot be made", "code", "s3gw-console", "page", name, "error", err)
		http.Error(w, "This page cannot be made; the gateway's log says why.", http.StatusInternalServerError)
		return
	}
	if f.ForUsers() {
		w.Header().Set("Content-Security-Policy", contentPolicy+"; script-src 'self'; connect-src 'self'")
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = b.WriteTo(w) // a client that left is seen by the server
}

// The limits on browsers' connections.
const (
	connectionsMax = 64
	// userConnectionsMax is for a console that everybody may use, also for long transfers.
	userConnectionsMax = 2048
	headerBytesMax     = 32 << 10
	headerTimeout      = 10 * time.Second
	pageTimeout        = 15 * time.Second
	responseTimeout    = time.Minute
)

// Serve serves on ln, which it owns, until ctx ends. Without secure, connections are unencrypted.
func (c *Console) Serve(ctx context.Context, ln net.Listener, secure *tls.Config) error {
	connections := connectionsMax
	if c.Gateway != nil {
		connections = userConnectionsMax
	}
	ln = c.Proxies.Listen(ln, headerTimeout)
	if secure != nil {
		ln = tls.NewListener(ln, secure) // outermost, because the server checks for TLS by the type of the connection
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	srv := &http.Server{
		Handler: c, ReadHeaderTimeout: headerTimeout, ReadTimeout: responseTimeout, WriteTimeout: responseTimeout, IdleTimeout: responseTimeout,
		MaxHeaderBytes: headerBytesMax, Protocols: &protocols, ConnContext: peer.WithConn, ErrorLog: slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug),
	}
	fairshare.Guard(srv, connections)
	defer context.AfterFunc(ctx, func() { srv.Close() })()
	if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
