package s3gw

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// watchedRows counts the transactions that change buckets or identities, and those of them with a record.
type watchedRows struct {
	meta.Store
	t                 *testing.T
	changes, recorded atomic.Int64
	full, unsaved     atomic.Bool
	content           *heap // of the store that has these rows, if a test needs it
}

func (m *watchedRows) Calls() (meta.Store, meta.Calls) {
	return m, watchedCalls{meta.CallsOf(m.Store), m}
}

func (m *watchedRows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return meta.CallsOf(m).Commit(ctx, meta.Options{}, shard, txn)
}

type watchedCalls struct {
	meta.Calls
	rows *watchedRows
}

func (c watchedCalls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	m := c.rows
	if !meta.OptionsOf(ctx).IsZero() {
		m.t.Errorf("the context of a commit has options: %+v", txn)
	}
	if m.full.Load() && !opts.Removal && len(txn.Puts) > 0 {
		return ashlar.E("test", "", ashlar.Full, nil)
	}
	writes := func(kind byte) bool {
		return slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == kind }) ||
			slices.ContainsFunc(txn.Deletes, func(key []byte) bool { return key[0] == kind })
	}
	err := c.Calls.Commit(ctx, opts, shard, txn)
	if err == nil && (writes(row.KindBucket) || writes(row.KindIdentity)) {
		m.changes.Add(1)
		if writes(row.KindAudit) {
			m.recorded.Add(1)
		}
		if m.unsaved.Load() {
			return meta.Unsaved("shard 0")
		}
	}
	return err
}

func auditedTown(t *testing.T, options ...func(*Options)) (*town, *watchedRows) {
	w, rows := townWithIdleLog(t, store.Options{}, options...)
	w.runAudit(t)
	return w, rows
}

func townWithIdleLog(t *testing.T, ofStore store.Options, options ...func(*Options)) (*town, *watchedRows) {
	m := &topology.Map{Epoch: 1, Level: topology.Level6, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 2}}
	rows, maps := &watchedRows{Store: metatest.NewModel(), t: t}, func() *topology.Map { return m }
	rows.content = &heap{data: map[ashlar.WriteID][]byte{}}
	s := store.New(rows, rows.content, maps, ofStore)
	t.Cleanup(s.Close)
	var users *directory.Directory
	w := startTown(t, func(o *Options) {
		users = directory.New(rows, o.Credentials.(*directory.Directory).Static, directory.Options{MinIO: true})
		o.Backend, o.Credentials, o.Maps, o.Operator, o.ObjectOwnership = s, users, maps, iam.RootCanonical(), "ObjectWriter"
		o.Replication, o.Targets = someTarget(t), []courier.Config{{Name: "lake", Kind: "webhook"}}
		for _, option := range options {
			option(o)
		}
		o.openAudit(s, rows, nil)
	})
	w.directory = users
	return w, rows
}

func (w *town) auditRecords(t *testing.T, who credential, query string) (list []audit.Record) {
	t.Helper()
	for line := range strings.Lines(w.as(t, who, "GET", "/?x-ashlar-audit"+query, "").want(t, 200, "").body) {
		var r audit.Record
		if err := json.Unmarshal([]byte(line), &r); err != nil || strings.HasPrefix(line, `{"problem"`) {
			t.Fatal(line, err)
		}
		if r.Action != "" && r.Batch == nil {
			list = append(list, r)
		}
	}
	return list
}

