package s3gw

import (
	"cmp"
	"net/http"
	"strings"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/minio/minioadmin"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

// MinIO's admin API. Here a request is verified and read; package minioadmin does what it asks for.

type adminAPI struct {
	*minioadmin.Server
	// verifier accepts any region, because mc signs these requests for none, and MinIO's SDKs those to STS.
	verifier *sigv4.Verifier
}

func (s *Server) newAdminAPI(o *Options, users *directory.Directory) *adminAPI {
	config := minioadmin.Config{Directory: users, IAM: s.identities, Buckets: o.Backend, Quotas: auditedQuotas{s}, Cluster: o.Cluster, Operator: o.Operator, Now: o.Clock}
	for _, target := range o.Targets {
		config.Targets = append(config.Targets, "arn:minio:sqs::"+target.Name+":"+target.Kind)
	}
	return &adminAPI{minioadmin.New(config), sigv4.New(sigv4.Options{Credentials: users, Region: o.Region, AnyRegion: true, Now: o.Clock})}
}

func (c *call) isAdmin() bool {
	if c.s.admin == nil || !minioadmin.IsPath(c.r.URL.EscapedPath()) {
		return false
	}
	_, virtual := c.bucketOfHost()
	return !virtual
}

// runAdmin is run for that API. No step may be left out or moved.
func (c *call) runAdmin() (err error) {
	c.admin = true
	if !strings.HasPrefix(c.header("Authorization"), "AWS4-HMAC-SHA256 ") { // the other forms sign too little
		return s3.E(s3.AccessDenied, "The admin API needs Signature Version 4 in the Authorization header.")
	}
	if _, err = c.verifyAdmin(); err != nil {
		return err
	}
	if err = c.admitUser(); err != nil {
		return err
	}
	if body := minioadmin.TraceRefusal(c.r.Method, c.r.URL.EscapedPath(), c.s.now()); body != nil {
		c.sendDocument(http.StatusOK, "application/json", body)
		return nil
	}
	found, err := minioadmin.Find(c.r.Method, c.r.URL.EscapedPath())
	if err != nil {
		return err
	}
	c.route = &route{op: "Admin" + found.Name}
	if err = c.reserve(0); err != nil {
		return err
	}
	if found.Changes() {
		if _, err = c.beginQueryAudit(found.AuditAction(), nil); err != nil {
			return err
		}
	}
	r := &minioadmin.Request{Route: found, Query: c.query, Token: c.header("X-Amz-Security-Token"), Verify: c.verifyAdmin, AuthorizeQuota: c.authorizeQuota,
		Change: c.change, Request: api.Request{Sender: c.who, AccessKey: c.auth.AccessKey, Value: c.requestKey, Hops: c.client.Unverified}}
	if r.Body, err = c.readAdminBody(found); err != nil {
		return err
	}
	response, err := c.s.admin.Answer(c.ctx, r)
	if err != nil {
		return err
	}
	c.admit()
	if response.Body == nil {
		return c.empty(response.Status)
	}
	c.set("Cache-Control", "no-store")
	c.sendDocument(response.Status, "application/json", response.Body)
	return nil
}

// verifyAdmin checks the signature, and returns the sender as it is now.
func (c *call) verifyAdmin() (*iam.Identity, error) {
	auth, err := c.verify(func() (*sigv4.Auth, error) { return c.s.admin.verifier.Verify(c.r, c.query) })
	if err != nil {
		return nil, err
	}
	c.auth = auth
	err = c.identifySender()
	return c.who, err
}

func (c *call) readAdminBody(found *minioadmin.Route) ([]byte, error) {
	switch {
	case !found.HasBody: // mc sends an empty one without a length
		return nil, nil
	case c.r.ContentLength > minioadmin.BodyBytesMax:
		return nil, s3.E(s3.EntityTooLarge, "The request has more than 256 KiB. Split the policy or the list.")
	}
	c.route.body = xmlBody
	return c.document()
}

// authorizeQuota has the console's rule for a change. Within the bucket's account, a read needs only s3:ListBucket
// by AWS's rules, or the admin action by MinIO's.
func (c *call) authorizeQuota(bucket s3.Bucket, adminAction string, changes bool) error {
	c.bucket = bucket
	a, err := c.access(bucket)
	if err != nil {
		return withBucket(err, bucket)
	}
	if !changes && a.Owner == c.who.Account.Canonical && c.demand(&right{action: "s3:ListBucket", bucket: bucket, atMinIO: adminAction}) == nil {
		return nil
	}
	for _, d := range keysUnder(bucket, "") {
		if denied, err := c.denies(&d, nil); denied || err != nil {
			return cmp.Or[error](err, s3.E(s3.AccessDenied, "A policy denies you "+d.action+", and that denial covers the bucket's quota too."))
		}
	}
	if ok, err := c.judge(&right{action: setBucketQuota, bucket: bucket, atMinIO: adminAction}); !ok {
		return cmp.Or[error](err, s3.E(s3.AccessDenied, "This needs "+setBucketQuota+" or "+adminAction+" in the operator's account."))
	}
	return nil
}
