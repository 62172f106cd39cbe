package s3gw

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// Tests of single steps of a request, without the steps before them that would hide their errors.

// routedCall returns a request of the bucket's owner for bucket/k that is routed, but not authorized.
func routedCall(t *testing.T, o Options, op string) *call {
	o.Region, o.Credentials = testRegion, keyring{}
	return &call{
		s: New(o), w: httptest.NewRecorder(), r: httptest.NewRequest("GET", "/bucket/k", nil), ctx: t.Context(),
		auth: &sigv4.Auth{}, who: iam.RootOf(homeAccount), bucket: "bucket", key: "k", doc: &document{},
		route: &routes[slices.IndexFunc(routes[:], func(r route) bool { return r.op == op })],
	}
}

func memoryWithBucket(t *testing.T) *memory {
	m := newMemory()
	if err := m.CreateBucket(t.Context(), testAccount, "bucket", testRegion); err != nil {
		t.Fatal(err)
	}
	m.buckets["bucket"].objects["k"] = &memObject{}
	return m
}

func TestNoStepTakesAnUnreadableBucketOrObjectForAnEmptyOne(t *testing.T) {
	rights := func(c *call) error { _, err := c.rights(); return err }
	ownedBy := func(c *call) error { _, err := c.ownedBy(); return err }
	for name, c := range map[string]struct {
		step  func(*call) error
		reads int64
	}{
		"the permissions for an ACL": {rights, 1},
		"the owner of a new object":  {ownedBy, 1},
		"GetBucketAcl":               {getBucketACL, 1},
		"GetObjectAcl":               {getObjectACL, 2},
		"PutObjectAcl":               {putObjectACL, 2},
		"GetBucketOwnershipControls": {getOwnershipControls, 1},
		"GetBucketPolicyStatus":      {getBucketPolicyStatus, 1},
	} {
		for failAt := int64(1); failAt <= c.reads; failAt++ {
			backend := &failingBackend{Backend: memoryWithBucket(t)}
			backend.left.Store(failAt)
			call := routedCall(t, Options{Backend: backend}, "PutObject")
			call.r.Header.Set("X-Amz-Acl", "private")
			if err := c.step(call); err == nil || s3.Classify(err).Code.Status() != http.StatusServiceUnavailable {
				t.Errorf("%s, read %d fails: %v", name, failAt, err)
			}
		}
	}
}

func TestAnUnreadableUploadIsNeitherAbsentNorWithoutAChecksum(t *testing.T) {
	m := memoryWithBucket(t)
	m.fail = ashlar.E("test", "", ashlar.Unavailable, nil)
	c := routedCall(t, Options{Backend: m}, "UploadPart")
	c.auth.Presigned, c.body, c.who = true, &body{}, iam.RootOf(&iam.Account{})
	if err := c.sumAsUpload("1"); err == nil || s3.Classify(err).Code.Status() != http.StatusServiceUnavailable {
		t.Errorf("the checksum of a presigned part: %v", err)
	}
	if is, err := c.isInitiator(); is || !errors.Is(err, m.fail) {
		t.Errorf("the initiator: %t, %v", is, err)
	}
}

func TestARequestWhosePermissionsCannotBeListedIsNotAuthorized(t *testing.T) {
	c := routedCall(t, Options{Backend: memoryWithBucket(t)}, "UploadPartCopy")
	if err := c.authorize(); err == nil || s3.Classify(err).Code != s3.InvalidArgument {
		t.Errorf("without a part number and a source: %v", err)
	}
}

func TestOnlyTheOperatorSetsTheQuotaOfABucket(t *testing.T) {
	for _, c := range []struct {
		operator string
		who      *iam.Identity
		allowed  bool
	}{
		{otherAccount.Canonical, iam.RootOf(otherAccount), true},
		{otherAccount.Canonical, iam.RootOf(homeAccount), false},
		{homeAccount.Canonical, homeUser(t, "reader", policyOfStatements(allowing("GetObject"))), false},
	} {
		call := routedCall(t, Options{Backend: memoryWithBucket(t), Operator: c.operator}, "GetBucketAcl")
		call.who = c.who
		if err := call.demand(&right{action: setBucketQuota, bucket: "bucket"}); (err == nil) != c.allowed {
			t.Errorf("%s, with the operator %s: %v", c.who.ARN, c.operator, err)
		}
	}
}

