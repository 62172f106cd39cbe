package s3gw

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/minio/minioadmin"
	"ashlar/s3gw/minioapi"
)

const mcSecret = "8-secret"

func mcKey(id string) credential { return credential{key: id, secret: mcSecret} }

func minioTown(t *testing.T) (*town, *watchedRows) {
	return auditedTown(t, func(o *Options) { o.Answers = AnswersMinIO })
}

// sealed begins a body that goes out encrypted.
const sealed = "sealed "

// sealFor encrypts a body if it begins with sealed.
func sealFor(t *testing.T, who credential, body string) string {
	t.Helper()
	text, ok := strings.CutPrefix(body, sealed)
	if !ok {
		return body
	}
	key, err := minioapi.KeyOf(who.secret, bytes.Repeat([]byte{2}, 64)) // 2 selects PBKDF2, which is quick
	if err != nil {
		t.Fatal(err)
	}
	return string(key.Seal([]byte(text)))
}

// mc sends a request to the admin API, and decrypts the response.
func (w *town) mc(t *testing.T, who credential, method, target, body string) answer {
	t.Helper()
	a := w.as(t, who, method, "/minio/admin/v3/"+target, sealFor(t, who, body))
	if a.body != "" && !json.Valid([]byte(a.body)) {
		key, err := minioapi.KeyOf(who.secret, []byte(a.body))
		if err != nil {
			t.Fatal(err, a.body)
		}
		text, err := key.Open([]byte(a.body))
		a.body = string(text)
		if err != nil {
			t.Fatal(err)
		}
	}
	return a
}

// has wants a status, and parts of the body.
func (a answer) has(t *testing.T, status int, parts ...string) answer {
	t.Helper()
	if a.status != status || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(a.body, part) }) {
		t.Fatalf("got %d %s, want %d with %q", a.status, a.body, status, parts)
	}
	return a
}

func (w *town) mcUser(t *testing.T, name string, policies ...string) credential {
	t.Helper()
	w.mc(t, rootOfHome, "PUT", "add-user?accessKey="+name, sealed+`{"secretKey":"`+mcSecret+`"}`).has(t, 200)
	w.mc(t, rootOfHome, "PUT", "set-user-or-group-policy?userOrGroup="+name+"&policyName="+strings.Join(policies, ","), "").has(t, 200)
	return mcKey(name)
}

func (w *town) mcAccount(t *testing.T, who credential, parent, id, more string) answer {
	t.Helper()
	return w.mc(t, who, "PUT", "add-service-account", sealed+`{"targetUser":"`+parent+`","accessKey":"`+id+`","secretKey":"`+mcSecret+`"`+more+`}`)
}

var readsBucket = allow(`"s3:GetObject"`, "arn:aws:s3:::bucket/*")

// adminCalls make each route succeed, in the order of the table.
var adminCalls = map[string]struct{ query, body string }{
	"GetBucketQuota": {query: "bucket=bucket"}, "SetBucketQuota": {"bucket=bucket", `{"quota":1000,"quotatype":"hard"}`},
	"AddUser": {"accessKey=victim", sealed + `{"secretKey":"` + mcSecret + `"}`}, "GetUser": {query: "accessKey=victim"},
	"SetUserStatus":      {query: "accessKey=victim&status=enabled"},
	"UpdateGroupMembers": {body: `{"group":"victims","members":["victim"]}`}, "GetGroup": {query: "group=victims"},
	"SetGroupStatus": {query: "group=victims&status=enabled"},
	"AddPolicy":      {"name=victims", readsBucket}, "GetPolicy": {query: "name=victims&v=2"},
	"AttachPolicy":        {body: sealed + `{"policies":["victims","readonly"],"user":"victim"}`},
	"DetachPolicy":        {body: sealed + `{"policies":["readonly"],"user":"victim"}`},
	"SetPolicy":           {query: "userOrGroup=victim&policyName=victims,writeonly"},
	"AddServiceAccount":   {body: sealed + `{"targetUser":"victim","accessKey":"victim-key","secretKey":"` + mcSecret + `"}`},
	"ListServiceAccounts": {query: "user=victim"}, "ListAccessKeys": {query: "all=true&listType=all"},
	"GetServiceAccount": {query: "accessKey=victim-key"}, "GetAccessKey": {query: "accessKey=victim-key"},
	"UpdateServiceAccount": {"accessKey=victim-key", sealed + `{"newSecretKey":"` + mcSecret + `","newName":"n"}`},
	"DeleteServiceAccount": {query: "accessKey=victim-key"}, "RemoveUser": {query: "accessKey=victim"}, "RemovePolicy": {query: "name=victims"},
}

