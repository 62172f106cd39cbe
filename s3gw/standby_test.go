package s3gw

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/minio/minioadmin"
	"ashlar/s3gw/internal/standby/sitesync"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

// futureStandby returns a town, and what gives it the rows of a standby that has caught up.
func futureStandby(t *testing.T, options ...func(*Options)) (w *town, rows *watchedRows, become func()) {
	var backend *store.Store
	var sites *sitesync.Service
	w, rows = auditedTown(t, append(options, func(o *Options) {
		backend = o.Backend.(*store.Store)
		sites = sitesync.New(sitesync.Config{Store: backend, Directory: o.Credentials.(*directory.Directory)})
		o.sites = sites
	})...)
	return w, rows, func() {
		ctx := t.Context()
		state := meta.Put{Key: writegate.Key(writegate.SortState), Value: []byte(`{"Format":1,"Role":"standby","Step":1,"Shards":2}`)}
		err := errors.Join(directory.NewMirror(w.directory).Prepare(ctx), store.NewMirror(backend, nil).Pair(ctx, "bucket"),
			backend.Jobs().Commit(ctx, 0, writegate.Gate{}.Replace(writegate.Closed, 1)), backend.Jobs().Commit(ctx, 1, writegate.Gate{}.Replace(writegate.Closed, 1)),
			backend.Jobs().Commit(ctx, 0, &meta.Txn{Puts: []meta.Put{state}}))
		if _, unread := sites.Status(ctx); errors.Join(err, unread) != nil {
			t.Fatal(err, unread)
		}
		rows.changes.Store(0)
	}
}

// ofTheSite are the routes with a method that writes, which a standby serves: they change nothing that the primary has.
var ofTheSite = nameSet(`ManageSites CallSite DryRunBucketChange`)

// notDoneYet replaces those of adminCalls that have nothing to change after addVictims.
var notDoneYet = map[string]struct{ query, body string }{
	"DetachPolicy":      {body: sealed + `{"policies":["writeonly"],"user":"victim"}`},
	"SetPolicy":         {query: "userOrGroup=victim&policyName=victims"},
	"AddServiceAccount": {body: sealed + `{"targetUser":"victim","accessKey":"another-key","secretKey":"` + mcSecret + `"}`},
}

func TestEveryRouteAtAStandby(t *testing.T) {
	t.Parallel()
	w, rows, become := futureStandby(t, func(o *Options) { o.Answers = AnswersMinIO })
	w.addVictims(t, rootOfHome)
	user := w.administratorOf(t, rootOfHome)
	send := func(rt *route) answer {
		c := testCall{method: rt.method, target: rt.target(), body: documents[rt.op], headers: map[string]string{}}
		if more := changing[rt.op]; strings.IndexAny(more, "&=") == 0 {
			c.target += more
		}
		c.headers["Content-Md5"] = md5Base64(c.body)
		switch {
		case rt.op == "PostObject":
			return w.postForm(t, user, "key")
		case rt.op == "SetAuditSettings":
			c.target += "&bucket=audit"
		case rt.copy:
			c.headers["X-Amz-Copy-Source"] = "bucket/key"
		case rt.on == onTags:
			c.headers[controlAccount] = iam.RootID
		}
		return w.do(t, c)
	}
	atPrimary := map[string]int{}
	for i := range routes {
		if rt := &routes[i]; (rt.method == "GET" || rt.method == "HEAD") && rt.op != "TraceRequests" { // a trace does not end
			atPrimary[rt.op] = send(rt).status
		}
	}
	become()
	for i := range routes {
		rt := &routes[i]
		if ofTheSite[rt.op] || rt.op == "TraceRequests" {
			continue
		}
		a := send(rt)
		if want := cmp.Or(atPrimary[rt.op], 403); a.status != want || atPrimary[rt.op] == 0 && !strings.Contains(a.body, "<Code>ReadOnlySite</Code>") {
			t.Errorf("%s: %d, want %d: %.300s", rt.op, a.status, want, a.body)
		}
	}
	for i := range minioadmin.Routes {
		rt := &minioadmin.Routes[i]
		call := cmp.Or(notDoneYet[rt.Name], adminCalls[rt.Name])
		a := w.mc(t, rootOfHome, rt.Method, rt.Path+"?"+call.query, call.body)
		if strings.Contains(a.body, "read-only standby") != rt.Changes() || !rt.Changes() && a.status >= 300 {
			t.Errorf("%s: %d %s", rt.Name, a.status, a.body)
		}
	}
	if n := rows.changes.Load(); n > 0 {
		t.Errorf("%d transactions have changed a bucket or an identity", n)
	}
	w.as(t, user, "GET", "/bucket/key", "").has(t, 200, "12345")
}

