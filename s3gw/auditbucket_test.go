package s3gw

import (
	"bytes"
	"compress/gzip"
	"context"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/internal/objectdata/copybody"
	"ashlar/s3gw/internal/reports/delivery"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// inAuditBucket names every route under what it does to an audit bucket. A new route has to be entered here.
var inAuditBucket = map[string]string{
	"nothing": `ListBuckets ListAccounts ManageAccount ListLimits SetLimit GetUsage GetAuditLog GetAuditSettings SetAuditSettings TraceRequests DryRunBucketChange GetImportTarget CreateBucket
		GetSiteStatus ManageSites ReportSites CallSite`,
	"read": `HeadBucket ListObjects ListObjectsV2 ListMultipartUploads ListObjectVersions GetBucketLocation GetBucketAcl GetBucketVersioning
		GetBucketNotificationConfiguration GetBucketLogging GetBucketAccelerateConfiguration GetBucketRequestPayment GetBucketAbac
		GetBucketOwnershipControls GetBucketPolicy GetBucketPolicyStatus GetBucketTagging GetBucketLifecycleConfiguration GetBucketCors
		GetBucketEncryption GetObjectLockConfiguration GetPublicAccessBlock GetBucketReplication GetReplicationStatus VerifyReplication
		ListBucketAnalyticsConfigurations ListBucketIntelligentTieringConfigurations ListBucketInventoryConfigurations
		ListBucketMetricsConfigurations GetBucketWebsite GetBucketReads GetBucketChanges SearchBucket GetImportRecord ListTagsForResource
		GetObject HeadObject GetObjectAcl GetObjectTagging GetObjectAttributes GetObjectRetention GetObjectLegalHold ListParts ListenBucketNotification`,
	"manage": `DeleteBucket PutBucketAcl PutBucketVersioning PutBucketRequestPayment PutBucketAbac PutBucketOwnershipControls
		DeleteBucketOwnershipControls PutBucketPolicy DeleteBucketPolicy PutBucketTagging DeleteBucketTagging PutBucketLifecycleConfiguration
		DeleteBucketLifecycle PutBucketCors DeleteBucketCors PutBucketEncryption DeleteBucketEncryption PutObjectLockConfiguration
		PutPublicAccessBlock DeletePublicAccessBlock DeleteBucketAnalyticsConfiguration DeleteBucketIntelligentTieringConfiguration
		DeleteBucketMetricsConfiguration PutBucketWebsite DeleteBucketWebsite PutBucketReads SetBucketChanges SetBucketSearch
		TagResource UntagResource PutObjectRetention PutObjectLegalHold AbortMultipartUpload`,
	"export": `PutBucketNotificationConfiguration PutBucketLogging PutBucketReplication ResyncReplication DeleteBucketReplication
		PutBucketInventoryConfiguration DeleteBucketInventoryConfiguration`,
	"write": `PutObject PostObject CopyObject DeleteObject DeleteObjects BulkWrite PutReplica PutImportRecord CreateMultipartUpload UploadPart
		UploadPartCopy CompleteMultipartUpload PutObjectAcl PutObjectTagging DeleteObjectTagging`,
}

// useAuditBucket names the audit bucket, and returns the key of an object that the log has stored there.
func (w *town) useAuditBucket(t *testing.T, name string) string {
	t.Helper()
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&days=1&bucket="+name, "").want(t, 200, "")
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if list := w.as(t, rootOfHome, "GET", "/"+name+"?prefix=log/", ""); strings.Contains(list.body, "<Key>") {
			return list.field("Key")
		}
	}
	t.Fatal("the log stores nothing")
	return ""
}

// userWith returns a user with a built-in policy.
func (w *town) userWith(t *testing.T, name string) credential {
	who := w.user(t, name, "")
	w.api(t, rootOfHome, "AttachUserPolicy", "UserName", name, "PolicyArn", "arn:aws:iam::aws:policy/"+name).wants(t, 200, "")
	return who
}