func (w *town) callAdmin(t *testing.T, who credential, rt *minioadmin.Route) answer {
	t.Helper()
	return w.mc(t, who, rt.Method, rt.Path+"?"+adminCalls[rt.Name].query, adminCalls[rt.Name].body)
}

// addVictims creates what adminCalls name.
func (w *town) addVictims(t *testing.T, owner credential) {
	w.fill(t, owner)
	for i := range minioadmin.Routes {
		if rt := &minioadmin.Routes[i]; rt.Changes() && rt.Method != "DELETE" && rt.Name != "SetBucketQuota" {
			if a := w.callAdmin(t, owner, rt); a.status >= 300 {
				t.Fatal(rt.Name, a.body)
			}
		}
	}
}

func testEveryAdminRouteIsAudited(t *testing.T) {
	w, rows := minioTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	want := map[string]string{} // by request id
	for i := range minioadmin.Routes {
		rt := &minioadmin.Routes[i]
		rows.changes.Store(0)
		rows.recorded.Store(0)
		a := w.callAdmin(t, rootOfHome, rt)
		if a.status >= 300 {
			t.Errorf("%s needs an entry in adminCalls: %s", rt.Name, a.body)
		}
		if n := rows.changes.Load(); rows.recorded.Load() != min(n, 1) || rt.Changes() != (n > 0) {
			t.Errorf("%s: %d of its %d changing transactions have a record", rt.Name, rows.recorded.Load(), n)
		}
		if rt.Changes() {
			want[a.header.Get("X-Amz-Request-Id")] = rt.AuditAction()
		}
	}
	for _, r := range w.auditRecords(t, rootOfHome, "") {
		if text := string(r.Append(nil)); strings.Contains(text, mcSecret) {
			t.Errorf("a record has a secret: %s", text)
		}
		if r.Action == want[r.Request] && r.Result == audit.OK && r.AccessKey == testKey && r.Resource+r.Bucket != "" {
			delete(want, r.Request)
		}
	}
	if len(want) > 0 {
		t.Errorf("no record of %v", want)
	}
}

func testForeignAccountOnEveryAdminRoute(t *testing.T) {
	for _, victim := range []string{"the administrator", "a tenant"} {
		w, _ := minioTown(t)
		owner, foreign := rootOfHome, rootOfOther
		if victim == "a tenant" {
			owner, _ = w.tenant(t, "victim")
		} else {
			foreign, _ = w.tenant(t, "foreign")
		}
		w.addVictims(t, owner)
		w.share(t, owner, "*")
		for i := range minioadmin.Routes {
			rt := &minioadmin.Routes[i]
			if rt.Name == "AddPolicy" { // it would create the foreign account's own
				continue
			}
			a := w.callAdmin(t, foreign, rt)
			ofOwnAccount := strings.HasPrefix(rt.Name, "List") || rt.Name == "RemovePolicy"
			if a.status < 300 && (!ofOwnAccount || strings.Contains(a.body, "victim")) {
				t.Errorf("%s of %s is served to a foreign root: %s", rt.Name, victim, a.body)
			}
		}
		w.mcAccount(t, foreign, owner.key, "thief", "").has(t, 404)
		w.mc(t, foreign, "GET", "user-info?accessKey=victim", "").has(t, 404)
		w.as(t, mcKey("victim-key"), "GET", "/bucket/key", "").want(t, 200, "")
		w.mc(t, owner, "GET", "user-info?accessKey=victim", "").has(t, 200, `"victims,writeonly"`, `"enabled"`)
	}
}

