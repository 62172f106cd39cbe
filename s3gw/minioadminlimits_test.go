package s3gw

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/minio/minioadmin"
)

// lateBody calls first before it gives its first byte.
type lateBody struct {
	io.ReadCloser
	first func()
}

func (b lateBody) Read(p []byte) (int, error) {
	b.first()
	return b.ReadCloser.Read(p)
}

func TestAdminRequestDoesNotOutlastRevocation(t *testing.T) {
	computes(t)
	for name, revoke := range map[string][3]string{
		"disabled":       {"PUT", "set-user-status?accessKey=admin&status=disabled"},
		"removed":        {"DELETE", "remove-user?accessKey=admin"},
		"detached":       {"PUT", "set-user-or-group-policy?userOrGroup=admin"},
		"another secret": {"PUT", "add-user?accessKey=admin", sealed + `{"secretKey":"12345678"}`},
	} {
		if racetest.Scaled(false, name != "disabled") {
			continue
		}
		for i := range minioadmin.Routes {
			rt := &minioadmin.Routes[i]
			if !rt.HasBody {
				continue
			}
			w, rows := minioTown(t)
			w.addVictims(t, rootOfHome)
			admin := w.mcUser(t, "admin", "consoleAdmin")
			r := w.request(t, forms[0], testCall{method: rt.Method, target: "/minio/admin/v3/" + rt.Path + "?" + adminCalls[rt.Name].query,
				body: sealFor(t, admin, adminCalls[rt.Name].body), key: admin.key, secret: admin.secret})
			r.Body = lateBody{r.Body, sync.OnceFunc(func() {
				w.mc(t, rootOfHome, revoke[0], revoke[1], revoke[2]).has(t, 200)
				rows.changes.Store(0)
			})}
			response := httptest.NewRecorder()
			w.server.Handler().ServeHTTP(response, r)
			rejected := response.Code == 403 || strings.Contains(response.Body.String(), "not encrypted with the secret key")
			if !rejected || rows.changes.Load() != 0 {
				t.Errorf("%s, then the body of %s: %d", name, rt.Name, response.Code)
			}
		}
	}
}

func TestAdminBodyIsNotAuditedButItsRejectionIs(t *testing.T) {
	w, _ := minioTown(t)
	w.mcUser(t, "ann")
	w.do(t, testCall{method: "PUT", target: "/minio/admin/v3/add-canned-policy?name=p", body: "a", tamper: func(r *http.Request) {
		r.Body = io.NopCloser(strings.NewReader("b"))
	}}).has(t, 400)
	records := w.auditRecords(t, rootOfHome, "")
	if !slices.ContainsFunc(records, func(r audit.Record) bool { return r.Action == "admin:AddPolicy" && r.Failed() }) ||
		slices.ContainsFunc(records, func(r audit.Record) bool { return r.Details["Document"] != "" }) {
		t.Error(records)
	}
}

func TestRoleOfKnownAccountNeverGivesOwnPermissions(t *testing.T) {
	w, _ := minioTown(t)
	ann := w.mcUser(t, "ann", "readwrite")
	_, id := w.tenant(t, "tenant")
	w.manage(t, account.Suspend, "tenant").want(t, 200, "")
	for arn, status := range map[string]int{
		"arn:aws:iam::" + id + ":role/reader": 403, "arn:aws:iam::" + iam.RootID + ":roles/reader": 403,
		"arn:aws:sts::" + iam.RootID + ":assumed-role/reader/a": 403, "arn:aws:iam::123456789012:role/any": 200, "arn:minio:iam:::role/any": 200,
	} {
		if a := w.api(t, ann, "AssumeRole", "RoleArn", arn, "RoleSessionName", "pod"); a.status != status {
			t.Errorf("%s: %d, want %d", arn, a.status, status)
		}
	}
}

func TestDisablingUserStopsRoleSessionsOfItsServiceAccounts(t *testing.T) {
	w, _ := minioTown(t)
	w.fill(t, rootOfHome)
	w.mcAccount(t, w.mcUser(t, "ann"), "", "key", "").has(t, 200)
	trust := policyOfStatements(`{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"arn:aws:iam::` + iam.RootID + `:user/minio/ann"}}`)
	role := w.api(t, rootOfHome, "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", trust).wants(t, 200, "").field("Arn")
	w.api(t, rootOfHome, "PutRolePolicy", "RoleName", "r", "PolicyName", "p", "PolicyDocument", readsBucket).wants(t, 200, "")
	session := w.api(t, mcKey("key"), "AssumeRole", "RoleArn", role, "RoleSessionName", "pod").wants(t, 200, "").credential()
	w.as(t, session, "GET", "/bucket/key", "").want(t, 200, "")
	w.mc(t, rootOfHome, "PUT", "set-user-status?accessKey=ann&status=disabled", "").has(t, 200)
	w.as(t, session, "GET", "/bucket/key", "").wantsNot(t, 200)
}