func TestTemporaryCredentialsAtAStandby(t *testing.T) {
	p := startProvider(t)
	w, _, become := futureStandby(t, func(o *Options) { o.Issuers = []string{p.URL} })
	w.fill(t, rootOfHome)
	user := w.administratorOf(t, rootOfHome)
	arn := w.api(t, rootOfHome, "CreateOpenIDConnectProvider", "Url", p.URL, "ClientIDList.member.1", "store").wants(t, 200, "").field("OpenIDConnectProviderArn")
	trust := `{"Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"` + arn + `"},
		"Condition":{"StringEquals":{"` + strings.TrimPrefix(p.URL, "http://") + `:sub":"system:serviceaccount:velero"}}}}`
	web := w.api(t, rootOfHome, "CreateRole", "RoleName", "web", "AssumeRolePolicyDocument", trust).wants(t, 200, "").field("Arn")
	w.api(t, rootOfHome, "PutRolePolicy", "RoleName", "web", "PolicyName", "p", "PolicyDocument", policyOfStatements(allowAll)).wants(t, 200, "")
	role := w.trusting(t, "role", "arn:aws:iam::"+iam.RootID+":user/admin", policyOfStatements(allowAll))
	become()
	for _, a := range []answer{
		w.api(t, credential{}, "AssumeRoleWithWebIdentity", "RoleArn", web, "RoleSessionName", "pod", "WebIdentityToken", p.token(t, jose.RS256, p.rsa, "one", p.claims(nil))),
		w.api(t, user, "AssumeRole", "RoleArn", role, "RoleSessionName", "job"), w.api(t, user, "GetSessionToken"),
	} {
		session := a.wants(t, 200, "").credential()
		w.as(t, session, "GET", "/bucket/key", "").want(t, 200, "")
		w.as(t, session, "PUT", "/bucket/key", "x").want(t, 403, "ReadOnlySite")
		w.postForm(t, session, "key").want(t, 403, "ReadOnlySite")
	}
	w.api(t, user, "CreateUser", "UserName", "bob").wants(t, 403, "ReadOnlySite")
}

func TestConsoleOfAnOutdatedStandbyServesOnlyTheRootKey(t *testing.T) {
	w, rows, become := futureStandby(t)
	user := w.administratorOf(t, rootOfHome)
	become()
	state := meta.Put{Key: writegate.Key(writegate.SortState), Value: []byte(`{"Format":1,"Role":"standby","Step":1,"Shards":2,"Outdated":true}`)}
	err := rows.Commit(t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{state}})
	if _, unread := w.server.sites.Status(t.Context()); errors.Join(err, unread) != nil {
		t.Fatal(err, unread)
	}
	for key, served := range map[string]bool{user.key: false, rootOfHome.key: true} {
		if _, err := (admittedUsers{w.directory, w.server.sites}).Lookup(t.Context(), key, ""); (err == nil) != served {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestRootKeyErasesTheKeptBucketOfADeletedAccount(t *testing.T) {
	var backend *store.Store
	w, _, become := futureStandby(t, func(o *Options) { backend = o.Backend.(*store.Store) })
	administrator := w.administratorOf(t, rootOfHome)
	owner, _ := w.tenant(t, "acme")
	w.as(t, owner, "PUT", "/acme", "").want(t, 200, "")
	w.as(t, owner, "PUT", "/acme/k", "x").want(t, 200, "")
	w.as(t, rootOfHome, "GET", "/acme/k", "").want(t, 403, "AccessDenied")
	kept := backend.PutSetting(t.Context(), "acme", store.SettingKept, []byte("original"))
	_, err := w.directory.DeleteTenant(t.Context(), "acme", func(context.Context, string) error { return nil })
	if err := errors.Join(kept, err); err != nil {
		t.Fatal(err)
	}
	become()
	w.as(t, administrator, "DELETE", "/acme/k", "").want(t, 403, "AccessDenied")
	w.as(t, rootOfHome, "GET", "/acme?versions", "").has(t, 200, "<Key>k</Key>")
	w.as(t, rootOfHome, "DELETE", "/acme/k", "").want(t, 204, "")
	w.as(t, rootOfHome, "DELETE", "/acme", "").want(t, 204, "")
}

// The primary's root key can give any account a new root key.
func TestAccountCannotEraseItsKeptBucketAtAStandby(t *testing.T) {
	var backend *store.Store
	w, _, become := futureStandby(t, func(o *Options) { backend = o.Backend.(*store.Store) })
	owner, _ := w.tenant(t, "acme")
	w.as(t, owner, "PUT", "/acme", "").want(t, 200, "")
	w.as(t, owner, "PUT", "/acme/k", "x").want(t, 200, "")
	if err := backend.PutSetting(t.Context(), "acme", store.SettingKept, []byte("original")); err != nil {
		t.Fatal(err)
	}
	become()
	w.as(t, owner, "DELETE", "/acme/k", "").want(t, 403, "ReadOnlySite")
	w.as(t, owner, "GET", "/acme/k", "").has(t, 200, "x")
}

func TestSiteSecretPermitsOnlyTheCallsOfASite(t *testing.T) {
	w, _, _ := futureStandby(t)
	secret, err := replication.SiteSecret(rootOfHome.key, rootOfHome.secret)
	if err != nil {
		t.Fatal(err)
	}
	site := credential{key: rootOfHome.key, secret: secret}
	for i := range routes {
		rt := &routes[i]
		if rt.op == opSitePeer {
			w.as(t, site, rt.method, rt.target(), "").want(t, 200, "")
			continue
		}
		path, query, _ := strings.Cut(rt.target(), "?")
		for _, target := range []string{rt.target(), path + "?" + strings.TrimPrefix(query+"&"+replication.SitePeerSubresource, "&")} {
			if a := w.as(t, site, rt.method, target, ""); a.status != 403 {
				t.Errorf("%s %s: %d %s", rt.method, target, a.status, a.body)
			}
		}
	}
	w.api(t, site, "GetSessionToken").wants(t, 403, "SignatureDoesNotMatch")
}
