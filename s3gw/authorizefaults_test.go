package s3gw

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
)

// failingBackend fails one of the calls that permissions, ACLs and locks need.
type failingBackend struct {
	Backend
	// left counts down to the call that fails.
	left atomic.Int64
}

func (b *failingBackend) next() error {
	if b.left.Add(-1) == 0 {
		return ashlar.E("test", "", ashlar.Unavailable, nil)
	}
	return nil
}

func (b *failingBackend) Access(ctx context.Context, bucket string) (store.Access, error) {
	if err := b.next(); err != nil {
		return store.Access{}, err
	}
	return b.Backend.Access(ctx, bucket)
}

func (b *failingBackend) HeadBucket(ctx context.Context, bucket string) (store.Bucket, error) {
	if err := b.next(); err != nil {
		return store.Bucket{}, err
	}
	return b.Backend.HeadBucket(ctx, bucket)
}

func (b *failingBackend) HeadObject(ctx context.Context, bucket, key, version string) (store.Object, error) {
	if err := b.next(); err != nil {
		return store.Object{}, err
	}
	return b.Backend.HeadObject(ctx, bucket, key, version)
}

func (b *failingBackend) Lifecycle(ctx context.Context, bucket string) (*lifecycle.Config, error) {
	if err := b.next(); err != nil {
		return nil, err
	}
	return b.Backend.Lifecycle(ctx, bucket)
}

func (b *failingBackend) PutSetting(ctx context.Context, bucket, setting string, value []byte) error {
	if err := b.next(); err != nil {
		return err
	}
	return b.Backend.PutSetting(ctx, bucket, setting, value)
}

func (b *failingBackend) SetACL(ctx context.Context, bucket, key, version string, acl []byte) (string, error) {
	if err := b.next(); err != nil {
		return "", err
	}
	return b.Backend.SetACL(ctx, bucket, key, version, acl)
}

func (b *failingBackend) SetLegalHold(ctx context.Context, bucket, key, version string, on bool) error {
	if err := b.next(); err != nil {
		return err
	}
	return b.Backend.SetLegalHold(ctx, bucket, key, version, on)
}

func homeUser(t *testing.T, name, document string) *iam.Identity {
	return &iam.Identity{Kind: iam.User, Account: homeAccount, Name: name, ARN: "arn:aws:iam::111:user/" + name, Policies: identityPolicy(t, document)}
}

func allowing(actions ...string) string {
	return `{"Effect":"Allow","Action":["s3:` + strings.Join(actions, `","s3:`) + `"],"Resource":"*"}`
}

// by sends a request with the key of one of a cast.
func (g *gateway) by(t *testing.T, key, request, body string, headers fields) answer {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	return g.do(t, testCall{method: method, target: target, body: body, headers: headers, key: key, secret: testSecret})
}

// Whichever call fails, a request that is allowed gets 503, which clients repeat. One that is
// denied is never served.
func TestAuthorizationWithEachCallFailing(t *testing.T) {
	backend, all := &failingBackend{}, cast(t)
	all["AKIDKEY"] = homeUser(t, "key", policyOfStatements(allowing("GetObject", "PutObject", "ListBucket")))
	all["AKIDMC"] = homeUser(t, "mc", allowAsMinIO(`["s3:GetObject","s3:GetObjectVersion"]`, "arn:aws:s3:::*"))
	all["AKIDMC"].Policies = append(all["AKIDMC"].Policies, identityPolicy(t, policyOfStatements(
		`{"Effect":"Deny","Action":"s3:GetObject","Resource":"*","Condition":{"StringEquals":{"s3:ExistingObjectTag/secret":"yes"}}}`))...)
	g := startReal(t, "other", func(o *Options) {
		o.Credentials, o.ObjectOwnership = all, "ObjectWriter"
		backend.Backend, o.Backend = o.Backend, backend
	})
	g.by(t, testKey, "PUT /bucket", "", fields{"X-Amz-Acl": "public-read-write", "X-Amz-Bucket-Object-Lock-Enabled": "true"}).want(t, 200, "")
	g.by(t, testKey, "PUT /bucket/public", "x", fields{"X-Amz-Acl": "public-read"}).want(t, 200, "")
	g.by(t, testKey, "PUT /bucket/private", "x", nil).want(t, 200, "")
	g.by(t, "AKIDOTHER", "PUT /bucket/theirs", "x", nil).want(t, 200, "")
	g.by(t, testKey, "PUT /enforced", "", fields{"X-Amz-Object-Ownership": "BucketOwnerEnforced"}).want(t, 200, "")
	g.by(t, testKey, "PUT /enforced/tagged", "x", fields{"X-Amz-Tagging": "secret=yes"}).want(t, 200, "")
	until := time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339)
	g.by(t, testKey, "PUT /bucket/private?retention", "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>"+until+"</RetainUntilDate></Retention>", nil).want(t, 200, "")

	for _, c := range []struct {
		key, request, body string
		headers            fields
		status             int
	}{
		{key: testKey, request: "GET /bucket/theirs", status: 403},
		{key: "AKIDOTHER", request: "GET /bucket/theirs", status: 200},
		{key: "AKIDOTHER", request: "GET /bucket/public", status: 200},
		{key: "AKIDOTHER", request: "GET /bucket/private", status: 403},
		{key: "AKIDKEY", request: "GET /bucket/private?acl", status: 200},
		{key: "AKIDKEY", request: "GET /bucket/public?acl", status: 403},
		{key: "AKIDKEY", request: "GET /bucket?lifecycle", status: 404},
		{key: "AKIDKEY", request: "PUT /bucket/copy", headers: fields{"X-Amz-Copy-Source": "enforced/tagged"}, status: 403},
		{key: "AKIDKEY", request: "PUT /enforced/copy", headers: fields{"X-Amz-Copy-Source": "bucket/private"}, status: 200},
		{key: "AKIDMC", request: "GET /enforced/tagged?versionId=null", status: 403},
		{key: testKey, request: "PUT /bucket/private?acl", headers: fields{"X-Amz-Acl": "private"}, status: 200},
		{key: testKey, request: "GET /bucket?object-lock", status: 200},
		{key: testKey, request: "GET /bucket/private?retention", status: 200},
		{key: testKey, request: "PUT /bucket/private?legal-hold", body: "<LegalHold><Status>ON</Status></LegalHold>", status: 200},
		{key: testKey, request: "GET /bucket/private?legal-hold", status: 200},
		{key: testKey, request: "DELETE /enforced?ownershipControls", status: 204},
	} {
		for failAt, failed := int64(1), true; failed; failAt++ {
			backend.left.Store(failAt)
			got := g.by(t, c.key, c.request, c.body, c.headers)
			failed = backend.left.Swap(0) <= 0
			rejectedAnyway := c.status >= 400 && got.status == c.status
			if failed && got.status != http.StatusServiceUnavailable && !rejectedAnyway || !failed && got.status != c.status {
				t.Errorf("%s by %s, call %d fails (%v): %d %s", c.request, c.key, failAt, failed, got.status, got.code)
			}
		}
	}
}