func TestLimitedUsersAreDeniedOnEveryAdminRoute(t *testing.T) {
	w, rows := minioTown(t)
	w.addVictims(t, rootOfHome)
	w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=star", allow(`"*"`, "arn:aws:s3:::*")).has(t, 200)
	w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=not", strings.Replace(allow(`"s3:PutObject"`, "*"), "Action", "NotAction", 1)).has(t, 200)
	admin, denied := w.mcUser(t, "admin", "consoleAdmin"), w.mcUser(t, "denied", "consoleAdmin")
	w.api(t, rootOfHome, "PutUserPolicy", "UserName", "denied", "PolicyName", "p", "PolicyDocument",
		policyOfStatements(`{"Effect":"Deny","Action":["iam:*","ashlar:*","s3:ListBucket"],"Resource":"*"}`)).wants(t, 200, "")
	w.mcAccount(t, admin, "admin", "scoped", `,"policy":`+readsBucket).has(t, 200)
	for name, who := range map[string]credential{
		"readwrite": w.mcUser(t, "writer", "readwrite"), "wildcards": w.mcUser(t, "star", "star", "not"),
		"a denial of IAM": denied, "an administrator's limited key": mcKey("scoped"),
		"AWS's rules":       w.user(t, "power", policyOfStatements(`{"Effect":"Allow","Action":"admin:*","Resource":"*"}`)),
		"a limited session": w.api(t, rootOfHome, "AssumeRole", "Policy", readsBucket).wants(t, 200, "").credential(),
	} {
		rows.changes.Store(0)
		for i := range minioadmin.Routes {
			if a := w.callAdmin(t, who, &minioadmin.Routes[i]); a.status != 403 {
				t.Errorf("%s with %s: %d %s", minioadmin.Routes[i].Name, name, a.status, a.body)
			}
		}
		w.mcAccount(t, who, testKey, "of-root", "").has(t, 403, "Access Denied")
		if rows.changes.Load() != 0 {
			t.Errorf("%s changed something", name)
		}
	}
	w.mcAccount(t, mcKey("scoped"), "", "wider", "").has(t, 403)
	w.mc(t, mcKey("scoped"), "POST", "update-service-account?accessKey=scoped", sealed+`{"newPolicy":{}}`).has(t, 403)
	for _, action := range []string{"AttachUserOrGroupPolicy", "UpdatePolicyAssociation"} {
		w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=attacher", allow(`"admin:`+action+`"`, "*")).has(t, 200)
		attacher := w.mcUser(t, "attacher", "attacher")
		w.mc(t, attacher, "POST", "idp/builtin/policy/attach", sealed+`{"policies":["diagnostics"],"user":"attacher"}`).has(t, 200)
	}
	w.api(t, admin, "ListUsers").wants(t, 403, "AccessDenied")
	w.mc(t, admin, "DELETE", "remove-user?accessKey=victim", "").has(t, 200)
	w.mc(t, admin, "PUT", "set-bucket-quota?bucket=bucket", `{"size":1}`).has(t, 200)
	w.as(t, admin, "PUT", "/bucket/more", "12345").wantsNot(t, 200)
}

// MinIO rejects these requests from every user, so the differential test sends them only without the permission.
func TestUserDisablesOrRemovesItselfOnlyWithPermission(t *testing.T) {
	for _, c := range []struct {
		method, target string
		status         int // of user-info afterwards
		text           string
	}{
		{"PUT", "set-user-status?status=disabled&accessKey=", 200, `"status":"disabled"`},
		{"DELETE", "remove-user?accessKey=", 404, "XMinioAdminNoSuchUser"},
	} {
		w, _ := minioTown(t)
		writer, admin := w.mcUser(t, "writer", "readwrite"), w.mcUser(t, "admin", "consoleAdmin")
		w.mc(t, writer, c.method, c.target+"writer", "").has(t, 403)
		w.mc(t, rootOfHome, "GET", "user-info?accessKey=writer", "").has(t, 200, `"status":"enabled"`)
		w.mc(t, admin, c.method, c.target+"admin", "").has(t, 200)
		w.mc(t, rootOfHome, "GET", "user-info?accessKey=admin", "").has(t, c.status, c.text)
		w.mc(t, admin, "GET", "user-info?accessKey=writer", "").has(t, 403)
	}
}

