package s3gw

import (
	"cmp"
	"context"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar/s3gw/account"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/iam/session"
	"ashlar/s3gw/store"
)

// TestCredentialsFollowTheModel in internal/auth/signon has the other cases.

func TestRejectedCredentialNeedsItsSecretToBeTheActor(t *testing.T) {
	w, _ := auditedTown(t)
	root, id := w.tenant(t, "lab")
	w.manage(t, account.Suspend, "lab").want(t, 200, "")
	site := console.New(console.Options{Credentials: w.directory, Audit: w.server.audit, Gateway: &console.Gateway{}})
	guess := credential{key: root.key, secret: "a guess"}
	for _, who := range []credential{root, guess} {
		w.as(t, who, "GET", "/", "").want(t, 403, "AccessDenied")
		r, page := httptest.NewRequest("POST", "/sign-in", strings.NewReader(url.Values{"key": {who.key}, "secret": {who.secret}}.Encode())), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		site.ServeHTTP(page, r)
		if told := strings.Contains(page.Body.String(), "account is suspended"); page.Code != 403 || told != (who == root) {
			t.Errorf("with the secret %q: %d %s", who.secret, page.Code, page.Body)
		}
	}
	actors := map[string]int{}
	for _, r := range w.auditRecords(t, rootOfHome, "&failed=true") {
		actors[r.Actor]++
		if r.AccessKey+r.Resource != root.key || (r.Details["Reason"] == "the account is suspended") != (r.Account == id) {
			t.Errorf("%+v", r)
		}
	}
	if actors["arn:aws:iam::"+id+":root"] != 2 || actors["anonymous"] != 2 {
		t.Errorf("records by actor: %v", actors)
	}
}