func TestEveryRouteAgainstTheAuditBucket(t *testing.T) {
	computes(t)
	w, _ := auditedTown(t)
	key := w.useAuditBucket(t, "bucket")
	w.share(t, rootOfHome, "*") // no bucket policy opens it
	w.as(t, rootOfHome, "PUT", "/plain", "").want(t, 200, "")
	type sender struct {
		name string
		credential
		may string
	}
	tenant, _ := w.tenant(t, "lab")
	auditor := w.user(t, "auditor", allow(`["*","ashlar:GetAuditLog"]`, "*"))
	w.api(t, rootOfHome, "PutUserPermissionsBoundary", "UserName", "auditor", "PermissionsBoundary", "arn:aws:iam::aws:policy/AdministratorAccess").wants(t, 200, "")
	var senders []sender
	for _, p := range directory.Builtin() {
		senders = append(senders, sender{p.Name, w.userWith(t, p.Name), ""})
	}
	const both = `["*","s3:ReplicateObject","ashlar:GetAuditLog","ashlar:ManageAuditLog"]`
	senders = append(senders,
		sender{"wildcards", w.user(t, "wild", allow(`["s3:*","ashlar:*","ashlar:*AuditLog"]`, "*")), ""},
		sender{"NotAction", w.user(t, "not", policyOfStatements(`{"Effect":"Allow","NotAction":"iam:*","Resource":"*"}`)), ""},
		sender{"a denial", w.user(t, "denied", policyOfStatements(`{"Effect":"Allow","Action":`+both+`,"Resource":"*"}`,
			`{"Effect":"Deny","Action":"ashlar:*AuditLog","Resource":"*"}`)), ""},
		sender{"a tenant", tenant, ""}, sender{"a configured account", rootOfOther, ""},
		sender{"an auditor", auditor, "read"},
		sender{"a manager", w.user(t, "manager", allow(`["*","ashlar:ManageAuditLog"]`, "*")), "manage"},
		sender{"both", w.user(t, "both", allow(both, "*")), "read manage export"},
		sender{"root", rootOfHome, "read manage export"})

	w.anonymous(t, "/bucket/"+key).want(t, 403, "AccessDenied")
	kinds := map[string]string{}
	for kind, ops := range inAuditBucket {
		for op := range strings.FieldsSeq(ops) {
			kinds[op] = kind
		}
	}
	for _, who := range racetest.Sample(senders, 7) {
		for i := range routes {
			switch rt := &routes[i]; kinds[rt.op] {
			case "":
				t.Fatalf("%s is missing from inAuditBucket", rt.op)
			case "nothing":
			default:
				if want := !strings.Contains(who.may, kinds[rt.op]); w.rejects(t, who.credential, rt) != want {
					t.Errorf("%s as %s: want rejected = %v", rt.op, who.name, want)
				}
			}
		}
		status := 403
		if strings.Contains(who.may, "read") {
			status = 200
		}
		if who.credential != tenant && who.credential != rootOfOther { // those see their own records
			for query, permission := range map[string]string{"": "read", "&verify=true": "read", "-settings": "manage"} {
				a, action := w.as(t, who.credential, "GET", "/?x-ashlar-audit"+query, ""), map[string]string{"read": getAuditLogAction, "manage": manageAuditLogAction}[permission]
				if may := strings.Contains(who.may, permission); may != (a.status == 200) || !may && !strings.Contains(a.body, action+" by name") {
					t.Errorf("x-ashlar-audit%s as %s: %d %.300s", query, who.name, a.status, a.body)
				}
			}
		}
		for _, f := range forms[:3] { // the last is a presigned URL
			if a := w.send(t, w.request(t, f, testCall{method: "GET", target: "/bucket/" + key, key: who.key, secret: who.secret})); a.status != status {
				t.Errorf("GET with %s as %s: %d, want %d", f.name, who.name, a.status, status)
			}
		}
		upload := w.as(t, rootOfHome, "POST", "/plain/copy?uploads", "").want(t, 200, "").field("UploadId")
		for _, target := range []string{"/plain/copy", "/plain/copy?partNumber=1&uploadId=" + upload} {
			c := testCall{method: "PUT", target: target, key: who.key, secret: who.secret, headers: map[string]string{"X-Amz-Copy-Source": "bucket/" + key}}
			if a := w.do(t, c); a.status != status {
				t.Errorf("a copy to %s as %s: %d, want %d", target, who.name, a.status, status)
			}
		}
	}
	if list := w.as(t, rootOfHome, "GET", "/bucket?versions", "").body; strings.Contains(list, "<DeleteMarker>") || strings.Contains(list, "key</Key>") {
		t.Errorf("somebody has written: %s", list)
	}
	if body := w.as(t, senders[0].credential, "GET", "/bucket", "").body; !strings.Contains(body, "ashlar:GetAuditLog") {
		t.Errorf("the denial does not name the permission: %s", body)
	}
	if body := w.as(t, tenant, "GET", "/bucket", "").body; strings.Contains(body, "audit") {
		t.Errorf("a stranger learns what the bucket is: %s", body)
	}
}