func TestAdminRequestsAreVerified(t *testing.T) {
	w, _ := minioTown(t)
	for i := range minioadmin.Routes {
		rt := &minioadmin.Routes[i]
		w.callAdmin(t, credential{key: testKey, secret: "wrong"}, rt).has(t, 403, "SignatureDoesNotMatch")
		w.send(t, w.request(t, forms[0], testCall{method: rt.Method, target: "/minio/admin/v3/" + rt.Path, tamper: anonymise})).has(t, 403, "AccessDenied")
	}
	w.do(t, testCall{method: "PUT", target: "/minio/admin/v3/add-canned-policy?name=p", body: readsBucket, tamper: func(r *http.Request) {
		r.Body = io.NopCloser(strings.NewReader(strings.Replace(readsBucket, "bucket", "basket", 1)))
	}}).has(t, 400, "XAmzContentSHA256Mismatch")
	w.do(t, testCall{method: "GET", target: "/minio/admin/v3/info", region: "elsewhere"}).has(t, 200, "arn:minio:sqs::lake:webhook")
	w.as(t, rootOfHome, "GET", "/minio/admin/v4/info", "").has(t, 426, "XMinioAdminVersionMismatch")
	w.do(t, testCall{method: "PUT", target: "/minio/admin/v3/set-user-status?accessKey=ann&status=enabled", tamper: func(r *http.Request) {
		r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(strings.NewReader("")), -1, []string{"chunked"} // as mc sends it
	}}).has(t, 404, "XMinioAdminNoSuchUser")
	w.mc(t, rootOfHome, "POST", "service?action=restart", "").has(t, 501, "not supported")
	for _, body := range []string{"", `{"secretKey":"12345678"}`, strings.Repeat("\x02", 100), sealed + "[", sealed + `{"secretKey":"short"}`} {
		w.mc(t, rootOfHome, "PUT", "add-user?accessKey=ann", body).has(t, 400)
	}
	w.mc(t, rootOfHome, "PUT", "add-user?accessKey=ann", strings.Repeat("x", minioadmin.BodyBytesMax+1)).has(t, 400, "EntityTooLarge")
	w.api(t, rootOfHome, "GetUser", "UserName", "ann").wants(t, 404, "NoSuchEntity")

	aws := startTown(t)
	aws.as(t, rootOfHome, "GET", "/minio/admin/v3/info", "").want(t, 404, "NoSuchBucket")
	aws.api(t, aws.user(t, "ann", ""), "AssumeRole").wants(t, 400, "ValidationError")
}

func TestAdminScriptsRunSideBySide(t *testing.T) {
	w, _ := minioTown(t)
	w.fill(t, rootOfHome)
	var all sync.WaitGroup
	for _, name := range []string{"ann", "ann", "Ann", "ANN", "a:n"} {
		all.Go(func() {
			w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=p", readsBucket).has(t, 200)
			who := w.mcUser(t, name, "p", "writeonly")
			w.mc(t, rootOfHome, "PUT", "update-group-members", `{"group":"Back Office","members":["`+name+`"]}`).has(t, 200)
			w.as(t, who, "GET", "/bucket/key", "").want(t, 200, "")
		})
	}
	all.Wait()
	w.mc(t, rootOfHome, "GET", "group?group=Back%20Office", "").has(t, 200, `["ANN","Ann","a:n","ann"]`)
	for i := range 7 { // more than a policy has versions
		w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=p", allow(`"s3:GetObject"`, "arn:aws:s3:::"+strings.Repeat("x", i+1))).has(t, 200)
	}
	w.as(t, mcKey("ann"), "GET", "/bucket/key", "").want(t, 403, "AccessDenied")
	w.mc(t, rootOfHome, "GET", "info-canned-policy?name=p", "").has(t, 200, `"2012-10-17"`, ":::xxxxxxx")
	w.mc(t, rootOfHome, "DELETE", "remove-canned-policy?name=p", "").has(t, 400, "XMinioIAMPolicyInUse")
	for _, name := range []string{"ann", "Ann", "ANN", "a:n"} {
		w.mc(t, rootOfHome, "DELETE", "remove-user?accessKey="+name, "").has(t, 200)
	}
	w.mc(t, rootOfHome, "PUT", "update-group-members", `{"group":"Back Office","isRemove":true}`).has(t, 200)
	w.mc(t, rootOfHome, "DELETE", "remove-canned-policy?name=p", "").has(t, 200)
}

