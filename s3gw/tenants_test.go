package s3gw

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/internal/race/racetest"
	"ashlar/s3gw/account"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/notify/courier"
	"ashlar/systemd/metrics/metricstest"
)

func tenantTown(t *testing.T, change ...func(*Options)) *town {
	return startTown(t, append(change, func(o *Options) { o.Operator = iam.RootCanonical() })...)
}

// manage sends an action as the administrator. Parameters may follow the name.
func (w *town) manage(t *testing.T, action, name string) answer {
	t.Helper()
	return w.as(t, rootOfHome, "POST", "/?"+account.Subresource+"="+action+"&account="+name, "")
}

func (w *town) tenant(t *testing.T, name string) (root credential, id string) {
	t.Helper()
	var a account.Info
	if err := json.Unmarshal([]byte(w.manage(t, account.Create, name).want(t, 200, "").body), &a); err != nil {
		t.Fatal(err)
	}
	return credential{key: a.AccessKey, secret: a.SecretKey}, a.ID
}

// administratorOf returns a user who may do everything in the account of a root key.
func (w *town) administratorOf(t *testing.T, root credential) credential {
	w.api(t, root, "CreateUser", "UserName", "admin").wants(t, 200, "")
	w.api(t, root, "PutUserPolicy", "UserName", "admin", "PolicyName", "p", "PolicyDocument", policyOfStatements(allowAll)).wants(t, 200, "")
	return w.api(t, root, "CreateAccessKey", "UserName", "admin").wants(t, 200, "").credential()
}

func (w *town) fill(t *testing.T, owner credential) {
	w.as(t, owner, "PUT", "/bucket", "").want(t, 200, "")
	w.as(t, owner, "POST", "/bucket?"+changes.Subresource+"=start", "").want(t, 204, "")
	w.as(t, owner, "PUT", "/bucket/key", "12345").want(t, 200, "")
	w.as(t, owner, "PUT", "/bucket/some/key", "12345").want(t, 200, "")
}

func (w *town) share(t *testing.T, owner credential, principal string) {
	w.as(t, owner, "DELETE", "/bucket?publicAccessBlock", "").want(t, 204, "")
	w.as(t, owner, "PUT", "/bucket?policy", `{"Statement":{"Effect":"Allow","Principal":{"AWS":"`+principal+
		`"},"Action":["s3:*","ashlar:*"],"Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]}}`).want(t, 204, "")
}

func (w *town) anonymous(t *testing.T, target string) answer {
	return w.send(t, w.request(t, forms[0], testCall{method: "GET", target: target, tamper: anonymise}))
}

// ofOwnAccount are the routes that name nothing of another account.
var ofOwnAccount = []string{"ListBuckets", "DryRunBucketChange", "GetImportTarget", "GetAuditLog", "GetUsage"}

func TestForeignAccountIsDeniedOnEveryRoute(t *testing.T) {
	computes(t)
	t.Run("admin", testForeignAccountOnEveryAdminRoute)
	for _, victim := range racetest.Sample([]string{"a tenant", "the administrator"}, 2) {
		w, _ := auditedTown(t)
		owner, ownerID, denied := rootOfHome, iam.RootID, 0
		if victim == "a tenant" {
			owner, ownerID = w.tenant(t, "victim")
		}
		w.fill(t, owner)
		root, _ := w.tenant(t, "foreign")
		for name, who := range map[string]credential{"root": root, "user": w.administratorOf(t, root), "configured root": rootOfOther} {
			w.as(t, who, "GET", "/", "").want(t, 200, "") // an invalid key would be rejected everywhere too
			for i := range routes {
				switch rt := &routes[i]; {
				case rt.op == "CreateBucket":
					w.as(t, who, rt.method, rt.target(), "").want(t, 409, "BucketAlreadyExists")
				case slices.Contains(ofOwnAccount, rt.op):
					if a := w.as(t, who, rt.method, rt.target(), ""); strings.Contains(a.body, ">bucket<") || strings.Contains(a.body, ownerID) || strings.Contains(a.body, owner.key) {
						t.Errorf("%s shows %s to a foreign %s: %.2000s", rt.op, victim, name, a.body)
					}
				case w.rejects(t, who, rt):
					denied++
				default:
					t.Errorf("%s of %s is served to a foreign %s", rt.op, victim, name)
				}
			}
		}
		w.as(t, root, "PUT", "/own", "").want(t, 200, "")
		w.do(t, testCall{method: "PUT", target: "/own/k", key: root.key, secret: root.secret, headers: map[string]string{"X-Amz-Copy-Source": "bucket/key"}}).want(t, 403, "AccessDenied")
		w.as(t, owner, "GET", "/bucket/key", "").want(t, 200, "")
		t.Logf("%s: %d routes, %d requests denied", victim, len(routes), denied)
	}
}

