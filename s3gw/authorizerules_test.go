package s3gw

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// A request that does several things needs the permission for each.
func TestEachFurtherPermissionIsNeeded(t *testing.T) {
	const sum = "jNwWgw==" // CRC-32 of x
	until := time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339)
	requests := []struct {
		request, body string
		headers       fields
		needs         string
	}{
		{"PUT /owned", "", fields{"X-Amz-Object-Ownership": "ObjectWriter"}, "CreateBucket PutBucketOwnershipControls"},
		{"PUT /public", "", fields{"X-Amz-Acl": "public-read"}, "CreateBucket PutBucketAcl"},
		{"PUT /locked", "", fields{"X-Amz-Bucket-Object-Lock-Enabled": "true"}, "CreateBucket PutBucketObjectLockConfiguration PutBucketVersioning"},
		{"PUT /locked/k", "x", fields{"X-Amz-Tagging": "a=b"}, "PutObject PutObjectTagging"},
		{"PUT /locked/k", "x", fields{"X-Amz-Acl": "public-read"}, "PutObject PutObjectAcl"},
		{"PUT /locked/k", "x", fields{"X-Amz-Grant-Read": "uri=" + s3.AllUsers}, "PutObject PutObjectAcl"},
		{"PUT /locked/k", "x", fields{"X-Amz-Object-Lock-Legal-Hold": "ON", "X-Amz-Checksum-Crc32": sum}, "PutObject PutObjectLegalHold"},
		{"PUT /locked/k", "x", fields{"X-Amz-Object-Lock-Mode": "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date": until, "X-Amz-Checksum-Crc32": sum}, "PutObject PutObjectRetention"},
		{"GET /locked/k?attributes", "", fields{"X-Amz-Object-Attributes": "ETag"}, "GetObjectAttributes GetObject"},
	}
	// A key's name lists its permissions.
	all := cast(t)
	without := func(needs, missing string) string {
		return strings.Join(strings.Fields(strings.Replace(" "+needs+" ", " "+missing+" ", " ", 1)), "-")
	}
	for _, c := range requests {
		for _, missing := range append(strings.Fields(c.needs), "nothing") {
			key := without(c.needs, missing)
			all[key] = homeUser(t, key, policyOfStatements(allowing(strings.Split(key, "-")...)))
		}
	}
	g := startReal(t, "bucket", func(o *Options) { o.Credentials, o.ObjectOwnership = all, "ObjectWriter" })
	for _, c := range requests {
		for _, missing := range append(strings.Fields(c.needs), "nothing") {
			if got := g.by(t, without(c.needs, missing), c.request, c.body, c.headers); got.status != map[bool]int{true: 200, false: 403}[missing == "nothing"] {
				t.Errorf("%s with %v, without %s: %d %s", c.request, c.headers, missing, got.status, got.code)
			}
		}
	}
}

func TestMalformedRequestsAreNotCalledDenied(t *testing.T) {
	all := cast(t)
	all["AKIDKEY"] = homeUser(t, "key", policyOfStatements(allowing("GetObject", "PutObject")))
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = all })
	g.by(t, testKey, "PUT /bucket/tagged", "x", fields{"X-Amz-Tagging": "a=b"}).want(t, 200, "")
	g.by(t, "AKIDKEY", "PUT /bucket/copy", "", fields{"X-Amz-Copy-Source": "bucket/tagged", "X-Amz-Tagging-Directive": "KEEP"}).want(t, 400, "InvalidArgument")
	g.by(t, "AKIDNONE", "PUT /bucket/copy?partNumber=0&uploadId=1", "", fields{"X-Amz-Copy-Source": "bucket/tagged"}).want(t, 400, "InvalidArgument")
	g.by(t, "AKIDNONE", "PUT /bucket/copy", "", fields{"X-Amz-Copy-Source": "bucket"}).want(t, 400, "InvalidArgument")
	g.by(t, testKey, "PUT /new", "", fields{"X-Amz-Acl": "sesame"}).want(t, 400, "InvalidArgument")
}

