package console_test

import (
	"net/url"
	"testing"
	"time"

	"ashlar/s3gw/store"
)

// changes has a form for each request that changes something.
var changes = map[string]string{
	"/files": "name=another", "/restore" + object("gone"): "", "/upload" + object("new") + "&step=begin": "",
	"/iam": "name=eve", "/keys?user=ann": "action=CreateAccessKey", "/quota?bucket=docs": "amount=1&unit=GB",
	"/folder?bucket=docs": "name=f", "/versioning?bucket=docs": "status=Enabled", "/rule?bucket=docs": "id=r&abort=1", "/groups": "name=staff",
	"/delete?bucket=docs&prefix=kept": "all=on&until=2999-01-01T00:00:00Z", "/delete-bucket?bucket=spare": "", "/policy?bucket=docs": "delete=",
	"/tags?bucket=docs": "key=a&value=b", "/accounts": "name=another",
	"/lifecycle?bucket=docs": "delete=", "/group?group=team": "action=AddUserToGroup&user=ann", "/policy": "name=p&text=" + url.QueryEscape(readPolicy),
}

// newSiteForChanges returns a site with the objects, the bucket and the group that changes refers to.
func newSiteForChanges(t *testing.T) *site {
	t.Helper()
	s := newSite(t)
	s.root.upload("gone", "private", "").want(200)
	s.root.upload("kept", "private", "").want(200)
	s.api("DELETE", "/docs/gone", "").want(204)
	s.root.post("/files", "name=spare").want(303)
	s.root.post("/groups", "name=team").want(303)
	return s
}

func TestChangesAreGuarded(t *testing.T) {
	s := newSiteForChanges(t)
	account, _ := s.tenant("lab")
	ann, elsewhere := s.user("ann", `{"Effect":"Allow","Action":"s3:GetBucketLocation","Resource":"*"}`), s.signIn("ROOT", rootSecret)
	for target, form := range changes {
		ann.post(target, form).want(403)
		for _, from := range []string{"cross-site", "same-site"} { // the S3 endpoint may be of the same site
			elsewhere.header.Set("Sec-Fetch-Site", from)
			elsewhere.post(target, form).want(403, "another site")
		}
		s.Gateway.Writable = false
		s.root.post(target, form).want(403, "read-only")
		s.Gateway.Writable = true
	}
	s.Gateway.Writable = false
	for _, page := range []string{"/files", "/files?bucket=docs&versions", "/iam", "/keys?user=ann", "/buckets",
		"/files?bucket=docs", "/object" + object("kept"), "/bucket?bucket=docs", "/groups", "/group?group=team", "/policies", "/policy?user=ann&name=p", "/rule?bucket=docs",
		"/tags?bucket=docs", "/accounts", account} {
		if forms := s.root.get(page).want(200, "read-only").without("upload.mjs", "i-plus").all(`<button[^>]*>((?:Create|Restore|Delete|Deactivate|Set|Attach|Save|Suspend|Add)[^<]*)`); forms != nil {
			t.Errorf("%s offers %q", page, forms)
		}
	}
	s.root.post(account, "action=suspend").want(403, "read-only")
	s.root.get("/download"+object("kept")).want(200, "private")
	s.root.post("/share"+object("kept"), "valid=1h").want(200)
	s.Gateway.Writable = true
	for target, form := range changes {
		if r := s.root.post(target, form); r.Code >= 400 {
			t.Errorf("%s: %d %s", target, r.Code, r.Body)
		}
	}

	s.Gateway = nil // as consoles without console-mode
	for target, form := range changes {
		s.root.post(target, form).want(405)
	}
	for _, page := range []string{"/files", "/download" + object("kept"), "/share" + object("kept"), "/iam", "/traffic", "/upload.mjs"} {
		s.root.get(page).want(404).without(`href="/files"`)
	}
	ann.get("/files").want(303)
}