func TestOnlyAnEmptyACLGoesWithThePermissionToWrite(t *testing.T) {
	all := cast(t)
	all["AKIDKEY"] = homeUser(t, "key", policyOfStatements(allowing("GetObject", "PutObject")))
	g := start(t, func(o *Options) { o.Credentials, o.ObjectOwnership = all, "ObjectWriter" })
	g.by(t, testKey, "PUT /bucket", "", nil).want(t, 200, "")
	g.by(t, testKey, "PUT /bucket/k", "x", nil).want(t, 200, "")
	g.by(t, "AKIDKEY", "PUT /bucket/k?acl", "", fields{"X-Amz-Acl": "private"}).want(t, 200, "")
	g.by(t, "AKIDKEY", "PUT /bucket/k?acl", "", fields{"X-Amz-Acl": "sesame"}).want(t, 403, "AccessDenied")
	g.by(t, "AKIDKEY", "PUT /bucket/other", "x", fields{"X-Amz-Grant-Read": "sesame"}).want(t, 403, "AccessDenied")
}

func TestOnlyMinIOsResponsesAcceptItsSpellingOfABucketPolicy(t *testing.T) {
	doc := strings.Replace(denial("s3:GetObject", "{}"), "{", `{"ID":"one",`, 1)
	for answers, accepted := range map[string]bool{AnswersAWS: false, AnswersMinIO: true} {
		c := routedCall(t, Options{Backend: newMemory(), Answers: answers}, "PutBucketPolicy")
		if _, err := c.parseBucketPolicy([]byte(doc)); (err == nil) != accepted {
			t.Errorf("%s: %v", answers, err)
		}
	}
}

func TestWithRGWsResponsesTagsAreCopiedUnlessTheyAreDenied(t *testing.T) {
	const denyTags = `{"Effect":"Deny","Action":"s3:GetObjectTagging","Resource":"*"}`
	for statement, allowed := range map[string]bool{allowing("ListBucket"): true, denyTags: false} {
		m := memoryWithBucket(t)
		m.buckets["bucket"].objects["k"].Tags = map[string]string{"a": "b"}
		c := routedCall(t, Options{Backend: m, Answers: AnswersRGW}, "CopyObject")
		c.who = homeUser(t, "key", policyOfStatements(statement))
		c.r.Header.Set("X-Amz-Copy-Source", "bucket/k")
		if err := c.demandTags(); (err == nil) != allowed {
			t.Errorf("with %s: %v", statement, err)
		}
	}
}

func TestAGuardEndsTheStreamOfAKeyThatIsGone(t *testing.T) {
	c := routedCall(t, Options{Backend: memoryWithBucket(t)}, "ListObjects")
	c.auth.AccessKey = "AKIDGONE"
	g := c.guard()
	_, err := g.check()
	if rejection := g.stop(); err == nil || rejection == nil || rejection.Code != s3.InvalidAccessKeyID {
		t.Errorf("the check returns %v, and the rejection is %v", err, rejection)
	}
}

// slowAccess takes a second for the settings of a bucket.
type slowAccess struct{ Backend }

func (b slowAccess) Access(ctx context.Context, bucket string) (store.Access, error) {
	time.Sleep(time.Second)
	return b.Backend.Access(ctx, bucket)
}

// The check reads the call, which its handler uses again afterwards.
func TestAGuardStopsOnlyAfterItsLastCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := routedCall(t, Options{Backend: slowAccess{memoryWithBucket(t)}}, "ListObjects").guard(), time.Now()
		time.Sleep(guardEvery)
		synctest.Wait()
		if rejection := g.stop(); rejection != nil || time.Since(began) != guardEvery+time.Second {
			t.Errorf("stopped after %v: %v", time.Since(began), rejection)
		}
	})
}