func TestAnACLForAnotherOwnerIsNotAccepted(t *testing.T) {
	g := start(t).withBucket(t, "bucket")
	ofAnother := "<AccessControlPolicy><Owner><ID>" + otherAccount.Canonical + "</ID></Owner><AccessControlList/></AccessControlPolicy>"
	g.by(t, testKey, "PUT /bucket?acl", ofAnother, nil).want(t, 400, "AccessControlListNotSupported")
}

func TestAPolicyThatLocksOutItsAuthorNeedsAConfirmation(t *testing.T) {
	all := cast(t)
	all["AKIDADMIN"] = homeUser(t, "admin", policyOfStatements(allowing("*")))
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = all })
	denying := func(action string) string {
		return policyOfStatements(`{"Effect":"Deny","Principal":"*","Action":"` + action + `",` + bucketAndObjects + `}`)
	}
	g.by(t, "AKIDADMIN", "PUT /bucket?policy", denying("s3:GetObject"), nil).want(t, 204, "")
	g.by(t, "AKIDADMIN", "PUT /bucket?policy", denying("s3:*"), nil).want(t, 403, "AccessDenied")
	g.by(t, "AKIDADMIN", "PUT /bucket?policy", denying("s3:*"), fields{"X-Amz-Confirm-Remove-Self-Bucket-Access": "true"}).want(t, 204, "")
	g.by(t, "AKIDADMIN", "DELETE /bucket?policy", "", nil).want(t, 403, "AccessDenied")
	g.by(t, testKey, "DELETE /bucket?policy", "", nil).want(t, 204, "")
}

func TestOnlyTheRootReadsTheCopyOfADeletedBucket(t *testing.T) {
	g := start(t, func(o *Options) { o.Credentials = cast(t) }).withBucket(t, "bucket")
	g.by(t, testKey, "PUT /bucket/k", "x", nil).want(t, 200, "")
	g.by(t, testKey, "PUT /bucket?policy", strings.Replace(denial("s3:GetObject", "{}"), "Deny", "Allow", 1), nil).want(t, 204, "")
	if err := g.PutSetting(t.Context(), "bucket", store.SettingKept, []byte("original")); err != nil {
		t.Fatal(err)
	}
	g.by(t, testKey, "GET /bucket/k", "", nil).want(t, 200, "")
	for key, isTold := range map[string]bool{"AKIDREADER": true, "AKIDOTHER": false} {
		if got := g.by(t, key, "GET /bucket/k", "", nil).want(t, 403, "AccessDenied"); strings.Contains(got.body, "deleted at the other site") != isTold {
			t.Errorf("%s: %s", key, got.body)
		}
	}
}

// The bucket's policy admits the user who ran the import, and cannot tell that user's keys apart.
func TestAnUndoBucketIsClosedToRestrictedKeys(t *testing.T) {
	const bucket = replicator.UndoPrefix + "1"
	all := cast(t)
	for key, scope := range map[string]string{"AKIDIMPORTER": allowing("*", "ReplicateObject"), "AKIDRESTRICTED": allowing("GetObject")} {
		all[key] = homeUser(t, "ann", policyOfStatements(allowing("*", "ReplicateObject")))
		all[key].Scope = identityPolicy(t, policyOfStatements(scope))
	}
	g := start(t, func(o *Options) { o.Credentials = all }).withBucket(t, bucket)
	g.by(t, "AKIDIMPORTER", "PUT /"+bucket+"/k", "x", nil).want(t, 200, "")
	g.by(t, "AKIDRESTRICTED", "GET /"+bucket+"/k", "", nil).want(t, 403, "AccessDenied")
}

