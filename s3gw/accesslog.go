package s3gw

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/reports/accesslog"
)

// logAccess adds a request that is over to the access log, if its bucket has one.
func (c *call) logAccess() {
	a := c.known[c.bucket]
	if a == nil || a.logging == nil || c.who == nil || c.route == nil {
		return
	}
	now := c.s.now().UTC()
	c.s.accessLog.Add(a.Access, c.logRecord(a, now), now)
}

// RunAccessLog delivers the access logs of buckets until ctx ends, and then what is
// left.
func (s *Server) RunAccessLog(ctx context.Context) { s.accessLog.Run(ctx) }

// logRecord is the line of a request.
func (c *call) logRecord(a *access, now time.Time) []byte {
	requester := c.who.ARN
	switch c.who.Kind {
	case iam.Anonymous:
		requester = ""
	case iam.Root:
		requester = c.who.Account.Canonical
	}
	code := ""
	if c.failed != nil {
		code = c.failed.Code.String()
	}
	version := c.w.Header().Get("X-Amz-Version-Id")
	if version == "" {
		version = c.query.Value("versionId")
	}
	signature, auth := "SigV4", "AuthHeader"
	if c.auth.Version2 {
		signature = "SigV2"
	}
	switch {
	case c.who.Kind == iam.Anonymous:
		signature, auth = "", ""
	case c.auth.Presigned:
		auth = "QueryString"
	case c.form != nil:
		auth = "POST"
	}
	tlsVersion := ""
	if c.client.TLSVersion != "" {
		tlsVersion = "TLSv" + c.client.TLSVersion
	}
	turnaround := ""
	if !c.answered.IsZero() {
		turnaround = millis(c.answered.Sub(c.started))
	}
	var l accesslog.Record
	l.Plain(a.Owner, string(c.bucket))
	l.Time(now)
	l.Plain(c.client.IP(), requester, c.id, c.route.logName(c), escaped(string(c.key)))
	l.Quoted(c.r.Method + " " + accesslog.RedactURI(c.r.RequestURI) + " " + c.r.Proto)
	l.Plain(strconv.Itoa(c.status), code, positive(c.bytesOut), positive(c.objectBytes), millis(time.Since(c.started)), turnaround)
	l.QuotedWord(c.r.Referer()) // tools for these logs take none with a space
	l.Quoted(c.r.UserAgent())
	l.Plain(version, c.s.hostID, signature, c.client.Cipher, auth, c.r.Host, tlsVersion, "", "", c.s.region)
	return l.Line()
}

func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func positive(n int64) string {
	if n <= 0 {
		return ""
	}
	return strconv.FormatInt(n, 10)
}

// logNames are the last words of operations that are not those of their subresource.
var logNames = map[string]string{
	"delete": "MULTI_OBJECT_DELETE", "list-type": "BUCKET", "versions": "BUCKETVERSIONS", "policy": "BUCKETPOLICY", "logging": "LOGGING_STATUS",
	"publicAccessBlock": "PUBLIC_ACCESS_BLOCK", "ownershipControls": "OWNERSHIP_CONTROLS", "requestPayment": "REQUEST_PAYMENT",
	"policyStatus": "BUCKETPOLICYSTATUS", "object-lock": "OBJECT_LOCK_CONFIGURATION", "legal-hold": "OBJECT_LOCK_LEGALHOLD", "retention": "OBJECT_LOCK_RETENTION",
}

// logName is the operation as S3's access logs call it.
func (r *route) logName(c *call) string {
	if c.site != nil {
		return "WEBSITE." + c.r.Method + ".OBJECT"
	}
	what := map[target]string{onService: "SERVICE", onBucket: "BUCKET", onObject: "OBJECT"}[r.on]
	switch {
	case r.sub == "uploadId" && r.method == http.MethodPut:
		what = "PART"
	case r.sub == "uploadId":
		what = "UPLOAD"
	case r.sub == "tagging" && r.on == onObject:
		what = "OBJECT_TAGGING"
	case logNames[r.sub] != "":
		what = logNames[r.sub]
	case r.sub != "":
		what = strings.ToUpper(strings.ReplaceAll(r.sub, "-", "_"))
	}
	method := r.method
	if r.copy {
		method = "COPY"
	}
	return "REST." + method + "." + what
}