func TestCredentialsFromMCEnd(t *testing.T) {
	for _, c := range []struct {
		name, method, target, body string
		user, session, account     bool // what still works
	}{
		{"the same secret", "PUT", "add-user?accessKey=ann", sealed + `{"secretKey":"` + mcSecret + `"}`, true, true, true},
		{"another secret", "PUT", "add-user?accessKey=ann", sealed + `{"secretKey":"12345678"}`, false, false, true},
		{"disabled", "PUT", "set-user-status?accessKey=ann&status=disabled", "", false, false, false},
		{"removed", "DELETE", "remove-user?accessKey=ann", "", false, false, false},
		{"group disabled", "PUT", "set-group-status?group=g&status=disabled", "", false, false, false},
		{"detached", "POST", "idp/builtin/policy/detach", sealed + `{"policies":["readwrite"],"user":"ann"}`, false, false, false},
		{"account disabled", "POST", "update-service-account?accessKey=key", sealed + `{"newStatus":"off"}`, true, true, false},
		{"account removed", "DELETE", "delete-service-account?accessKey=key", "", true, true, false},
	} {
		w, rows := minioTown(t)
		w.fill(t, rootOfHome)
		ann := w.mcUser(t, "ann", "readwrite")
		w.mc(t, rootOfHome, "PUT", "update-group-members", `{"group":"g","members":["ann"]}`).has(t, 200)
		w.mcAccount(t, ann, "", "key", "").has(t, 200)
		session := w.api(t, ann, "AssumeRole").wants(t, 200, "").credential()
		rows.full.Store(!strings.HasSuffix(c.name, "secret")) // a full store can still revoke
		if a := w.mc(t, rootOfHome, c.method, c.target, c.body); a.status >= 300 {
			t.Errorf("%s: %s", c.name, a.body)
		}
		rows.full.Store(false)
		for who, works := range map[credential]bool{ann: c.user, session: c.session, mcKey("key"): c.account} {
			if a := w.as(t, who, "GET", "/bucket/key", ""); (a.status == 200) != works {
				t.Errorf("%s: %s gets %d", c.name, who.key, a.status)
			}
		}
	}
}

func TestARepeatedRevocationByMCSaysThatItIsNotSaved(t *testing.T) {
	w, rows := minioTown(t)
	w.mcUser(t, "ann", "readwrite", "readonly")
	w.mc(t, rootOfHome, "PUT", "update-group-members", `{"group":"g","members":["ann"]}`).has(t, 200)
	w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=p", allow(`"s3:GetObject"`, "arn:aws:s3:::*")).has(t, 200)
	w.mc(t, rootOfHome, "PUT", "add-service-account", sealed+`{"targetUser":"ann","accessKey":"program","secretKey":"secret-of-program"}`).has(t, 200)
	for _, c := range []struct {
		method, target, body string
		saved                int
	}{
		{"POST", "idp/builtin/policy/detach", sealed + `{"policies":["readwrite"],"user":"ann"}`, 400},
		{"PUT", "set-user-or-group-policy?userOrGroup=ann&policyName=&isGroup=false", "", 200},
		{"PUT", "update-group-members", `{"group":"g","members":["ann"],"isRemove":true}`, 200},
		{"PUT", "set-user-status?accessKey=ann&status=disabled", "", 200},
		{"DELETE", "remove-canned-policy?name=p", "", 200},
		{"PUT", "update-group-members", `{"group":"g","isRemove":true}`, 404},
		{"DELETE", "delete-service-account?accessKey=program", "", 404},
		{"DELETE", "remove-user?accessKey=ann", "", 404},
	} {
		rows.unsaved.Store(true)
		for range 2 {
			w.mc(t, rootOfHome, c.method, c.target, c.body).has(t, 507, "ChangeNotSaved")
		}
		rows.unsaved.Store(false)
		w.mc(t, rootOfHome, c.method, c.target, c.body).has(t, c.saved)
	}
}