func TestUsersStayWithinTheirPermissions(t *testing.T) {
	s := newSite(t)
	s.root.upload("bob/private", "of bob", "").want(200)
	ann := s.user("ann", `{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::docs","Condition":{"StringLike":{"s3:prefix":"ann/*"}}},
		{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject"],"Resource":"arn:aws:s3:::docs/ann/*"}`)
	ann.upload("ann/own", "of ann", "").want(200)
	ann.get("/files?bucket=docs&prefix=ann/").want(200, ">own<")
	ann.get("/files").want(200, "Open a bucket by name", ">docs/ann/<").without("bob", ">docs<", "Racks", "Users")
	ann.upload("bob/new", "", "").want(403, "AccessDenied")
	for first, b := range map[string]*browser{"/files?bucket=docs&prefix=ann%2F": ann, "/files": s.signIn("TENANT", rootSecret)} {
		if to := b.get("/").want(303).Header().Get("Location"); to != first {
			t.Errorf("the first page is %s", to)
		}
		for _, page := range []string{"/files?bucket=docs&prefix=bob/", "/download" + object("bob/private"), "/share" + object("bob/private"),
			"/racks", "/disks", "/disk", "/room", "/events", "/traffic", "/object" + object("bob/private"), "/bucket?bucket=docs", "/policy?bucket=docs", "/lifecycle?bucket=docs"} {
			b.get(page).want(403).without("private<", "of bob")
		}
	}
	for _, page := range []string{"/iam", "/users", "/groups", "/policies", "/check", "/keys", "/buckets?account=tenant"} {
		ann.get(page).want(403)
	}
	tenant := s.signIn("TENANT", rootSecret)
	for _, page := range []string{"/buckets?", "/users?"} {
		tenant.get(page).want(200).without("docs", ">ann<", "000000000001")
		tenant.get(page + "account=000000000001").want(403)
	}
	tenant.get("/bucket?bucket=docs&account=000000000001").want(403)
	s.api("PUT", "/docs?policy", `{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::docs/ann/own"}}`).want(204)
	ann.get("/download" + object("ann/own")).want(403)
}

func TestPoliciesSeeTheBrowser(t *testing.T) {
	s := newSite(t)
	s.root.upload("k", "", "").want(200)
	ann := s.user("ann", `{"Effect":"Allow","Action":"s3:*","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"198.51.100.7"},"Bool":{"aws:SecureTransport":"true"}}}`)
	ann.header.Set("X-Forwarded-For", "198.51.100.7")
	ann.get("/download" + object("k")).want(403)
	ann.header.Set("Cookie", "__Host-Http-"+ann.header.Get("Cookie"))
	ann.get("https://console.test/download" + object("k")).want(200)
	ann.header.Set("X-Amz-Copy-Source", "/docs/missing") // the browser's other headers do not get through
	ann.header.Set("X-Forwarded-Proto", "https")
	ann.upload("new", "", "").want(200)
	ann.header.Set("X-Forwarded-For", "198.51.100.8")
	ann.get("/download" + object("k")).want(403)
}

func TestManageUsers(t *testing.T) {
	s := newSite(t)
	ann := s.user("ann", `{"Effect":"Allow","Action":"iam:*AccessKey*","Resource":"arn:aws:iam::*:user/${aws:username}"}`)
	second := ann.post("/keys", "action=CreateAccessKey").want(200)
	id, secret := second.first(`id="access-key">([^<]+)`), second.first(`id="secret-key">([^<]+)`)
	other := s.signIn(id, secret)
	ann.get("/keys").want(200, ann.key, id).without(secret, "Attach", "Delete user")
	ann.post("/keys", "action=UpdateAccessKey&status=Inactive&key="+id).want(303)
	ann.follow(ann.post("/keys", "action=UpdateAccessKey&status=Active&key="+id)).want(200, "dated ahead", "delete the key")
	other.get("/files").want(303)
	ann.post("/keys", "action=DeleteAccessKey&key="+id).want(303)
	ann.get("/keys").want(200).without(id)

	s.root.post("/iam", "name=bob").want(303)
	s.root.post("/iam", "name=bob").want(409, "EntityAlreadyExists")
	s.root.get("/iam").want(200, ">ann<", ">bob<")
	policy := "&policy=" + url.QueryEscape(s.root.get("/keys?user=bob").want(200).first(`value="([^"]+)">AdministratorAccess`))
	ann.post("/keys", "action=AttachUserPolicy"+policy).want(403)
	ann.post("/keys?user=bob", "action=CreateAccessKey").want(403)
	s.root.post("/keys?user=bob", "action=AttachUserPolicy"+policy).want(303)
	s.root.get("/keys?user=bob").want(200, "<span>AdministratorAccess")
	s.root.post("/keys?user=bob", "action=DeleteUser").want(409)
	s.root.post("/keys?user=bob", "action=DetachUserPolicy"+policy).want(303)
	s.root.post("/keys?user=bob", "action=DeleteUser").want(303)
	s.root.get("/iam").want(200).without("bob")
	s.root.get("/keys").want(400, "gateway.toml")
}

