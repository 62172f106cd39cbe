package s3gw

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/changes"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/limits/ratelimit"
	"ashlar/s3gw/search"
	"ashlar/s3gw/store"
	"ashlar/s3gw/trace"
)

const allowAll = `{"Effect":"Allow","Action":["*","ashlar:ManageAccounts","ashlar:GetAuditLog","ashlar:ManageAuditLog"],"Resource":"*"}`

func policyOfStatements(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}

// denyTo denies an action to the user ann. more are further elements of the statement.
func denyTo(action, more string) string {
	return policyOfStatements(`{"Effect":"Deny","Principal":{"AWS":"arn:aws:iam::` + iam.RootID + `:user/ann"},"Action":"` + action + `",` + more + `}`)
}

const bucketAndObjects = `"Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]`

// deniedTown has a bucket with a change feed, and ann, whose own policy allows everything.
func deniedTown(t *testing.T, change ...func(*Options)) (w *town, ann credential) {
	w = startTown(t, append(change, func(o *Options) { o.Operator = iam.RootCanonical() })...)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.as(t, rootOfHome, "POST", "/bucket?"+changes.Subresource+"=start", "").want(t, 204, "")
	return w, w.user(t, "ann", policyOfStatements(allowAll))
}

func (w *town) setBucketPolicy(t *testing.T, doc string) {
	t.Helper()
	w.as(t, rootOfHome, "PUT", "/bucket?policy", doc).want(t, 204, "")
}

// coveredBy names every route under the actions whose denial must reject it, apart from its
// own. A new route has to be entered here, with a thought for what it discloses.
var coveredBy = map[string]string{
	"s3:ListAllMyBuckets":            `TraceRequests GetAuditLog GetAuditSettings SetAuditSettings ListAccounts ManageAccount ListLimits SetLimit GetUsage GetSiteStatus ManageSites ReportSites CallSite`,
	"s3:ListBucket":                  routesWithKeys,
	"s3:ListBucketVersions":          routesWithKeys,
	"s3:GetReplicationConfiguration": `GetReplicationStatus`,
	"s3:GetObject":                   `CopyObject UploadPartCopy GetObjectAttributes PutBucketReplication`,
	"s3:GetObjectVersion":            `PutBucketReplication`,
	"s3:GetObjectTagging":            `CopyObject PutBucketReplication`,
	"s3:GetObjectRetention":          `PutBucketInventoryConfiguration PutBucketReplication`,
	"": `ListBuckets CreateBucket HeadBucket DeleteBucket ListObjects ListObjectsV2 ListMultipartUploads PostObject DeleteObjects
		GetBucketLocation GetBucketAcl PutBucketAcl GetBucketVersioning PutBucketVersioning ListObjectVersions
		GetBucketNotificationConfiguration GetBucketLogging GetBucketAccelerateConfiguration GetBucketRequestPayment PutBucketRequestPayment
		GetBucketAbac PutBucketAbac GetBucketOwnershipControls PutBucketOwnershipControls DeleteBucketOwnershipControls
		GetBucketPolicy PutBucketPolicy DeleteBucketPolicy GetBucketPolicyStatus GetBucketTagging PutBucketTagging DeleteBucketTagging
		GetBucketLifecycleConfiguration PutBucketLifecycleConfiguration DeleteBucketLifecycle GetBucketCors PutBucketCors DeleteBucketCors
		GetBucketEncryption PutBucketEncryption DeleteBucketEncryption GetObjectLockConfiguration PutObjectLockConfiguration
		GetPublicAccessBlock PutPublicAccessBlock DeletePublicAccessBlock GetBucketReplication ResyncReplication DeleteBucketReplication
		ListBucketAnalyticsConfigurations DeleteBucketAnalyticsConfiguration ListBucketIntelligentTieringConfigurations
		DeleteBucketIntelligentTieringConfiguration ListBucketInventoryConfigurations DeleteBucketInventoryConfiguration
		ListBucketMetricsConfigurations DeleteBucketMetricsConfiguration GetBucketWebsite PutBucketWebsite DeleteBucketWebsite
		ListTagsForResource TagResource UntagResource PutObject GetObject HeadObject DeleteObject GetObjectAcl PutObjectAcl
		GetObjectTagging PutObjectTagging DeleteObjectTagging GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold
		DryRunBucketChange GetImportTarget GetImportRecord PutImportRecord BulkWrite
		PutReplica CreateMultipartUpload UploadPart ListParts CompleteMultipartUpload AbortMultipartUpload`,
}

