package s3gw

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

const settingAudit = store.AuditSetting

// changes reports whether a route can change anything but objects. A new one counts by its method.
func (r *route) changes() bool {
	return r.method != http.MethodGet && r.method != http.MethodHead && r.on != onObject &&
		r.op != "PostObject" && r.op != "DeleteObjects" && r.op != opBulkWrite && r.op != "DryRunBucketChange" && r.op != opSitePeer
}

func (r *route) auditAction() string {
	if strings.HasPrefix(r.sub, "x-ashlar-") {
		return "ashlar:" + r.op
	}
	return "s3:" + r.op
}

// auditRecord says who sent the request, and from where.
func (c *call) auditRecord(action string) audit.Record {
	r := audit.Record{Time: c.started, Request: c.id, Actor: "anonymous", Source: c.client.IP(), Via: c.s.hostID, Action: action, Bucket: string(c.bucket)}
	if c.who != nil && c.who.Kind != iam.Anonymous {
		nameActor(&r, c.who, c.auth.AccessKey)
	}
	return r
}

func nameActor(r *audit.Record, who *iam.Identity, accessKey string) {
	r.Actor, r.Account, r.AccessKey, r.Details = who.ARN, who.Account.ID, accessKey, who.OriginDetails()
}

// nameRejected names the credential of a request that failed before its sender was identified.
// It leaves out an unknown access key, which may be a misplaced secret.
func (c *call) nameRejected(r *audit.Record, e *s3.Error) {
	if c.auth != nil { // the signature was good, but not the rest, such as a form's policy
		if who, ok := c.auth.Holder.(*iam.Identity); ok && who != nil {
			nameActor(r, who, c.auth.AccessKey)
		}
		return
	}
	presented, ok := errors.AsType[*sigv4.Presented](e.Err)
	if !ok {
		return
	}
	switch known := iam.Examine(c.ctx, c.s.verifier.Credentials, presented.AccessKey, presented.Token); {
	case known.Holder == nil:
	case known.Secret != "" && !presented.SignedWith(known.Secret): // anybody can know an access key
		r.AccessKey = presented.AccessKey
		r.Set("Holder", known.Holder.ARN)
		r.Set(iam.Unverified, iam.SecretDiffers)
	default:
		nameActor(r, known.Holder, presented.AccessKey)
		r.Set("Reason", cmp.Or(known.Reason, e.Text()))
		if known.Secret == "" {
			r.Set(iam.Unverified, iam.SecretUnknown)
		}
	}
}

func (c *call) foreignOwner(a *access) string {
	if a == nil || a.Owner == c.who.Account.Canonical {
		return ""
	}
	return c.s.accountID(a.Owner)
}

// beginAudit makes the transaction of a changing request carry its record, unless the log rejects the request.
func (c *call) beginAudit() (err error) {
	if c.s.audit == nil || !c.route.changes() {
		return nil
	}
	r := c.auditRecord(c.route.auditAction())
	for _, p := range c.query {
		if name := strings.ToLower(p.Name); p.Value != "" && !strings.HasPrefix(name, "x-amz-") && len(r.Details[name]) < auditListBytesMax {
			r.Set(name, strings.TrimPrefix(r.Details[name]+","+p.Value, ","))
		}
	}
	for name, values := range c.r.Header {
		if auditedHeaders[name] {
			r.Set(name, strings.Join(values, ","))
		}
	}
	c.change, err = c.s.audit.Admit(r)
	return err
}

// auditListBytesMax bounds the values of a repeated parameter: the keys of 50 tags fit.
const auditListBytesMax = 8 << 10

var auditedHeaders = nameSet(`X-Amz-Acl X-Amz-Grant-Read X-Amz-Grant-Write X-Amz-Grant-Read-Acp X-Amz-Grant-Write-Acp
	X-Amz-Grant-Full-Control X-Amz-Object-Ownership X-Amz-Bucket-Object-Lock-Enabled`)

