package console

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// sharePage is the form for a presigned URL, or the URL.
type sharePage struct {
	Bucket, Key, Version, Back string
	URL                        string
	Until                      time.Time
	// Guessed says that the endpoint is not configured.
	Guessed bool
}

// shareMax is the limit of Signature Version 4.
const shareMax = 7 * 24 * time.Hour

func (v *visit) share() error {
	t, err := v.object()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(strings.Split(t.key, "/"), func(s string) bool { return s == "." || s == ".." }) {
		return badRequest(`Browsers remove "." and ".." from a URL, so this object cannot be shared. Download it instead.`)
	}
	p := sharePage{Bucket: t.bucket, Key: t.key, Version: v.query.Get("version"), Back: folderURL(t.bucket, folderOf(t.key)), Guessed: v.Gateway.URL == ""}
	q := params("versionId", p.Version)
	if err := v.call(request{method: http.MethodHead, target: t, query: q}, nil); err != nil {
		f := failureOf(err)
		return &failure{f.status, f.code, "You cannot read this object, so a URL for it would not work: " + f.message}
	}
	if v.r.Method == http.MethodPost {
		valid, err := time.ParseDuration(v.r.PostFormValue("valid"))
		if err != nil || valid < time.Second || valid > shareMax {
			return badRequest("A presigned URL is valid for one second to seven days.")
		}
		u, now := t.url(), v.Clock()
		if u.Scheme, u.Host, err = v.Gateway.endpoint(v.r.Host); err != nil {
			return err
		}
		if !v.id.Expires.IsZero() {
			valid = max(min(valid, v.id.Expires.Sub(now)), time.Second)
		}
		p.URL, p.Until = v.signer.Presign(u, q, now, valid), now.Add(valid).UTC()
	}
	return v.page("share", "Share", p)
}

// endpoint returns the S3 endpoint as a browser spells it in the Host header, which is signed.
// console is the host by which the browser reached the console.
func (g *Gateway) endpoint(console string) (scheme, host string, err error) {
	u := &url.URL{Scheme: "http", Host: g.Listen}
	if g.Secure {
		u.Scheme = "https"
	}
	if g.URL != "" {
		if u, err = url.Parse(g.URL); err != nil {
			return "", "", err
		}
	} else if g.Secure || net.ParseIP(u.Hostname()).IsUnspecified() { // a certificate is for a name
		u.Host = net.JoinHostPort((&url.URL{Host: console}).Hostname(), u.Port())
	}
	return u.Scheme, strings.TrimSuffix(strings.ToLower(u.Host), map[string]string{"http": ":80", "https": ":443"}[u.Scheme]), nil
}
