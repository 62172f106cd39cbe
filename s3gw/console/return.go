package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ashlar/s3gw/internal/auth/signon"
)

const (
	// nextField carries the requested page through a sign-in.
	nextField = "next"
	// nextBytesMax fits into a cookie, and into the sign-in form when it is encoded once more.
	nextBytesMax = 3500
)

// signInURL is where a request without a session leads. A form cannot be sent again, so its page is opened.
func signInURL(r *http.Request) string {
	wanted := r.URL
	if r.Method == http.MethodPost {
		var err error
		if wanted, err = url.Parse(r.Referer()); err != nil {
			return signInPath
		}
	}
	return link(signInPath, nextField, ownPage(wanted.RequestURI()))
}

// requestedPage returns the page that a request of the sign-in carries, or "".
func (c *Console) requestedPage(r *http.Request) string {
	if signon.IsCallback(r.URL.Path) {
		_, next := c.attempt(r)
		return ownPage(next)
	}
	return ownPage(r.FormValue(nextField))
}

// returnTo is where a sign-in leads.
func (c *Console) returnTo(r *http.Request) string { return cmp.Or(c.requestedPage(r), "/") }

// ownPage returns "" unless the path is exactly that of a page, so no spelling can lead to another
// site. The result is safe in a header and in a cookie.
func ownPage(target string) string {
	path, query, _ := strings.Cut(target, "?")
	if path == downloadPath || path == previewPath { // a download would leave the sign-in page on the screen
		path = objectPath
	}
	if !slices.ContainsFunc(pages, func(p page) bool { return p.path == path }) &&
		!slices.ContainsFunc(routes, func(r route) bool { return r.method == http.MethodGet && r.path == path }) {
		return ""
	}
	safe := []byte(path)
	if query != "" {
		safe = append(safe, '?')
	}
	for _, c := range []byte(query) {
		if c <= ' ' || c > '~' || strings.IndexByte(`"#',;<>\`, c) >= 0 {
			safe = fmt.Appendf(safe, "%%%02X", c)
		} else {
			safe = append(safe, c)
		}
	}
	if string(safe) == "/" || len(safe) > nextBytesMax {
		return ""
	}
	return string(safe)
}