func (w *town) wantAudit(t *testing.T, who credential, query string, want ...string) {
	t.Helper()
	var got []string
	for _, r := range w.auditRecords(t, who, query) {
		got = append(got, strings.Join(strings.Fields(fmt.Sprintln(r.Action, r.Bucket, r.Resource, r.Result)), " "))
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// changing has what else a changing route needs to succeed: a document, or the rest of the query.
var changing = map[string]string{
	"ManageAccount":   "=create&account=lab",
	"SetLimit":        "=account&name=root&requests-per-second=100000",
	"PutBucketPolicy": denyTo("s3:GetObject", bucketAndObjects),

	"PutBucketInventoryConfiguration": "&id=i", "DeleteBucketInventoryConfiguration": "&id=i", "SetAuditSettings": "&days=2",
	"DryRunBucketChange": "=ownershipControls&method=PUT&bucket=logs", "PutBucketReads": "=stale", "SetBucketChanges": "=start", "SetBucketSearch": "=start",
}

// rejectedChanges cannot succeed here: there is no such configuration, no keyring, or no other site.
var rejectedChanges = nameSet(`DeleteBucketAnalyticsConfiguration DeleteBucketIntelligentTieringConfiguration DeleteBucketMetricsConfiguration PutBucketEncryption ManageSites`)

// What a route changed is read from the transactions, not from the table that decides what is recorded.
func TestEveryRouteIsAudited(t *testing.T) {
	computes(t)
	t.Run("admin", testEveryAdminRouteIsAudited)
	w, rows := auditedTown(t)
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&bucket=audit&days=1", "").want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/logs", "").want(t, 200, "")
	want := map[string]string{} // by request id
	for i := range routes {
		rt := &routes[i]
		c := testCall{method: rt.method, target: rt.target(), body: cmp.Or(exporting[rt.op], documents[rt.op]), headers: map[string]string{}}
		if more := changing[rt.op]; strings.IndexAny(more, "&=") == 0 {
			c.target += more
		} else {
			c.body = cmp.Or(more, c.body)
		}
		c.headers["Content-Md5"] = md5Base64(c.body)
		switch {
		case rt.copy:
			c.headers["X-Amz-Copy-Source"] = "logs/key"
		case rt.on == onTags:
			c.headers[controlAccount] = iam.RootID
		case rt.op == "PutBucketAcl":
			c.body, c.headers = "", map[string]string{"X-Amz-Acl": "private"}
		}
		rows.changes.Store(0)
		rows.recorded.Store(0)
		a := w.do(t, c)
		if n := rows.changes.Load(); rows.recorded.Load() != min(n, 1) {
			t.Errorf("%s: %d of its %d changing transactions have a record", rt.op, rows.recorded.Load(), n)
		}
		if rt.changes() && a.status >= 300 && !rejectedChanges[rt.op] {
			t.Errorf("%s needs an entry in changing: %s", rt.op, a.body)
		}
		// A dry run only reads. What the other site sends was recorded there, and changes of role have records of their own.
		if rt.on != onService || rt.method != "GET" && rt.op != "DryRunBucketChange" && rt.op != opSitePeer {
			want[a.header.Get("X-Amz-Request-Id")] = rt.auditAction()
		}
		if rt.op == "CreateBucket" || rt.op == "DeleteBucket" {
			w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
			w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&of=bucket&requests=on", "").want(t, 200, "")
		}
	}
	got := map[string]int{}
	for _, r := range w.auditRecords(t, rootOfHome, "&requests=true") {
		if r.Action == want[r.Request] && r.Result != audit.Started && r.AccessKey == testKey && r.Source == "127.0.0.1" && time.Since(r.Time) < time.Hour {
			got[r.Request]++
		}
	}
	for id, action := range want {
		if got[id] != 1 {
			t.Errorf("%s has %d records", action, got[id])
		}
	}
	w.wantAudit(t, rootOfHome, "&action=PutBucketVersioning", "s3:PutBucketVersioning bucket Started", "s3:PutBucketVersioning bucket OK")
}

func TestAuditOfObjectRequests(t *testing.T) {
	w, _ := auditedTown(t)
	const on = "/?x-ashlar-audit-settings&of=theirs&requests=on"
	w.as(t, rootOfOther, "PUT", "/theirs", "").want(t, 200, "")
	w.as(t, rootOfOther, "PUT", "/plain", "").want(t, 200, "")
	w.as(t, rootOfHome, "POST", on, "").want(t, 400, "InvalidRequest")
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&bucket=plain&days=1", "").want(t, 409, "BucketAlreadyExists")
	for _, bad := range []string{"bucket=log", "days=1", "bucket=log&days=36501", "notify=nobody", "of=theirs"} {
		w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&"+bad, "").want(t, 400, "InvalidArgument")
	}
	if list := w.as(t, rootOfHome, "GET", "/", "").body; strings.Contains(list, "<Bucket>") {
		t.Errorf("a bucket that nobody asked for: %s", list)
	}
	w.as(t, rootOfHome, "POST", "/?x-ashlar-audit-settings&bucket=log&days=1", "").want(t, 200, "")
	w.as(t, rootOfHome, "POST", on, "").want(t, 200, "")
	ann := w.user(t, "ann", policyOfStatements(allowAll, `{"Effect":"Deny","Action":"s3:ListBucket","Resource":"*"}`))

	w.as(t, rootOfOther, "PUT", "/theirs/key", "x").want(t, 200, "")
	w.as(t, ann, "GET", "/theirs/key", "").want(t, 403, "AccessDenied")
	doc := exporting["DeleteObjects"]
	for _, c := range []testCall{
		{method: "PUT", target: "/plain/copy", headers: map[string]string{"X-Amz-Copy-Source": "theirs/key"}},
		{method: "POST", target: "/theirs?delete", body: doc, headers: map[string]string{"Content-Md5": md5Base64(doc)}},
	} {
		c.key, c.secret = rootOfOther.key, rootOfOther.secret
		w.do(t, c).want(t, 200, "")
	}
	w.wantAudit(t, ann, "&requests=true&action=PutObject", "s3:PutObject theirs OK")
	w.wantAudit(t, ann, "&requests=true&prefix=k")
	w.wantAudit(t, rootOfOther, "&requests=true", "s3:CreateBucket theirs OK", "s3:CreateBucket plain OK", "ashlar:SetAuditSettings theirs OK",
		"s3:PutObject theirs key OK", "s3:GetObject theirs key AccessDenied", "s3:GetObject theirs key OK", "s3:DeleteObject theirs key OK", "s3:DeleteObjects theirs OK")
	for _, foreign := range []string{"&verify=true", "&account=" + iam.RootID, "-settings"} {
		w.as(t, rootOfOther, "GET", "/?x-ashlar-audit"+foreign, "").want(t, 403, "AccessDenied")
	}

	batch := w.as(t, rootOfHome, "GET", "/log?versions&prefix=requests", "")
	w.do(t, testCall{method: "DELETE", target: "/log/" + batch.field("Key") + "?versionId=" + batch.field("VersionId"),
		headers: map[string]string{"X-Amz-Bypass-Governance-Retention": "true"}}).want(t, 403, "AccessDenied")
	w.as(t, rootOfHome, "DELETE", "/log/"+batch.field("Key"), "").want(t, 403, "AccessDenied")
	if _, err := w.server.backendFor(nil, nil).DeleteObject(t.Context(), "log", batch.field("Key"), "", iam.RootCanonical(), store.Conditions{}); err != nil { // as version 4 allowed
		t.Fatal(err)
	}
	w.wantAudit(t, rootOfHome, "&requests=true&action=PutObject", "s3:PutObject theirs key OK")
	w.wantAudit(t, rootOfHome, "&requests=true&bucket=log&action=DeleteObject",
		"s3:DeleteObject log "+batch.field("Key")+" AccessDenied", "s3:DeleteObject log "+batch.field("Key")+" AccessDenied")
}

func TestAuditOfSignInsHasNoSecrets(t *testing.T) {
	w, _ := auditedTown(t)
	ann := w.user(t, "ann", "")
	session := w.api(t, ann, "GetSessionToken").wants(t, 200, "").credential()
	const private = "never-in-the-log"
	w.api(t, rootOfHome, "ImportAccessKey", "UserName", "ann", "AccessKeyId", "imported", "SecretAccessKey", private).wants(t, 200, "")
	w.api(t, credential{}, "AssumeRoleWithWebIdentity", "RoleArn", "x", "RoleSessionName", "pod", "WebIdentityToken", private).wantsNot(t, 200)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/bucket?policy", private).wantsNot(t, 204)
	w.send(t, w.request(t, forms[2], testCall{method: "PUT", target: "/denied", key: session.key, secret: session.secret, token: session.token})).wantsNot(t, 200)

	pages := console.New(console.Options{Credentials: w.directory, Operator: iam.RootCanonical(), Audit: w.server.audit,
		Gateway: &console.Gateway{Handler: w.server.Handler(), Region: testRegion, Writable: true, Quotas: auditedQuotas{w.server}}})
	cookie := ""
	post := func(target string, form url.Values) {
		r, response := httptest.NewRequest("POST", target, strings.NewReader(form.Encode())), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Cookie", cookie)
		pages.ServeHTTP(response, r)
		cookie, _, _ = strings.Cut(response.Header().Get("Set-Cookie"), ";")
	}
	for _, who := range []credential{{key: private, secret: ann.key}, {key: ann.key, secret: private}, rootOfHome} {
		w.as(t, who, "GET", "/bucket", "")
		post("/sign-in", url.Values{"key": {who.key}, "secret": {who.secret}})
	}
	post("/quota?bucket=bucket", url.Values{"amount": {"1"}, "unit": {"GB"}})
	w.wantAudit(t, rootOfHome, "&action=SignIn", "console:SignIn AccessDenied", "console:SignIn "+ann.key+" AccessDenied", "console:SignIn "+testKey+" OK")
	w.wantAudit(t, rootOfHome, "&action=ashlar%3A%2A", "ashlar:Authenticate bucket InvalidAccessKeyId", "ashlar:Authenticate bucket SignatureDoesNotMatch", "ashlar:SetBucketQuota bucket OK")
	w.wantAudit(t, rootOfHome, "&actor=ann", "sts:GetSessionToken OK", "s3:CreateBucket denied AccessDenied")
	log := w.as(t, rootOfHome, "GET", "/?x-ashlar-audit", "").body
	for text, want := range map[string]bool{private: false, ann.secret: false, session.secret: false, session.token: false, testSecret: false,
		`"AccessKeyId":"` + ann.key: true, `"AccessKeyId":"` + session.key: true, "sts:AssumeRoleWithWebIdentity": true} {
		if strings.Contains(log, text) != want {
			t.Errorf("%q is in the log: %v\n%s", text, !want, log)
		}
	}
}

func TestAuditInAFullStore(t *testing.T) {
	w, rows := auditedTown(t)
	ann := w.user(t, "ann", "")
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	rows.full.Store(true)
	w.api(t, rootOfHome, "UpdateAccessKey", "UserName", "ann", "AccessKeyId", ann.key, "Status", "Inactive").wants(t, 200, "")
	w.api(t, rootOfHome, "DeleteAccessKey", "UserName", "ann", "AccessKeyId", ann.key).wants(t, 200, "")
	w.api(t, rootOfHome, "DeleteUser", "UserName", "ann").wants(t, 200, "")
	w.as(t, rootOfHome, "DELETE", "/bucket", "").want(t, 204, "")
	w.as(t, ann, "GET", "/", "").want(t, 403, "InvalidAccessKeyId")
	w.wantAudit(t, rootOfHome, "&after=3", "iam:UpdateAccessKey ann OK", "iam:DeleteAccessKey ann OK", "iam:DeleteUser ann OK", "s3:DeleteBucket bucket OK")
	rows.full.Store(false)
	w.wantAudit(t, rootOfHome, "&failed=true", "ashlar:Authenticate InvalidAccessKeyId")
}