// beginQueryAudit is beginAudit for IAM and STS.
func (c *call) beginQueryAudit(action string, params map[string]string) (_ *audit.Change, err error) {
	if c.s.audit == nil {
		return nil, nil
	}
	r := c.auditRecord(action)
	for name, value := range params {
		r.Set(name, value)
	}
	for _, name := range strings.Fields("UserName GroupName RoleName RoleArn PolicyArn PolicyName OpenIDConnectProviderArn Url") {
		r.Resource = cmp.Or(r.Resource, params[name])
	}
	if arn := strings.Split(params["RoleArn"], ":"); len(arn) > 4 && arn[4] != r.Account {
		r.Owner = arn[4]
	}
	c.change, err = c.s.audit.Admit(r)
	return c.change, err
}

// auditBucket is told of each bucket that the request looks up.
func (c *call) auditBucket(a *access) {
	switch {
	case c.change != nil && a.Name == string(c.bucket):
		owner := c.foreignOwner(a)
		c.change.Amend(func(r *audit.Record) { r.Owner = owner })
	case (a.audited || a.logging != nil) && c.s.audit != nil && c.running == 0: // both keep records in memory
		c.s.audit.Prepare(c.started)
	}
}

// auditDocument records the new setting of a bucket. Documents of Ashlar's own routes, and of
// the admin API, may have secrets.
func (c *call) auditDocument() {
	if c.change != nil && len(c.doc.bytes) > 0 && !c.admin && !strings.HasPrefix(c.route.sub, "x-ashlar-") {
		c.change.Amend(func(r *audit.Record) { r.Set("Document", string(c.doc.bytes)) })
	}
}

func resultOf(e *s3.Error) string {
	if e == nil || e.Code == s3.NotModified {
		return audit.OK
	}
	return e.Code.String()
}

// endAudit precedes the status line, so that no change is acknowledged without its record.
func (c *call) endAudit() {
	switch e := c.failed; {
	case c.change != nil:
		c.s.audit.Finish(c.ctx, c.change, resultOf(e))
	case e != nil && c.who == nil && c.s.audit != nil && c.r.Method != http.MethodOptions &&
		(e.Code.Status() == http.StatusForbidden || e.Code == s3.ExpiredToken || e.Code == s3.InvalidToken):
		r := c.auditRecord(audit.Authenticate)
		bucket, _, _ := c.target() // empty if it is malformed
		r.Bucket = string(bucket)
		c.nameRejected(&r, e)
		c.s.audit.Finish(c.ctx, audit.NewChange(r), resultOf(e))
	}
}

// auditRequest records a request that is over, for its bucket and for the source of a copy.
func (c *call) auditRequest() {
	if c.route == nil || c.change != nil {
		return
	}
	failure := c.failed
	if !c.wrote { // a handler panicked
		failure = s3.E(s3.InternalError, "")
	}
	if a := c.recorded(c.bucket); a != nil {
		version := c.query.Value("versionId")
		if sent := c.w.Header()["X-Amz-Version-Id"]; version == "" && len(sent) > 0 {
			version = sent[0]
		}
		c.auditObject(a, c.route.auditAction(), string(c.objectKey()), version, failure)
	}
	if c.route.copy {
		if bucket, key, version, err := c.copySource(); err == nil {
			c.auditObject(c.recorded(bucket), "s3:GetObject", string(key), version, failure)
		}
	}
}

// recorded returns nil unless the bucket's object requests are recorded. Those that would change an
// audit bucket always are.
func (c *call) recorded(bucket s3.Bucket) *access {
	a := c.known[bucket]
	if a == nil || c.s.audit == nil || c.who == nil {
		return nil
	}
	if a.audited || c.r.Method != http.MethodGet && c.r.Method != http.MethodHead && auditlog.Marked(&a.Access) {
		return a
	}
	return nil
}

func (c *call) auditObject(a *access, action, key, version string, failure *s3.Error) {
	if a != nil {
		r := c.auditRecord(action)
		r.Bucket, r.Owner, r.Resource, r.Version, r.Result = a.Name, c.foreignOwner(a), key, version, resultOf(failure)
		c.s.audit.Request(&r)
	}
}