func TestNothingIsDeliveredToTheAuditBucket(t *testing.T) {
	w, _ := auditedTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.do(t, testCall{method: "PUT", target: "/logs", headers: map[string]string{"X-Amz-Bucket-Object-Lock-Enabled": "true"}}).want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/logs?policy", policyOfStatements(`{"Effect":"Allow","Principal":{"Service":["`+delivery.LogPrincipal+`","`+delivery.InventoryPrincipal+
		`"]},"Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/*"}`)).want(t, 204, "")
	deliver := func() (log, report error) {
		_, report = w.server.deliveries.InventoryTarget(t.Context(), iam.RootCanonical(), &s3.Inventory{Target: "logs"})
		return deliverLine(t, w.server), report
	}
	w.as(t, rootOfHome, "PUT", "/bucket?logging", exporting["PutBucketLogging"]).want(t, 200, "")
	if log, report := deliver(); log != nil || report != nil {
		t.Fatal(log, report)
	}
	delivered := w.as(t, rootOfHome, "GET", "/logs?versions", "")
	w.as(t, rootOfHome, "DELETE", "/logs/"+delivered.field("Key")+"?versionId="+delivered.field("VersionId"), "").want(t, 204, "")
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&days=1&bucket=logs", "").want(t, 200, "")
	if log, report := deliver(); log == nil || report == nil {
		t.Errorf("earlier settings still deliver: %v, %v", log, report)
	}
	w.as(t, rootOfHome, "PUT", "/bucket?logging", exporting["PutBucketLogging"]).want(t, 400, "InvalidTargetBucketForLogging")
	w.as(t, rootOfHome, "PUT", "/bucket?inventory&id=i", exporting["PutBucketInventoryConfiguration"]).want(t, 400, "InvalidS3DestinationBucket")
}

// Version 4 did not mark its audit buckets. The next gateway protects them from its first request,
// also while it cannot store the marks.
func TestAuditBucketsOfVersion4AreProtected(t *testing.T) {
	w, rows := auditedTown(t)
	w.useAuditBucket(t, "earlier")
	for ; ; time.Sleep(20 * time.Millisecond) { // until the log has the row of that object
		page, err := rows.Scan(t.Context(), 0, meta.ScanRequest{Start: row.AuditKey('s', nil), End: row.AuditKey('t', nil), Limit: 1})
		if err != nil {
			t.Fatal(err)
		} else if len(page.Rows) > 0 {
			break
		}
	}
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&bucket=current", "").want(t, 200, "")
	w.do(t, testCall{method: "PUT", target: "/locked", headers: map[string]string{"X-Amz-Bucket-Object-Lock-Enabled": "true"}}).want(t, 200, "")
	staff, backend := w.userWith(t, "AmazonS3FullAccess"), w.server.backend.(*store.Store)
	w.stopAudit()
	for _, name := range []string{"earlier", "current"} {
		if err := backend.PutSetting(t.Context(), name, auditlog.MarkSetting, nil); err != nil {
			t.Fatal(err)
		}
	}
	rows.full.Store(true)
	next := &town{now: time.Now, gateway: start(t, func(o *Options) {
		o.Backend, o.Credentials, o.Operator = backend, w.directory, iam.RootCanonical()
		o.openAudit(backend, rows, nil)
	})}
	next.runAudit(t)
	for name, status := range map[string]int{"earlier": 403, "current": 403, "locked": 200} {
		if a := next.as(t, staff, "GET", "/"+name, ""); a.status != status {
			t.Errorf("%s: %d, want %d", name, a.status, status)
		}
	}
	rows.full.Store(false)
	for _, name := range []string{"earlier", "current"} {
		for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			if mark, _ := backend.Setting(t.Context(), name, auditlog.MarkSetting); mark != nil {
				break
			} else if time.Now().After(end) {
				t.Fatalf("%s gets no mark", name)
			}
		}
	}
}

func TestAnAccountsAdministratorReadsItsOwnRecords(t *testing.T) {
	w, _ := auditedTown(t)
	tenant, _ := w.tenant(t, "lab")
	w.as(t, rootOfHome, "PUT", "/ours", "").want(t, 200, "")
	w.as(t, tenant, "PUT", "/theirs", "").want(t, 200, "")
	w.wantAudit(t, w.administratorOf(t, tenant), "&action=CreateBucket", "s3:CreateBucket theirs OK")
}

func TestANewTargetNeedsBothAuditPermissions(t *testing.T) {
	w, _ := auditedTown(t)
	const set = "/?x-ashlar-audit-settings&notify="
	manager := w.user(t, "manager", allow(`["*","ashlar:ManageAuditLog"]`, "*"))
	if body := w.as(t, manager, "POST", set+"lake", "").want(t, 403, "AccessDenied").body; !strings.Contains(body, getAuditLogAction) {
		t.Errorf("the denial does not name the permission: %s", body)
	}
	w.as(t, w.user(t, "both", policyOfStatements(allowAll)), "POST", set+"lake", "").want(t, 200, "")
	w.as(t, manager, "POST", set+"lake", "").want(t, 200, "")
	w.as(t, manager, "POST", set, "").want(t, 200, "")
}

func (w *town) createLocked(t *testing.T, name string) {
	t.Helper()
	w.do(t, testCall{method: "PUT", target: "/" + name, headers: map[string]string{"X-Amz-Bucket-Object-Lock-Enabled": "true"}}).want(t, 200, "")
}

func TestABucketInUseDoesNotBecomeTheAuditBucket(t *testing.T) {
	w, _ := auditedTown(t)
	const set = "/?x-ashlar-audit-settings&days=1&bucket="
	for name, requests := range map[string][]string{"object": {"PUT /k"}, "hidden": {"PUT /k", "DELETE /k"}, "upload": {"POST /k?uploads"}} {
		w.createLocked(t, name)
		for _, request := range requests {
			method, target, _ := strings.Cut(request, " ")
			w.as(t, rootOfHome, method, "/"+name+target, "")
		}
		if body := w.as(t, rootOfHome, "POST", set+name, "").want(t, 400, "InvalidArgument").body; !strings.Contains(body, "name a new bucket") {
			t.Errorf("%s: no remedy in %s", name, body)
		}
		w.as(t, rootOfHome, "PUT", "/"+name+"/still-writable", "").want(t, 200, "")
	}
	w.createLocked(t, "empty")
	w.useAuditBucket(t, "empty")
	for _, name := range []string{"next", "empty", "empty"} {
		w.as(t, rootOfHome, "POST", set+name, "").want(t, 200, "")
	}
}

// packedRecords returns the content of an object of the log.
func packedRecords(times ...time.Time) []byte {
	var content bytes.Buffer
	w := gzip.NewWriter(&content)
	for _, at := range times {
		line, _ := audit.Link{}.Chain((&audit.Record{Time: at, Action: "s3:CreateBucket"}).Append(nil))
		_, _ = w.Write(append(line, '\n'))
	}
	_ = w.Close()
	return content.Bytes()
}

// The log's rows no longer name a bucket whose locks have all ended.
func TestAFormerAuditBucketIsRecognizedByItsObjects(t *testing.T) {
	w, rows := auditedTown(t)
	staff, backend := w.userWith(t, "AmazonS3FullAccess"), w.server.backend.(*store.Store)
	w.stopAudit()
	chained, batch := audit.Link{Seq: 7, Hash: strings.Repeat("ab", 32)}.Key(), audit.RequestsPrefix+"2020/01/02/030405-1"+audit.ObjectSuffix
	const day = 24 * time.Hour
	written := time.Date(2020, 1, 2, 3, 4, 15, 5e8, time.UTC)
	lockFor := func(d time.Duration) store.Lock {
		return store.Lock{Mode: store.Compliance, Until: written.Add(d).Truncate(time.Second)}
	}
	ended, lasting := lockFor(day), lockFor(audit.DaysMax*day)
	earlier := store.New(rows, rows.content, w.server.maps, store.Options{Clock: func() time.Time { return written }})
	t.Cleanup(earlier.Close)
	content := []byte("x")
	write := func(bucket, key string, lock store.Lock, replica *store.Replica) {
		t.Helper()
		req := &store.PutRequest{Bucket: bucket, Key: key, Owner: iam.RootCanonical(), Lock: lock, Conditions: store.Conditions{Replica: replica}}
		if _, err := earlier.PutObject(t.Context(), req, copybody.Of(content)); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]int{"chained": 403, "requests": 403, "hidden": 403, "copy": 200, "locked-copy": 200, "replica": 200, "other-logs": 200, "forged": 200,
		"locked-requests": 403, "archive": 200, "same-lock": 200,
		"extended": 403, "extended-by-days": 403, "extended-requests": 403, "extended-copy": 200, "extended-other": 200}
	for name := range want {
		w.createLocked(t, name)
	}
	write("chained", chained, ended, nil)
	write("requests", batch, ended, nil)
	write("locked-requests", batch, lasting, nil)
	write("archive", chained, lasting, nil) // copies with a lock of their own
	write("archive", audit.RequestsPrefix+"2020/01/01/030405-1"+audit.ObjectSuffix, lasting, nil)
	write("same-lock", chained, lockFor(day-time.Hour), nil) // a later copy with the original's lock
	write("same-lock", batch, lockFor(day-10*time.Minute), nil)
	write("hidden", chained, ended, nil)
	if _, err := backend.DeleteObject(t.Context(), "hidden", chained, "", iam.RootCanonical(), store.Conditions{}); err != nil {
		t.Fatal(err)
	}
	write("copy", chained, store.Lock{}, nil)
	if err := earlier.SetObjectLock(t.Context(), "locked-copy", &store.DefaultLock{Mode: store.Compliance, Days: 1}); err != nil {
		t.Fatal(err)
	}
	extended := lockFor(40*day + 5*time.Hour)
	write("extended-requests", batch, extended, nil)
	write("extended-other", chained, extended, nil)
	content = packedRecords(written.Add(-2*time.Hour), written.Add(-time.Hour))
	write("extended-copy", chained, extended, nil)
	write("extended-copy", audit.RequestsPrefix+"2020/01/01/030405-1"+audit.ObjectSuffix, extended, nil)
	content = packedRecords(written.Add(-time.Hour), written.Add(-time.Minute))
	write("extended", chained, extended, nil)
	write("extended-by-days", chained, store.Lock{Mode: store.Compliance, Until: written.Add(40 * day)}, nil)
	write("locked-copy", chained, store.Lock{}, nil) // a mirror that copies at once
	write("locked-copy", batch, store.Lock{}, nil)
	write("replica", chained, ended, &store.Replica{ID: row.NewVersionID(written), Modified: written})
	write("other-logs", "log/0001.gz", ended, nil)
	if err := backend.Jobs().Commit(t.Context(), 0, &meta.Txn{Deletes: [][]byte{row.AuditKey('a', nil)}}); err != nil { // version 4 has no such row
		t.Fatal(err)
	}
	restart := func() *town {
		next := &town{now: time.Now, gateway: start(t, func(o *Options) {
			o.Backend, o.Credentials, o.Operator = backend, w.directory, iam.RootCanonical()
			o.openAudit(backend, rows, nil)
		})}
		next.runAudit(t)
		for name, status := range want {
			if a := next.as(t, staff, "GET", "/"+name, ""); a.status != status {
				t.Errorf("%s: %d, want %d", name, a.status, status)
			}
		}
		return next
	}
	rows.full.Store(true) // no mark can be stored yet
	next := restart()
	rows.full.Store(false)
	for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		page, err := rows.Scan(t.Context(), 0, meta.ScanRequest{Start: row.AuditKey('a', nil), End: row.AuditKey('b', nil), Limit: 1})
		if err == nil && len(page.Rows) == 1 && strings.Contains(string(page.Rows[0].Value), `"complete":true`) {
			break
		} else if time.Now().After(end) {
			t.Fatal("the search does not end", err)
		}
	}
	next.stopAudit()
	write("forged", chained, ended, nil)
	restart()
}

// runAudit runs the gateway's audit log until the test ends or calls stopAudit.
func (w *town) runAudit(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.server.audit.Run(ctx) })
	w.stopAudit = func() { cancel(); running.Wait() }
	t.Cleanup(w.stopAudit)
}

func TestQuotasInTheConsoleAndTheAuditLog(t *testing.T) {
	w, _ := auditedTown(t)
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&days=1&bucket=log", "").want(t, 200, "")
	tenant, _ := w.tenant(t, "lab")
	w.as(t, tenant, "PUT", "/theirs", "").want(t, 200, "")
	w.as(t, tenant, "PUT", "/theirs?policy", `{"Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"arn:aws:s3:::theirs"}}`).want(t, 204, "")
	pages := console.New(console.Options{Credentials: w.directory, Operator: iam.RootCanonical(), Audit: w.server.audit, Gateway: &console.Gateway{
		Handler: w.server.Handler(), Region: testRegion, Writable: true, Quotas: auditedQuotas{w.server}, Authorizer: w.server.Authorizer()}})
	post := func(target, cookie string, form url.Values) *httptest.ResponseRecorder {
		r, response := httptest.NewRequest("POST", target, strings.NewReader(form.Encode())), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Cookie", cookie)
		pages.ServeHTTP(response, r)
		return response
	}
	admin, manager := w.userWith(t, "AdministratorAccess"), w.user(t, "manager", policyOfStatements(allowAll))
	signIn := func(who credential) string {
		cookie, _, _ := strings.Cut(post("/sign-in", "", url.Values{"key": {who.key}, "secret": {who.secret}}).Header().Get("Set-Cookie"), ";")
		return cookie
	}
	for who, want := range map[credential]string{admin: getAuditLogAction + " by name", manager: "s3:CreateBucket"} {
		r, response := httptest.NewRequest("GET", "/audit", nil), httptest.NewRecorder()
		r.Header.Set("Cookie", signIn(who))
		pages.ServeHTTP(response, r)
		if (response.Code == 200) != (who == manager) || !strings.Contains(response.Body.String(), want) {
			t.Errorf("the audit page has status %d, and lacks %q: %s", response.Code, want, response.Body)
		}
	}
	for _, c := range []struct {
		who    credential
		bucket string
		want   uint64
	}{{admin, "log", 0}, {admin, "theirs", 1e9}, {manager, "log", 1e9}} {
		response := post("/quota?bucket="+c.bucket, signIn(c.who), url.Values{"amount": {"1"}, "unit": {"GB"}})
		if b, err := w.server.backend.HeadBucket(t.Context(), c.bucket); err != nil || b.Quota.Bytes != c.want {
			t.Errorf("the quota of %s is %d after status %d, want %d: %v", c.bucket, b.Quota.Bytes, response.Code, c.want, err)
		}
	}
	w.wantAudit(t, tenant, "&action=SetBucketQuota", "ashlar:SetBucketQuota theirs OK")
}