func TestRecordSaysThatTheSenderIsUnverified(t *testing.T) {
	for name, c := range map[string]struct{ action, secret, want string }{
		"live key, wrong secret":     {"", "a guess", iam.SecretDiffers},
		"inactive key, wrong secret": {"UpdateAccessKey", "a guess", iam.SecretDiffers},
		"inactive key":               {"UpdateAccessKey", "", ""},
		"deleted key":                {"DeleteAccessKey", "a guess", iam.SecretUnknown},
	} {
		w, _ := auditedTown(t)
		w.api(t, rootOfHome, "CreateUser", "UserName", "ann").wants(t, 200, "")
		key := w.api(t, rootOfHome, "CreateAccessKey", "UserName", "ann").wants(t, 200, "").credential()
		switch c.action {
		case "UpdateAccessKey":
			w.api(t, rootOfHome, c.action, "UserName", "ann", "AccessKeyId", key.key, "Status", "Inactive").wants(t, 200, "")
		case "DeleteAccessKey":
			w.api(t, rootOfHome, c.action, "UserName", "ann", "AccessKeyId", key.key).wants(t, 200, "")
		}
		key.secret = cmp.Or(c.secret, key.secret)
		w.as(t, key, "GET", "/", "")
		r := httptest.NewRequest("POST", "/sign-in", strings.NewReader(url.Values{"key": {key.key}, "secret": {key.secret}}.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		console.New(console.Options{Credentials: w.directory, Audit: w.server.audit, Gateway: &console.Gateway{}}).ServeHTTP(httptest.NewRecorder(), r)
		records := w.auditRecords(t, rootOfHome, "&failed=true")
		if len(records) != 2 || records[0].Details[iam.Unverified] != c.want || records[1].Details[iam.Unverified] != c.want {
			t.Errorf("%s: %+v", name, records)
		}
	}
}

// Nothing says who began the role session of an earlier release, so nothing else can end its chain.
func TestChainWithoutOriginCannotRenewItself(t *testing.T) {
	w, _ := auditedTown(t)
	w.api(t, rootOfHome, "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument",
		`{"Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::`+iam.RootID+`:role/r"},"Action":"sts:AssumeRole"}}`).wants(t, 200, "")
	home := w.directory.Operator()
	role, err := w.directory.Get(t.Context(), home, directory.Role, "r")
	if err != nil {
		t.Fatal(err)
	}
	expires := time.Now().Add(20 * time.Minute).Unix()
	old, err := w.directory.Mint(t.Context(), session.Claims{Sort: session.OfRole, Account: home.Canonical, Name: "r", ID: role.Id, Session: "old", Issued: time.Now().Unix(), Expires: expires})
	if err != nil {
		t.Fatal(err)
	}
	who := credential{key: old.AccessKey, secret: old.SecretKey, token: old.Token}
	for range 2 {
		who = w.api(t, who, "AssumeRole", "RoleArn", iam.ARN(home, "role", "/", "r"), "RoleSessionName", "next").wants(t, 200, "").credential()
		if cred, err := w.directory.Lookup(t.Context(), who.key, who.token); err != nil || cred.Holder.(*iam.Identity).Expires.Unix() != expires {
			t.Fatalf("%+v, %v", cred.Holder, err)
		}
	}
}

func TestInventoryWaitsDuringASuspension(t *testing.T) {
	w, _ := auditedTown(t)
	root, _ := w.tenant(t, "lab")
	w.fill(t, root)
	w.as(t, root, "PUT", "/reports", "").want(t, 200, "")
	w.as(t, root, "PUT", "/reports?policy", `{"Statement":{"Effect":"Allow","Principal":{"Service":"s3.amazonaws.com"},"Action":"s3:PutObject",
		"Resource":"arn:aws:s3:::reports/*","Condition":{"ArnLike":{"aws:SourceArn":"arn:aws:s3:::bucket"}}}}`).want(t, 204, "")
	w.as(t, root, "PUT", "/bucket?inventory&id=list", inventoryDocument("reports")).want(t, 204, "")
	feed, err := w.server.backend.OpenFeed(t.Context(), "bucket")
	if err != nil {
		t.Fatal(err)
	}
	reporter := w.server.inventoryReporter(&Options{Metrics: prometheus.NewRegistry()})
	for _, action := range []string{account.Suspend, account.Resume} {
		w.manage(t, action, "lab").want(t, 200, "")
		if tried, err := reporter.Turn(t.Context(), feed); err != nil || tried != (action == account.Resume) {
			t.Errorf("after %s: tried %t, %v", action, tried, err)
		}
	}
	if list := w.as(t, root, "GET", "/reports", "").body; !strings.Contains(list, "manifest.json") {
		t.Errorf("no report after the suspension: %s", list)
	}
}

// Nobody can remove a rule during a suspension, not even one that an intruder has set.
func TestNothingExpiresDuringASuspension(t *testing.T) {
	const day = 20 * time.Millisecond
	var tenants *tenancy
	paused := func(ctx context.Context, owner string) (bool, error) { return tenants.isSuspended(ctx, owner) }
	w, _ := townWithIdleLog(t, store.Options{Day: day, LifecyclePaused: paused})
	w.runAudit(t)
	backend := w.server.store
	tenants = w.server.tenants
	root, _ := w.tenant(t, "lab")
	for bucket, owner := range map[string]credential{"/suspended": root, "/active": rootOfHome} {
		w.as(t, owner, "PUT", bucket, "").want(t, 200, "")
		w.as(t, owner, "PUT", bucket+"/key", "x").want(t, 200, "")
		w.as(t, owner, "PUT", bucket+"?lifecycle", `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
			<Expiration><Days>1</Days></Expiration>
			<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>
			</Rule></LifecycleConfiguration>`).want(t, 200, "")
	}
	upload := "/suspended/big?uploadId=" + w.as(t, root, "POST", "/suspended/big?uploads", "").field("UploadId")
	expireAfterTwoDays := func() {
		t.Helper()
		time.Sleep(2 * day)
		if err := backend.Expire(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	w.manage(t, account.Suspend, "lab").want(t, 200, "")
	expireAfterTwoDays()
	expireAfterTwoDays()
	w.as(t, rootOfHome, "GET", "/active/key", "").want(t, 404, "NoSuchKey")
	w.manage(t, account.Resume, "lab").want(t, 200, "")
	w.as(t, root, "GET", "/suspended/key", "").want(t, 200, "")
	w.as(t, root, "GET", upload, "").want(t, 200, "")
	expireAfterTwoDays()
	w.as(t, root, "GET", upload, "").want(t, 404, "NoSuchUpload")
	w.as(t, root, "GET", "/suspended/key", "").want(t, 404, "NoSuchKey")
}

func TestRevokedKeyDoesNotCrowdOutItsUsersRecords(t *testing.T) {
	w, _ := auditedTown(t)
	w.api(t, rootOfHome, "CreateUser", "UserName", "ann").wants(t, 200, "")
	old := w.api(t, rootOfHome, "CreateAccessKey", "UserName", "ann").wants(t, 200, "").credential()
	current := w.api(t, rootOfHome, "CreateAccessKey", "UserName", "ann").wants(t, 200, "").credential()
	w.api(t, rootOfHome, "DeleteAccessKey", "UserName", "ann", "AccessKeyId", old.key).wants(t, 200, "")
	for range 210 { // more than are recorded of one user
		w.as(t, old, "GET", "/", "").want(t, 403, "InvalidAccessKeyId")
	}
	// The filter finds the record of a session by the key that it came from.
	w.as(t, w.api(t, current, "GetSessionToken").wants(t, 200, "").credential(), "PUT", "/denied", "").want(t, 403, "AccessDenied")
	w.wantAudit(t, rootOfHome, "&failed=true&actor="+current.key, "s3:CreateBucket denied AccessDenied")
}