func TestQuota(t *testing.T) {
	s := newSite(t)
	is := func(want store.Quota) {
		t.Helper()
		if b, err := s.store.HeadBucket(t.Context(), "docs"); err != nil || b.Quota != want {
			t.Fatalf("%+v, %v; want %+v", b.Quota, err, want)
		}
	}
	const all, quota = `{"Effect":"Allow","Action":"ashlar:*","Resource":"*"}`, "/quota?bucket=docs"
	s.user("admin", all).post(quota, "amount=3&unit=TB&objects=1").want(303)
	s.root.get("/bucket?bucket=docs").want(200, `value="3"`, "<option selected>TB", `value="1"`)
	for _, b := range []*browser{
		s.signIn("TENANT", rootSecret), s.user("viewer", `{"Effect":"Allow","Action":["ashlar:ViewConsole","s3:*"],"Resource":"*"}`),
		s.user("barred", all+`,{"Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::docs"}`),
	} {
		b.post(quota, "unit=GB").want(403, "ashlar:SetBucketQuota")
	}
	for _, form := range []string{"", "amount=-1&unit=B", "amount=1.5&unit=GB", "objects=x&unit=B", "amount=8388608&unit=TiB", "amount=16777216&unit=TiB"} {
		s.root.post(quota, form).want(400)
	}
	is(store.Quota{Bytes: 3e12, Objects: 1})
	s.root.upload("a", "", "").want(200)
	s.root.upload("b", "", "").want(403, "QuotaExceeded")
	s.root.post(quota, "unit=GB").want(303)
	is(store.Quota{})
	s.root.post("/quota?bucket=missing", "unit=GB").want(404)
}

func TestTraffic(t *testing.T) {
	s := newSite(t)
	now, traffic := time.Now(), s.Gateway.Traffic
	s.Clock = func() time.Time { return now }
	traffic.Count(now.Add(-time.Hour), "Replaced", 200, 1, 1)
	traffic.Count(now.Add(-61*time.Minute), "TooOld", 200, 1, 1)
	traffic.Count(now.Add(-59*time.Minute), "PutObject", 403, 0, 0)
	traffic.Count(now, "PutObject", 200, 0, 0)
	traffic.Count(now, "PutObject", 503, 0, 0)
	s.root.get("/traffic").want(200, "Requests</b>: 3, at most 2", `<rect x="0" width=".85" height="50"/><rect x="59" width=".85" height="100"/>`,
		`"Rejected">1<`, `"Server errors">1<`).without("Replaced", "TooOld")
}

// A page on the S3 port can set a cookie for the console's host name.
func TestPlantedCookieDoesNotReplaceTheSession(t *testing.T) {
	s := newSite(t)
	author := s.user("author", `{"Effect":"Allow","Action":"s3:*","Resource":"*"}`)
	visitor := s.user("visitor", `{"Effect":"Deny","Action":"s3:*","Resource":"*"}`)
	visitor.header.Set("Cookie", author.header.Get("Cookie")+"; "+visitor.header.Get("Cookie"))
	visitor.upload("private", "text", "").want(400, "two session cookies")
	s.root.get("/download" + object("private")).want(404)
}