func TestServiceAccounts(t *testing.T) {
	w, _ := minioTown(t)
	w.fill(t, rootOfHome)
	w.mcAccount(t, rootOfHome, testKey, "of-root", "").has(t, 200)
	w.as(t, mcKey("of-root"), "PUT", "/bucket/new", "").want(t, 200, "")
	w.mcAccount(t, rootOfHome, "", "of-root", "").has(t, 400, "already taken")
	w.mc(t, rootOfHome, "GET", "user-info?accessKey="+testKey, "").has(t, 404)
	w.mc(t, rootOfHome, "PUT", "add-user?accessKey=of-root", sealed+`{"secretKey":"12345678"}`).has(t, 403, "is taken")

	w.mcUser(t, "ann", "readwrite")
	w.mcAccount(t, rootOfHome, "ann", "old", `,"expiration":"2020-01-01T00:00:00Z"`).has(t, 400, "in the past")
	expires := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	w.mcAccount(t, rootOfHome, "ann", "key", `,"description":"d","expiration":"`+expires+`","policy":`+readsBucket).has(t, 200, expires)
	w.mc(t, rootOfHome, "POST", "update-service-account?accessKey=key", sealed+`{"newSecretKey":"12345678","newName":"n"}`).has(t, 204)
	key := credential{key: "key", secret: "12345678"}
	w.as(t, key, "GET", "/bucket/key", "").want(t, 200, "")
	w.as(t, key, "PUT", "/bucket/key", "").want(t, 403, "AccessDenied")
	w.mc(t, rootOfHome, "GET", "info-service-account?accessKey=key", "").has(t, 200, expires, `"name":"n"`, `"description":"d"`, `"impliedPolicy":false`)
	w.mc(t, rootOfHome, "DELETE", "delete-service-account?accessKey=ann", "").has(t, 404)
}

func TestOnlyEnabledUserGetsServiceAccount(t *testing.T) {
	w, _ := minioTown(t)
	w.mcUser(t, "ann")
	w.mcAccount(t, rootOfHome, "Ann", "key", "").has(t, 404, "XMinioAdminNoSuchUser", "does not exist")

	w.mcUser(t, "Ann")
	w.mc(t, rootOfHome, "PUT", "set-user-status?accessKey=Ann&status=disabled", "").has(t, 200)
	w.mcAccount(t, rootOfHome, "Ann", "key", "").has(t, 404, "XMinioAdminNoSuchUser", "is disabled")
	w.mcAccount(t, rootOfHome, "ann", "of-ann", "").has(t, 200)

	w.mc(t, rootOfHome, "PUT", "set-user-status?accessKey=Ann&status=enabled", "").has(t, 200)
	w.mcAccount(t, rootOfHome, "Ann", "key", "").has(t, 200)
	w.mc(t, rootOfHome, "GET", "info-service-account?accessKey=key", "").has(t, 200, `"parentUser":"Ann"`)

	// An import disables a user in this way, without a denial.
	w.api(t, rootOfHome, "UpdateAccessKey", "UserName", "ann", "AccessKeyId", "ann", "Status", "Inactive").wants(t, 200, "")
	w.mcAccount(t, rootOfHome, "ann", "another", "").has(t, 404, "XMinioAdminNoSuchUser", "is disabled")
	w.mc(t, rootOfHome, "GET", "list-access-keys-bulk?users=ann&listType=all", "").has(t, 200, `"of-ann"`)
}