const routesWithKeys = `ListenBucketNotification GetBucketChanges SetBucketChanges SearchBucket SetBucketSearch GetBucketReads PutBucketReads
	GetReplicationStatus VerifyReplication PutBucketReplication PutBucketInventoryConfiguration PutBucketLogging PutBucketNotificationConfiguration`

// exporting are documents that send something out of the bucket.
var exporting = map[string]string{
	opBulkWrite:            oneInBulk,
	"DeleteObjects":        `<Delete><Object><Key>key</Key></Object></Delete>`,
	"PutBucketReplication": replicationDoc(replicationRule("t0", "<Prefix></Prefix>")),
	"PutBucketLogging":     `<BucketLoggingStatus><LoggingEnabled><TargetBucket>logs</TargetBucket><TargetPrefix/></LoggingEnabled></BucketLoggingStatus>`,
	"PutBucketNotificationConfiguration": `<NotificationConfiguration><QueueConfiguration><Queue>arn:ashlar:sqs::lake:webhook</Queue>` +
		`<Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>`,
	"PutBucketInventoryConfiguration": `<InventoryConfiguration><Id>i</Id><IsEnabled>true</IsEnabled><IncludedObjectVersions>All</IncludedObjectVersions>` +
		`<Schedule><Frequency>Daily</Frequency></Schedule><OptionalFields><Field>ObjectLockMode</Field></OptionalFields><Destination>` +
		`<S3BucketDestination><Bucket>arn:aws:s3:::logs</Bucket><Format>CSV</Format></S3BucketDestination></Destination></InventoryConfiguration>`,
}

func (w *town) rejects(t *testing.T, who credential, rt *route) bool {
	t.Helper()
	body := exporting[rt.op]
	c := testCall{method: rt.method, target: rt.target(), body: body, key: who.key, secret: who.secret, headers: map[string]string{"Content-Md5": md5Base64(body)}}
	if rt.copy {
		c.headers["X-Amz-Copy-Source"] = "bucket/key"
	}
	if rt.on == onTags {
		c.headers[controlAccount] = iam.RootID
	}
	a := w.do(t, c)
	return a.status == 403 || deniedInBulk(a.body) || rt.op == "DeleteObjects" && strings.Contains(a.body, "<Code>AccessDenied</Code>")
}

func TestDenialCoversEveryRoute(t *testing.T) {
	w, ann := deniedTown(t)
	w.do(t, testCall{method: "PUT", target: "/bucket/key", headers: map[string]string{"X-Amz-Tagging": "a=b"}}).want(t, 200, "")
	denials := map[string][]*route{}
	for i := range routes {
		rt, known := &routes[i], false
		for action, ops := range coveredBy {
			if slices.Contains(strings.Fields(ops), rt.op) {
				known = true
				if action != "" {
					denials[action] = append(denials[action], rt)
					if w.rejects(t, ann, rt) {
						t.Errorf("%s is rejected without a denial", rt.op)
					}
				}
			}
		}
		if !known {
			t.Errorf("%s is missing from coveredBy", rt.op)
		}
		denials["s3:*"] = append(denials["s3:*"], rt)
		if strings.HasPrefix(rt.need, "ashlar:") {
			denials["ashlar:*"] = append(denials["ashlar:*"], rt)
		}
	}
	own := func(statements ...string) {
		w.api(t, rootOfHome, "PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", policyOfStatements(statements...)).wants(t, 200, "")
	}
	for action, list := range denials {
		own(allowAll, `{"Effect":"Deny","Action":"`+action+`","Resource":"*"}`)
		w.as(t, rootOfHome, "DELETE", "/bucket?policy", "").want(t, 204, "")
		for _, rt := range list {
			if !w.rejects(t, ann, rt) {
				t.Errorf("%s is served although the user's policy denies %s", rt.op, action)
			}
		}
		own(allowAll)
		w.setBucketPolicy(t, denyTo(action, bucketAndObjects))
		for _, rt := range list {
			if rt.on != onService && rt.op != "CreateBucket" && !w.rejects(t, ann, rt) {
				t.Errorf("%s is served although the bucket's policy denies %s", rt.op, action)
			}
		}
	}
}