func TestWildcardsDoNotManageTheCluster(t *testing.T) {
	w, _ := auditedTown(t)
	w.tenant(t, "lab")
	ann := w.user(t, "ann", policyOfStatements(allowAll))
	w.api(t, rootOfHome, "PutUserPermissionsBoundary", "UserName", "ann", "PermissionsBoundary", "arn:aws:iam::aws:policy/AdministratorAccess").wants(t, 200, "")
	for document, status := range map[string]int{
		allow(`"*"`, "*"): 403, allow(`"ashlar:*"`, "*"): 403, allow(`"ashlar:*A*"`, "*"): 403,
		policyOfStatements(`{"Effect":"Allow","NotAction":"iam:*","Resource":"*"}`):                403,
		policyOfStatements(allowAll, `{"Effect":"Deny","Action":"ashlar:Manage*","Resource":"*"}`): 403,
		allow(`["ashlar:List*","ashlar:ManageAccounts","ashlar:manageauditlog"]`, "*"):             200,
	} {
		w.api(t, rootOfHome, "PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", document).wants(t, 200, "")
		w.as(t, ann, "GET", "/?"+account.Subresource, "").want(t, 200, "")
		for _, query := range []string{account.Subresource + "=rotate-key&account=lab", "x-ashlar-audit-settings&bucket=logs&days=1"} {
			if a := w.as(t, ann, "POST", "/?"+query, ""); a.status != status {
				t.Errorf("%s: %d with %s, want %d", query, a.status, document, status)
			}
		}
	}
}

func TestSuspensionClosesEveryRoute(t *testing.T) {
	w := tenantTown(t)
	root, _ := w.tenant(t, "lab")
	w.fill(t, root)
	w.share(t, root, "*")
	user, session := w.administratorOf(t, root), w.api(t, root, "GetSessionToken").wants(t, 200, "").credential()
	read := func(status int, code string) {
		t.Helper()
		for _, who := range []credential{root, user, session, rootOfOther} {
			w.as(t, who, "GET", "/bucket/key", "").want(t, status, code)
		}
		w.anonymous(t, "/bucket/key").want(t, status, code)
	}
	read(200, "")
	w.manage(t, account.Suspend, "lab").want(t, 200, "")
	read(403, "AccessDenied")
	w.api(t, session, "GetCallerIdentity").wants(t, 403, "AccessDenied")
	for i := range routes {
		if rt := &routes[i]; !w.rejects(t, user, rt) || rt.on != onService && rt.op != "CreateBucket" && !w.rejects(t, rootOfOther, rt) {
			t.Errorf("%s is served", rt.op)
		}
	}
	w.manage(t, account.Resume, "lab").want(t, 200, "")
	read(200, "")
	w.manage(t, account.RotateKey, "lab").want(t, 200, "")
	w.as(t, root, "GET", "/", "").want(t, 403, "InvalidAccessKeyId")
	w.as(t, session, "GET", "/", "").want(t, 400, "InvalidToken")
}