func TestOwnersOfNewObjects(t *testing.T) {
	g := startReal(t, "other", func(o *Options) { o.Credentials, o.ObjectOwnership = cast(t), "ObjectWriter" })
	g.by(t, testKey, "PUT /bucket", "", fields{"X-Amz-Acl": "public-read-write", "X-Amz-Object-Ownership": s3.OwnerPreferred}).want(t, 200, "")
	expectOwner := func(key string, owner *iam.Account) {
		t.Helper()
		reader := map[*iam.Account]string{homeAccount: testKey, otherAccount: "AKIDOTHER"}[owner]
		if got := g.by(t, reader, "GET /bucket/"+key+"?acl", "", nil); !strings.Contains(got.body, "<Owner><ID>"+owner.Canonical+"<") {
			t.Errorf("%s does not belong to %s: %s", key, owner.Name, got.body)
		}
	}
	g.by(t, "AKIDOTHER", "PUT /bucket/given", "x", fields{"X-Amz-Acl": "bucket-owner-full-control"}).want(t, 200, "")
	g.by(t, "AKIDOTHER", "PUT /bucket/kept", "x", fields{"X-Amz-Acl": "bucket-owner-read"}).want(t, 200, "")
	expectOwner("given", homeAccount)
	expectOwner("kept", otherAccount)
	g.by(t, testKey, "PUT /bucket?acl", "", fields{"X-Amz-Acl": "private"}).want(t, 200, "")
	g.by(t, testKey, "PUT /bucket?ownershipControls", "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>", nil).want(t, 200, "")
	expectOwner("kept", homeAccount)
}

func TestAVersionNeedsItsOwnPermission(t *testing.T) {
	all := cast(t)
	all["AKIDCURRENT"] = homeUser(t, "current", policyOfStatements(allowing("GetObject", "DeleteObject")))
	all["AKIDVERSIONS"] = homeUser(t, "versions", policyOfStatements(allowing("GetObjectVersion", "DeleteObjectVersion")))
	g := start(t, func(o *Options) { o.Credentials = all }).withBucket(t, "bucket")
	g.by(t, testKey, "PUT /bucket/k", "x", nil).want(t, 200, "")
	g.by(t, "AKIDCURRENT", "GET /bucket/k?versionId=null", "", nil).want(t, 403, "AccessDenied")
	g.by(t, "AKIDCURRENT", "DELETE /bucket/k?versionId=null", "", nil).want(t, 403, "AccessDenied")
	g.by(t, "AKIDVERSIONS", "GET /bucket/k", "", nil).want(t, 403, "AccessDenied")
	g.by(t, "AKIDVERSIONS", "GET /bucket/k?versionId=null", "", fields{"X-Amz-Expected-Bucket-Owner": "999999999999"}).want(t, 403, "AccessDenied")
	g.by(t, "AKIDVERSIONS", "GET /bucket/k?versionId=null", "", nil).want(t, 200, "")
	g.by(t, "AKIDVERSIONS", "DELETE /bucket/k?versionId=null", "", nil).want(t, 204, "")
}

// An ACL goes to the version that the request names, or else to the one whose owner was checked.
func TestTheVersionThatGetsAnACL(t *testing.T) {
	race := &overtaken{}
	g := startReal(t, "bucket", func(o *Options) { o.ObjectOwnership, race.Backend, o.Backend = "ObjectWriter", o.Backend, race })
	g.version(t, "Enabled")
	versionOf := func(request string, headers fields) string {
		return g.by(t, testKey, request, "", headers).want(t, 200, "").header.Get("X-Amz-Version-Id")
	}
	race.put = func() { versionOf("PUT /bucket/source", nil) }
	named, checked := versionOf("PUT /bucket/source", nil), versionOf("PUT /bucket/source", nil)
	public := fields{"X-Amz-Acl": "public-read"}
	if first, second := versionOf("PUT /bucket/source?acl", public), versionOf("PUT /bucket/source?acl&versionId="+named, public); first != checked || second != named {
		t.Errorf("the ACLs went to %q and %q, want %q and %q", first, second, checked, named)
	}
	if got := versionOf("GET /bucket/source?acl&versionId="+named, nil); got != named {
		t.Errorf("the ACL is that of %q, want %q", got, named)
	}
	if newest := g.by(t, testKey, "GET /bucket/source?acl", "", nil).want(t, 200, ""); strings.Contains(newest.body, s3.AllUsers) {
		t.Errorf("the version that came in between is public: %s", newest.body)
	}
}