func TestAssumeRoleWithoutRole(t *testing.T) {
	w, _ := minioTown(t)
	w.fill(t, rootOfHome)
	reader := w.mcUser(t, "reader", "readonly")
	wide := w.api(t, reader, "AssumeRole", "RoleArn", "arn:xxx:xxx:xxx:xxxx", "RoleSessionName", "a", "Policy", allow(`"s3:*"`, "arn:aws:s3:::*"),
		"DurationSeconds", "604800").wants(t, 200, "").credential()
	narrow := w.api(t, rootOfHome, "AssumeRole", "Policy", readsBucket).wants(t, 200, "").credential()
	w.as(t, rootOfHome, "PUT", "/bucket?policy", denyTo("s3:DeleteBucketPolicy", bucketAndObjects)).want(t, 204, "")
	w.mcAccount(t, reader, "", "key", "").has(t, 200)
	for _, who := range []credential{wide, narrow} {
		w.as(t, who, "GET", "/bucket/key", "").want(t, 200, "")
		w.as(t, who, "PUT", "/bucket/key", "").want(t, 403, "AccessDenied")
		w.as(t, who, "DELETE", "/bucket?policy", "").want(t, 403, "AccessDenied") // only the root itself overrides that denial
		w.api(t, who, "AssumeRole").wants(t, 403, "AccessDenied")
		w.mcAccount(t, who, "reader", "lasting", "").has(t, 403)
	}
	if _, err := (&credentials.STSAssumeRole{STSEndpoint: w.url, Options: credentials.STSAssumeRoleOptions{AccessKey: reader.key, SecretKey: reader.secret}}).RetrieveWithCredContext(nil); err != nil {
		t.Errorf("MinIO's SDK, which signs for no region: %v", err)
	}
	w.api(t, mcKey("key"), "AssumeRole").wants(t, 403, "AccessDenied")
	w.api(t, reader, "AssumeRole", "DurationSeconds", "899").wants(t, 400, "ValidationError")
	w.api(t, reader, "AssumeRole", "Policy", "{").wants(t, 400, "MalformedPolicyDocument")
	w.api(t, reader, "AssumeRole", "RoleArn", "arn:aws:iam::"+iam.RootID+":role/typo", "RoleSessionName", "pod").wants(t, 403, "AccessDenied")
}

func TestAnonymousDownloadLink(t *testing.T) {
	for answers, status := range map[string]int{AnswersAWS: 400, AnswersMinIO: 200} {
		w := startTown(t, func(o *Options) { o.Answers = answers })
		w.fill(t, rootOfHome)
		w.share(t, rootOfHome, "*")
		a := w.anonymous(t, "/bucket/key?response-content-disposition=attachment").has(t, status)
		if status == 200 && a.header.Get("Content-Disposition") != "attachment" {
			t.Error(a.header)
		}
	}
}

func TestNotificationWithARNOfMinIO(t *testing.T) {
	const arn = "arn:minio:sqs::LAKE:webhook"
	config := func(arn string, events ...string) string {
		return "<NotificationConfiguration><QueueConfiguration><Queue>" + arn + "</Queue><Event>" + strings.Join(events, "</Event><Event>") + "</Event></QueueConfiguration></NotificationConfiguration>"
	}
	for _, c := range []struct {
		answers, doc string
		status       int
	}{
		{doc: config(arn, "s3:ObjectCreated:*", "s3:ObjectAccessed:*"), status: 200},
		{doc: config(arn, "s3:ObjectAccessed:*"), status: 400},
		{doc: config("arn:minio:sqs::OTHER:webhook", "s3:ObjectCreated:*"), status: 400},
		{AnswersAWS, config(arn, "s3:ObjectCreated:*"), 400},
	} {
		w, _ := auditedTown(t, func(o *Options) { o.Answers = cmp.Or(c.answers, AnswersMinIO) })
		w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
		w.as(t, rootOfHome, "PUT", "/bucket?notification", c.doc).has(t, c.status)
		if c.status == 200 {
			w.as(t, rootOfHome, "GET", "/bucket?notification", "").has(t, 200, arn)
			twice := strings.Replace(c.doc+c.doc, "</NotificationConfiguration><NotificationConfiguration>", "", 1)
			w.as(t, rootOfHome, "PUT", "/bucket?notification", twice).has(t, 400, "overlapping prefixes")
		}
	}
}