func TestNamesakeInheritsNothing(t *testing.T) {
	w := tenantTown(t)
	first, id := w.tenant(t, "lab")
	user := w.administratorOf(t, first)
	w.fill(t, rootOfHome)
	w.share(t, rootOfHome, id)
	w.as(t, first, "PUT", "/bucket/gift", "x").want(t, 200, "")
	w.as(t, first, "PUT", "/own", "").want(t, 200, "")
	w.manage(t, account.Delete, "lab").want(t, 409, "DeleteConflict")
	w.as(t, first, "DELETE", "/own", "").want(t, 204, "")
	w.manage(t, account.Delete, "lab").want(t, 200, "")
	w.manage(t, account.Resume, id).want(t, 404, "NoSuchEntity")
	second, _ := w.tenant(t, "lab")
	w.as(t, first, "GET", "/", "").want(t, 403, "InvalidAccessKeyId")
	w.as(t, user, "GET", "/", "").want(t, 403, "InvalidAccessKeyId")
	w.as(t, second, "GET", "/bucket/gift", "").want(t, 403, "AccessDenied")
	w.as(t, rootOfHome, "GET", "/bucket/gift", "").want(t, 200, "")
	w.api(t, second, "GetUser", "UserName", "admin").wants(t, 404, "NoSuchEntity")
	for name, has := range map[string]bool{id: true, "lab": false} {
		if a := w.as(t, rootOfHome, "GET", "/?x-ashlar-usage&account="+name, "").want(t, 200, ""); strings.Contains(a.body, `"account":"lab","bucket":"own"`) != has {
			t.Errorf("usage of %s: %s", name, a.body)
		}
	}
}

func TestBadAccountRequests(t *testing.T) {
	w := tenantTown(t)
	w.tenant(t, "lab")
	for code, requests := range map[string]string{
		"ValidationError":     "create: create:Lab create:123456789012 create:a%0Ab suspend:root delete:222 rotate-key:lab&overlap=-1s create:" + strings.Repeat("a", 64),
		"EntityAlreadyExists": "create:lab create:root",
		"NoSuchEntity":        "suspend:nobody delete: set:123456789012",
		"InvalidArgument": "drop:lab suspend:lab&max-bytes=1 set:lab&max-bytes=-1 set:lab&max-bytes=9223372036854775808 rotate-key:lab&overlap=x " +
			"set:lab&requests-per-second=NaN set:lab&requests-per-second=1e-9 create:new&notify-targets=none",
	} {
		for request := range strings.FieldsSeq(requests) {
			action, name, _ := strings.Cut(request, ":")
			if a := w.manage(t, action, name); a.code != code {
				t.Errorf("%s: %s, want %s", request, a.body, code)
			}
		}
	}
	for _, month := range []string{"2001-01", "9999-01", "2026-13"} {
		w.as(t, rootOfHome, "GET", "/?x-ashlar-usage&month="+month, "").want(t, 400, "InvalidArgument")
	}
	if a := w.as(t, rootOfHome, "GET", "/?x-ashlar-accounts", ""); strings.Count(a.body, `"item"`) != 3 || strings.Contains(a.body, "secret") {
		t.Error(a.body)
	}
}