func TestDocumentsOfLocksAndGrants(t *testing.T) {
	g := startReal(t, "plain")
	g.by(t, testKey, "PUT /bucket", "", fields{"X-Amz-Bucket-Object-Lock-Enabled": "true"}).want(t, 200, "")
	g.by(t, testKey, "PUT /bucket/k", "x", nil).want(t, 200, "")
	until := time.Now().Add(24 * time.Hour).UTC().Format("2006-01-02T15:04:05")
	for target, c := range map[string]struct{ document, shown string }{
		"/bucket/k?retention":      {"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>" + until + "Z</RetainUntilDate></Retention>", "<RetainUntilDate>" + until},
		"/bucket/k?legal-hold":     {"<LegalHold><Status>ON</Status></LegalHold>", "<Status>ON</Status>"},
		"/bucket?policy":           {denial("s3:DeleteObject", "{}"), "s3:DeleteObject"},
		"/bucket?acl":              {g.by(t, testKey, "GET /bucket?acl", "", nil).body, "FULL_CONTROL"},
		"/plain?ownershipControls": {"<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>", "><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></"},
	} {
		g.by(t, testKey, "PUT "+target, c.document, fields{"Content-Md5": md5Base64("another")}).want(t, 400, "BadDigest")
		if strings.HasPrefix(target, "/bucket/k") { // an empty id does not stand for the current version
			g.by(t, testKey, "PUT "+target+"&versionId=", c.document, nil).want(t, 400, "InvalidArgument")
		}
		put := g.by(t, testKey, "PUT "+target, c.document, nil)
		if got := g.by(t, testKey, "GET "+target, "", nil); put.code != "" || !strings.Contains(got.body, c.shown) {
			t.Errorf("%s: %s, and then %s", target, put.body, got.body)
		}
	}
	g.by(t, testKey, "GET /plain/k?retention&versionId=", "", nil).want(t, 400, "InvalidArgument")
	g.by(t, testKey, "PUT /plain?acl", "<AccessControlPolicy/>", fields{"X-Amz-Acl": "sesame"}).want(t, 400, "InvalidArgument")
	const enable = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
	if got := g.by(t, testKey, "PUT /plain?object-lock", enable, nil).want(t, 409, "InvalidBucketState"); !strings.Contains(got.body, "Versioning must be") {
		t.Errorf("the rejection names no remedy: %s", got.body)
	}
}

func TestNobodyOwnsNoBucketsWithRGWsAnswers(t *testing.T) {
	g := start(t, func(o *Options) { o.Answers = AnswersRGW }).withBucket(t, "bucket")
	got := g.do(t, testCall{method: "GET", target: "/", tamper: anonymise}).want(t, 200, "")
	if !strings.Contains(got.body, "<ID>"+iam.Nobody.Canonical+"</ID>") || strings.Contains(got.body, "<Bucket>") {
		t.Error(got.body)
	}
}

func TestTheSendersChecksumReplacesThePresignedAlgorithm(t *testing.T) {
	const algorithm = "X-Amz-Sdk-Checksum-Algorithm"
	for sent, want := range map[string]string{"Content-Type": "CRC32", "X-Amz-Checksum-Sha256": ""} {
		r := httptest.NewRequest("PUT", "/bucket/k", nil)
		r.Header.Set(sent, "value")
		if err := hoist(r, s3.Query{{Name: algorithm, Value: "CRC32"}}, &sigv4.Auth{Presigned: true}); err != nil || r.Header.Get(algorithm) != want {
			t.Errorf("beside %s, the algorithm is %q, want %q: %v", sent, r.Header.Get(algorithm), want, err)
		}
	}
}