func TestSessionIsAssumedRoleForPoliciesFromMC(t *testing.T) {
	w, _ := minioTown(t)
	w.fill(t, rootOfHome)
	w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=p", policyOfStatements(`{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::*",
		"Condition":{"StringEquals":{"aws:principaltype":"AssumedRole"}}}`)).has(t, 200)
	ann := w.mcUser(t, "ann", "readwrite", "p")
	w.as(t, ann, "GET", "/bucket/key", "").want(t, 200, "")
	w.as(t, w.api(t, ann, "AssumeRole").wants(t, 200, "").credential(), "GET", "/bucket/key", "").want(t, 403, "AccessDenied")
}

func TestMisspelledPolicyGivesNoUnlimitedKey(t *testing.T) {
	w, _ := minioTown(t)
	for _, doc := range []string{`{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}`, `{"Statements":[]}`} {
		w.mcAccount(t, rootOfHome, "", "key", `,"policy":`+doc).has(t, 400, "MalformedPolicyDocument")
	}
}

// oneDisk is a cluster whose map has its host and disk up.
type oneDisk struct {
	console.Cluster
	status health.Verdict
	heard  bool
}

func (c oneDisk) Status(context.Context) (health.Status, error) {
	return health.Status{Verdict: c.status}, nil
}

func (c oneDisk) Hosts(context.Context) ([]health.Host, error) {
	return []health.Host{{Name: "a", State: "up", Disks: []health.Disk{{ID: ashlar.DiskID{1}, Heard: c.heard}}}}, nil
}

func (oneDisk) Map() *topology.Map {
	return &topology.Map{Disks: []topology.Disk{{ID: ashlar.DiskID{1}}}}
}

func TestAdminInfoReportsNoFalseHealth(t *testing.T) {
	for cluster, want := range map[oneDisk]string{
		{status: health.Healthy, heard: true}:     `"onlineDisks":1`,
		{status: health.Healthy}:                  `"onlineDisks":0`,
		{status: health.Unavailable, heard: true}: `"mode":"offline"`,
		{status: health.Unknown, heard: true}:     "ServiceUnavailable",
	} {
		w, _ := auditedTown(t, func(o *Options) { o.Answers, o.Cluster = AnswersMinIO, cluster })
		if a := w.mc(t, rootOfHome, "GET", "info", ""); !strings.Contains(a.body, want) {
			t.Errorf("%+v: %s, want %s", cluster, a.body, want)
		}
	}
}

func TestPolicyFromMCLimitsLifetimes(t *testing.T) {
	w, _ := minioTown(t)
	w.mc(t, rootOfHome, "PUT", "add-canned-policy?name=p", policyOfStatements(
		`{"Effect":"Deny","Action":"admin:*","Condition":{"NumericGreaterThan":{"svc:DurationSeconds":"7200"}}}`,
		`{"Effect":"Deny","Action":"sts:AssumeRole","Condition":{"NumericGreaterThan":{"sts:DurationSeconds":"7200"}}}`)).has(t, 200)
	in := func(d time.Duration) string { return `"` + time.Now().Add(d).UTC().Format(time.RFC3339) + `"` }
	ann, admin := w.mcUser(t, "ann", "p"), w.mcUser(t, "admin", "p", "consoleAdmin")
	w.mcAccount(t, ann, "", "key", `,"expiration":`+in(time.Hour)).has(t, 200)
	w.mcAccount(t, ann, "", "long", "").has(t, 403)
	for _, late := range []string{in(3 * time.Hour), `"1970-01-01T00:00:00Z"`} {
		w.mcAccount(t, ann, "", "long", `,"expiration":`+late).has(t, 403)
		w.mc(t, admin, "POST", "update-service-account?accessKey=key", sealed+`{"newExpiration":`+late+`}`).has(t, 403)
	}
	w.api(t, ann, "AssumeRole").wants(t, 200, "")
	w.api(t, ann, "AssumeRole", "DurationSeconds", "7201").wants(t, 403, "AccessDenied")
}