func TestTenantLimits(t *testing.T) {
	w := tenantTown(t, func(o *Options) {
		o.Targets = []courier.Config{{Name: "lake", Kind: "webhook"}}
		o.Capacity = func(context.Context) (uint64, uint64, error) { return 777, 999, nil }
	})
	now := time.Now()
	w.now = func() time.Time { return now }
	root, _ := w.tenant(t, "lab&max-bytes=13")
	w.fill(t, root)
	w.share(t, root, "*")
	w.as(t, root, "PUT", "/second", "").want(t, 200, "")
	w.as(t, root, "PUT", "/second/k", "1234").want(t, 403, "QuotaExceeded")
	w.as(t, rootOfOther, "PUT", "/bucket/k", "1234").want(t, 403, "QuotaExceeded")
	w.as(t, root, "PUT", "/bucket/key", "54321").want(t, 200, "")
	upload := "/second/k?uploadId=" + w.as(t, root, "POST", "/second/k?uploads", "").field("UploadId")
	w.as(t, root, "PUT", upload+"&partNumber=1", "123").want(t, 200, "")
	w.as(t, root, "PUT", upload+"&partNumber=2", "1").want(t, 403, "QuotaExceeded")
	w.as(t, root, "DELETE", upload, "").want(t, 204, "")
	w.as(t, root, "DELETE", "/bucket/some/key", "").want(t, 204, "")
	w.as(t, root, "PUT", "/second/k", "12345678").want(t, 200, "")
	if a := w.anonymous(t, "/bucket/"+systemFolder+"capacity.xml"); a.field("Capacity") != "13" {
		t.Error("a tenant's bucket shows", a.body)
	}

	rules := exporting["PutBucketNotificationConfiguration"]
	w.as(t, root, "PUT", "/bucket?notification", rules).want(t, 400, "InvalidArgument")
	w.server.sleep = noSleep // the second request waits 9 s, and the third would wait too long
	w.manage(t, account.Set, "lab&notify-targets=lake&requests-per-second=0.1").want(t, 200, "")
	w.anonymous(t, "/second/k").want(t, 403, "AccessDenied") // which uses up nothing
	w.as(t, root, "PUT", "/bucket?notification", rules).want(t, 200, "")
	w.anonymous(t, "/bucket/key").want(t, 200, "")
	w.as(t, root, "GET", "/", "").want(t, 503, "SlowDown")
	w.anonymous(t, "/bucket/key").want(t, 503, "SlowDown")
	w.as(t, rootOfOther, "GET", "/bucket/key", "").want(t, 200, "")
}

func TestUsageIsReported(t *testing.T) {
	reg := prometheus.NewRegistry()
	w := tenantTown(t)
	reg.MustRegister(w.server.tenants.meter.Collector())
	root, _ := w.tenant(t, "lab&max-bytes=100")
	send := func(who credential, method, target, body string) { // returns once the request is counted
		w.serve(w.request(t, forms[0], testCall{method: method, target: target, body: body, key: who.key, secret: who.secret}))
	}
	send(root, "PUT", "/bucket", "")
	send(root, "PUT", "/bucket/key", "12345")
	for _, who := range []credential{root, root, rootOfOther} {
		send(who, "GET", "/bucket/key", "")
	}
	send(rootOfOther, "POST", "/bucket?delete", exporting["DeleteObjects"])
	const want = `"account":"lab","bucket":"bucket","bytes":5,"objects":1,"gb_hours":0,"requests":3,"received_bytes":5,"sent_bytes":10}`
	if a := w.as(t, rootOfHome, "GET", "/?x-ashlar-usage", ""); !strings.Contains(a.body, want) {
		t.Fatal(a.body)
	}
	go w.server.tenants.run(t.Context())
	for begun := time.Now(); time.Since(begun) < time.Minute; time.Sleep(time.Millisecond) {
		if all, _ := reg.Gather(); all[0].GetName() == "ashlar_account_bytes" {
			break
		}
	}
	metricstest.Check(t, reg, "../docs/reference/metrics.md", "## Accounts and buckets")
}

func TestAccountReadsOnlyItsOwnUsage(t *testing.T) {
	w := tenantTown(t)
	lab, id := w.tenant(t, "lab")
	other, otherID := w.tenant(t, "other")
	w.fill(t, lab)
	const report, quota = "/?" + account.SubresourceUsage, "/?" + account.SubresourceUsage + "=" + account.Quota
	for _, target := range []string{report, quota} {
		for _, name := range []string{"", "&account=lab", "&account=" + id} {
			if a := w.as(t, lab, "GET", target+name, "").want(t, 200, ""); !strings.Contains(a.body, `"bytes":10,`) || strings.Contains(a.body, otherID) || strings.Contains(a.body, lab.key) {
				t.Errorf("%s: %s", target+name, a.body)
			}
		}
		for _, who := range []credential{other, rootOfOther} {
			for _, name := range []string{"lab", id, "root", "missing", ""} {
				w.as(t, who, "GET", target+"&account="+name, "").want(t, 403, "AccessDenied")
			}
			if a := w.as(t, who, "GET", target, "").want(t, 200, ""); strings.Contains(a.body, id) {
				t.Errorf("%s: %s", target, a.body)
			}
		}
	}
}