func TestDenialByPrefix(t *testing.T) {
	w, ann := deniedTown(t)
	const feed = "/bucket?" + changes.Subresource
	w.setBucketPolicy(t, denyTo("s3:ListBucket", bucketAndObjects+`,"Condition":{"StringNotLike":{"s3:prefix":"ann/*"}}`))
	w.as(t, ann, "GET", feed+"&prefix=ann/", "").want(t, 200, "")
	w.as(t, ann, "GET", feed, "").want(t, 403, "AccessDenied")
	w.as(t, ann, "POST", feed+"=stop&prefix=ann/", "").want(t, 403, "AccessDenied")
	w.setBucketPolicy(t, denyTo("s3:ListBucket", bucketAndObjects+`,"Condition":{"StringNotEquals":{"s3:delimiter":"/"}}`))
	w.as(t, ann, "GET", feed+"&delimiter=/", "").want(t, 403, "AccessDenied")

	for denied, prefixes := range map[string]map[string]bool{
		`"Resource":"arn:aws:s3:::bucket/hr/*"`:                                           {"": true, "h": true, "hr/2030": true, "hq/": false},
		`"Resource":"arn:aws:s3:::bucket/*.key"`:                                          {"any/": true},
		`"Resource":"arn:aws:s3:::bucket/one"`:                                            {"on": true, "one": true, "ones": false},
		`"NotResource":"arn:aws:s3:::bucket/pub/*"`:                                       {"": true, "pub": true, "pub/": false, "pub/a": false},
		bucketAndObjects + `,"Condition":{"StringEquals":{"s3:ExistingObjectTag/a":"b"}}`: {"any/": true},
		bucketAndObjects + `,"Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}}`:   {"": false},
	} {
		w.setBucketPolicy(t, denyTo("s3:GetObject", denied))
		for prefix, want := range prefixes {
			if a := w.as(t, ann, "PUT", "/bucket?replication", replicationDoc(replicationRule("t0", "<Prefix>"+prefix+"</Prefix>"))); (a.status == 403) != want {
				t.Errorf("replication of %q under a denial of %s: %d %s", prefix, denied, a.status, a.body)
			}
		}
	}
}

func TestDenialOfSingleObjects(t *testing.T) {
	w, ann := deniedTown(t)
	w.version(t, "Enabled")
	w.as(t, rootOfHome, "PUT", "/bucket?object-lock", documents["PutObjectLockConfiguration"]).want(t, 200, "")
	from := decodeLines[changes.Line](t, w.as(t, ann, "GET", "/bucket?"+changes.Subresource+"&from=now", ""))
	for _, key := range []string{"open", "sealed"} {
		w.do(t, testCall{method: "PUT", target: "/bucket/" + key, headers: map[string]string{
			"Content-Md5": md5Base64(""), "X-Amz-Tagging": "t=tag-" + key, "X-Amz-Meta-M": "meta-" + key, "X-Amz-Object-Lock-Legal-Hold": "ON",
			"X-Amz-Object-Lock-Mode": "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date": time.Now().Add(time.Hour).UTC().Format(time.RFC3339),
		}}).want(t, 200, "")
	}
	w.as(t, rootOfHome, "POST", "/bucket?"+search.Subresource+"=start", "").want(t, 204, "")
	backend := w.server.backend.(*store.Store)
	indexed := make(chan struct{})
	go func() {
		defer close(indexed)
		backend.RunFeeds(t.Context(), w.server.feedWorkers(backend, &Options{}))
	}()
	t.Cleanup(func() { <-indexed })
	find := func(query string) string {
		for ; ; time.Sleep(20 * time.Millisecond) {
			if a := w.as(t, ann, "GET", "/bucket?"+search.Subresource+"&"+query, "").want(t, 200, ""); !strings.Contains(a.body, search.Building) {
				return a.body
			}
		}
	}
	const sealed = `"Resource":"arn:aws:s3:::bucket/sealed"`
	for _, c := range []struct{ action, on, field, header, term string }{
		{"s3:GetObject", sealed, `"metadata":`, "", "meta=m"},
		{"s3:GetObject", bucketAndObjects + `,"Condition":{"StringEquals":{"s3:ExistingObjectTag/t":"tag-sealed"}}`, `"metadata":`, "", "meta=m"},
		{"s3:GetObjectTagging", sealed, `"tags":`, "X-Amz-Tagging-Count", "tag=t"},
		{"s3:GetObjectRetention", sealed, `"retain_until":`, "X-Amz-Object-Lock-Retain-Until-Date", ""},
		{"s3:GetObjectLegalHold", sealed, `"legal_hold":`, "X-Amz-Object-Lock-Legal-Hold", ""},
	} {
		w.setBucketPolicy(t, denyTo(c.action, c.on))
		for _, query := range []string{"", "&from=" + from[len(from)-1].Position} {
			body := w.as(t, ann, "GET", "/bucket?"+changes.Subresource+query, "").want(t, 200, "").body
			for line := range strings.Lines(body) {
				if strings.Contains(line, c.field) != strings.Contains(line, `"key":"open"`) || strings.Contains(line, `"withheld"`) != strings.Contains(line, `"key":"sealed"`) {
					t.Errorf("%s denied: %s", c.action, line)
				}
			}
			if strings.Count(body, `"key":`) != 2 {
				t.Errorf("%s denied: %s", c.action, body)
			}
		}
		if c.header != "" && (w.as(t, ann, "HEAD", "/bucket/sealed", "").header.Get(c.header) != "" || w.as(t, ann, "HEAD", "/bucket/open", "").header.Get(c.header) == "") {
			t.Errorf("%s denied: HEAD is wrong about %s", c.action, c.header)
		}
		if c.term != "" {
			if got := find(c.term + "&limit=1"); !strings.Contains(got, `"open"`) || !strings.Contains(got, `"truncated":false`) {
				t.Errorf("%s denied: search for %s: %s", c.action, c.term, got)
			}
		}
		if got := find("prefix=s"); !strings.Contains(got, `"sealed"`) {
			t.Errorf("%s denied: a search without tags and metadata: %s", c.action, got)
		}
	}

	// A tag that an object got later covers its earlier changes.
	w.as(t, rootOfHome, "PUT", "/bucket/open?tagging", "<Tagging><TagSet><Tag><Key>late</Key><Value>1</Value></Tag></TagSet></Tagging>").want(t, 200, "")
	w.setBucketPolicy(t, denyTo("s3:GetObject", bucketAndObjects+`,"Condition":{"StringEquals":{"s3:ExistingObjectTag/late":"1"}}`))
	if body := w.as(t, ann, "GET", "/bucket?"+changes.Subresource+"&from="+from[len(from)-1].Position, "").body; strings.Contains(body, "meta-open") || !strings.Contains(body, "meta-sealed") {
		t.Error(body)
	}
}

