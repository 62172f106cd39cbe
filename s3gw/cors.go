package s3gw

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/s3"
)

// exposedByDefault are the response headers that pages read. Browsers ignore the * for a request with cookies.
var exposedByDefault = []string{"ETag", "Date", "Accept-Ranges", "Content-Range", "Content-Encoding", "Content-Disposition", "Location",
	"X-Amz-Version-Id", "X-Amz-Request-Id", "*"}

// allowOrigins returns rules that allow these origins everything.
func allowOrigins(origins []string) (rules []s3.CORSRule) {
	for _, origin := range origins {
		rules = append(rules, s3.CORSRule{Origins: []string{origin}, Methods: []string{"GET", "PUT", "POST", "DELETE", "HEAD"}, Headers: []string{"*"}, Expose: exposedByDefault})
	}
	return rules
}

func checkOrigins(origins []string) error {
	for _, origin := range origins {
		if origin == "" || strings.Count(origin, "*") > 1 {
			return fmt.Errorf("%q: want an origin such as https://app.example.com, with at most one *", origin)
		}
	}
	return nil
}

// corsRules returns the CORS rules of the bucket, or the gateway's if it has none or does not exist.
func (c *call) corsRules() ([]s3.CORSRule, error) {
	if c.bucket == "" {
		return c.s.defaultCORS, nil
	}
	doc, err := c.s.backend.Setting(c.ctx, string(c.bucket), settingCORS)
	if err != nil && s3.Classify(err).Code != s3.NoSuchBucket {
		return nil, err
	}
	if doc == nil {
		return c.s.defaultCORS, nil
	}
	return s3.ParseCORS(doc)
}

// allowOrigin finds the CORS headers of the answer to a page of another origin.
// They go out with errors too: without them the page could not read why. It runs
// before it is known who asks, and tells no more than a preflight. Rules that
// cannot be read allow nothing.
func (c *call) allowOrigin() {
	origin := c.header("Origin")
	if origin == "" {
		return
	}
	bucket, _, err := c.target()
	if err != nil {
		return
	}
	rules := c.s.defaultCORS
	if bucket != "" {
		a, err := c.s.backend.Access(c.ctx, string(bucket)) // from memory mostly, as nobody has paid for it yet
		if err == nil && a.Setting(settingCORS) != nil {
			rules, err = s3.ParseCORS(a.Setting(settingCORS))
		}
		if err != nil && s3.Classify(err).Code != s3.NoSuchBucket {
			return
		}
	}
	method := c.header("Access-Control-Request-Method") // also without a preflight, as on AWS
	if method == "" {
		method = c.r.Method
	}
	if headers, ok := s3.MatchCORS(rules, origin, method, nil); ok {
		c.cors = headers
		c.setCORS()
	}
}

func (c *call) setCORS() {
	for _, h := range c.cors {
		c.set(h.Name, h.Value)
	}
}

// varyByOrigin tells caches that a page of another origin gets an answer of its own. Without
// it a browser that has shown a picture gives its answer, which has no CORS headers, to a
// script that reads the same address.
func (c *call) varyByOrigin() {
	if c.header("Origin") != "" {
		return // see allowOrigin
	}
	if a, err := c.access(c.bucket); err == nil && (a.Setting(settingCORS) != nil || c.s.defaultCORS != nil) {
		c.set("Vary", s3.CORSVary)
	}
}

// preflight answers the question that browsers ask before a request of another
// origin. It is the one thing that nobody signs: it reads the CORS rules of the
// bucket and nothing else, and says the same for a bucket that does not exist.
func (c *call) preflight() error {
	if err := c.spendOnRequest(); err != nil {
		return err
	}
	if err := c.parseTarget(); err != nil {
		return err
	}
	origin, method := c.header("Origin"), cmp.Or(c.header("Access-Control-Request-Method"), http.MethodOptions)
	requested, err := s3.RequestedHeaders(c.r.Header)
	refuse := func(why string) error {
		kind := "BUCKET"
		if c.key != "" {
			kind = "OBJECT"
		}
		return s3.E(s3.AccessForbidden, why).With("Method", method).With("ResourceType", kind)
	}
	switch {
	case origin == "":
		return s3.E(s3.BadRequest, "Insufficient information. Origin request header needed.")
	case method != http.MethodOptions && !s3.IsCORSMethod(method): // without one, it counts whether the bucket has rules
		return s3.E(s3.BadRequest, "Invalid Access-Control-Request-Method: "+strings.ToValidUTF8(method, "?"))
	case err != nil:
		return err
	case c.bucket == "" && c.s.defaultCORS == nil:
		return refuse("")
	}
	rules, err := c.corsRules()
	if err != nil {
		return err
	}
	if len(rules) == 0 {
		return refuse("CORSResponse: CORS is not enabled for this bucket.")
	}
	if method == http.MethodOptions {
		return s3.E(s3.BadRequest, "Invalid Access-Control-Request-Method: null")
	}
	headers, ok := s3.MatchCORS(rules, origin, method, requested)
	if !ok {
		return refuse("")
	}
	c.cors = slices.Clip(headers)
	c.setCORS()
	return c.empty(http.StatusOK)
}