func TestDeniedTagsAreNotCopiedWithRGWsAnswers(t *testing.T) {
	w, ann := deniedTown(t, func(o *Options) { o.Answers = AnswersRGW })
	w.do(t, testCall{method: "PUT", target: "/bucket/key", headers: map[string]string{"X-Amz-Tagging": "a=b"}}).want(t, 200, "")
	w.setBucketPolicy(t, denyTo("s3:GetObjectTagging", bucketAndObjects))
	w.do(t, testCall{method: "PUT", target: "/bucket/copy", key: ann.key, secret: ann.secret, headers: map[string]string{"X-Amz-Copy-Source": "bucket/key"}}).want(t, 403, "AccessDenied")
}

// openStream returns the body of a response that runs.
func (w *town) openStream(t *testing.T, who credential, target string) io.Reader {
	t.Helper()
	resp, err := w.http.Do(w.request(t, forms[0], testCall{method: "GET", target: target, key: who.key, secret: who.secret, token: who.token}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", target, resp.Status)
	}
	return resp.Body
}

const followFeed = "/bucket?" + changes.Subresource + "&follow&from=now"

func TestStreamsEndWithThePermission(t *testing.T) {
	for name, revoke := range map[string]func(*testing.T, *town, credential){
		"key deleted": func(t *testing.T, w *town, ann credential) {
			w.api(t, rootOfHome, "DeleteAccessKey", "UserName", "ann", "AccessKeyId", ann.key).wants(t, 200, "")
		},
		"policy removed": func(t *testing.T, w *town, _ credential) {
			w.api(t, rootOfHome, "DeleteUserPolicy", "UserName", "ann", "PolicyName", "p").wants(t, 200, "")
		},
		"denied": func(t *testing.T, w *town, _ credential) {
			w.api(t, rootOfHome, "PutUserPolicy", "UserName", "ann", "PolicyName", "q", "PolicyDocument",
				policyOfStatements(`{"Effect":"Deny","Action":"s3:*","Resource":"*"}`)).wants(t, 200, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, ann := deniedTown(t)
			w.as(t, rootOfHome, "PUT", "/idle", "").want(t, 200, "")
			session := w.api(t, ann, "GetSessionToken").wants(t, 200, "").credential()
			var streams []io.Reader
			for _, target := range []string{followFeed, "/?" + subTrace, "/?" + subTrace + "&" + traceBucket + "=idle"} {
				streams = append(streams, w.openStream(t, ann, target), w.openStream(t, session, target))
			}
			kept := w.openStream(t, rootOfHome, followFeed)
			revoke(t, w, ann)
			w.as(t, rootOfHome, "PUT", "/bucket/later", "").want(t, 200, "")
			for i, s := range streams {
				if got, err := io.ReadAll(s); err != nil || strings.Contains(string(got), "later") {
					t.Errorf("stream %d: %v after %s", i, err, got)
				}
			}
			for lines := bufio.NewScanner(kept); !strings.Contains(lines.Text(), "later"); {
				if !lines.Scan() {
					t.Fatal("the stream of another reader ended: ", lines.Err())
				}
			}
		})
	}
}

func TestBucketPolicyReachesRunningStreams(t *testing.T) {
	w, ann := deniedTown(t)
	w.as(t, rootOfHome, "PUT", "/other", "").want(t, 200, "")
	feed, traced := w.openStream(t, ann, followFeed), json.NewDecoder(w.openStream(t, ann, "/?"+subTrace))
	w.setBucketPolicy(t, denyTo("s3:*", bucketAndObjects))
	for bucket, want := range map[string]string{"bucket": "", "other": "later"} {
		w.as(t, rootOfHome, "PUT", "/"+bucket+"/later", "").want(t, 200, "")
		var e trace.Event
		for e.Operation != "PutObject" {
			e = trace.Event{}
			if err := traced.Decode(&e); err != nil {
				t.Fatal(err)
			}
		}
		if e.Bucket != bucket || e.Key != want || e.KeyWithheld != (want == "") {
			t.Errorf("%s: %+v", bucket, e)
		}
	}
	if got, err := io.ReadAll(feed); err != nil || strings.Contains(string(got), "later") {
		t.Errorf("feed: %v after %s", err, got)
	}
}

func TestOneUserCannotTakeAllStreams(t *testing.T) {
	w, ann := deniedTown(t)
	for range ratelimit.SharedStreams {
		w.openStream(t, ann, followFeed)
	}
	w.as(t, ann, "GET", "/bucket?"+changes.Subresource, "").want(t, 503, "SlowDown")
	w.as(t, rootOfHome, "GET", "/bucket?"+changes.Subresource, "").want(t, 200, "")
}

func TestACLLetsOnlyTheInitiatorAbort(t *testing.T) {
	for _, ownership := range []string{"ObjectWriter", "BucketOwnerPreferred"} {
		w := startTown(t, func(o *Options) { o.ObjectOwnership = ownership })
		w.do(t, testCall{method: "PUT", target: "/bucket", headers: map[string]string{"X-Amz-Acl": "public-read-write"}}).want(t, 200, "")
		begin := func(who credential) string {
			return "/bucket/m?uploadId=" + w.do(t, testCall{method: "POST", target: "/bucket/m?uploads", key: who.key, secret: who.secret,
				headers: map[string]string{"X-Amz-Acl": "bucket-owner-full-control"}}).want(t, 200, "").field("UploadId")
		}
		owners, theirs := begin(rootOfHome), begin(rootOfOther)
		for _, method := range []string{"GET", "DELETE"} {
			w.as(t, rootOfOther, method, owners, "").want(t, 403, "AccessDenied")
			w.do(t, testCall{method: method, target: theirs, tamper: anonymise}).want(t, 403, "AccessDenied")
		}
		w.as(t, rootOfOther, "GET", theirs, "").want(t, 200, "")
		w.as(t, rootOfOther, "DELETE", theirs, "").want(t, 204, "")
		w.as(t, rootOfOther, "DELETE", "/bucket/m?uploadId=none", "").want(t, 404, "NoSuchUpload")
		w.as(t, rootOfHome, "DELETE", begin(rootOfOther), "").want(t, 204, "")
	}
}

func TestMismatchDoesNotRepeatCookies(t *testing.T) {
	g := start(t)
	a := g.do(t, testCall{method: "GET", target: "/bucket/k", key: testKey, secret: "wrong",
		headers: map[string]string{"Cookie": "session=private", "Proxy-Authorization": "Basic private"}}).want(t, 403, "SignatureDoesNotMatch")
	if !strings.Contains(a.body, "cookie:REDACTED") || strings.Contains(a.body, "private") || strings.Contains(a.body, fmt.Sprintf("% x", "private")) {
		t.Error(a.body)
	}
}
