package console_test

import (
	"cmp"
	"net/url"
	"strings"
	"testing"
	"time"

	"ashlar/s3gw/console"
	"ashlar/s3gw/iam"
)

// Each request names something of the root account, or lists or creates something in the visitor's
// own. A new route fails the test until it has one.
func TestForeignAccountGetsNothingFromAnyRoute(t *testing.T) {
	s := newSite(t)
	s.put("kept", "kept", "gone")
	s.api("DELETE", "/docs/gone", "").want(204)
	s.root.post("/files", "name=spare").want(303)
	s.root.post("/groups", "name=team").want(303)
	s.root.post("/policy", "name=theirs&text="+url.QueryEscape(readPolicy)).want(303)
	ann := s.user("ann", allowAll)
	old := s.root.get("/object" + object("kept")).first(`formaction="/restore([^"]+)"`)
	const account, policy = "?account=" + iam.RootID, "/policy?arn=arn:aws:iam::" + iam.RootID + ":policy/theirs"
	type request struct {
		method, target, form string
		// status is that for the foreign account. Names of users and groups mean its own.
		status int
	}
	requests := []request{
		{"GET", "/", "", 303}, {"GET", "/racks", "", 403}, {"GET", "/disks", "", 403}, {"GET", "/disk", "", 403}, {"GET", "/room", "", 403}, {"GET", "/events", "", 403}, {"GET", "/traffic", "", 403},
		{"GET", "/buckets" + account, "", 403}, {"GET", "/users" + account, "", 403}, {"GET", "/iam" + account, "", 403}, {"GET", "/files" + account, "", 403},
		{"GET", "/buckets", "", 200}, {"GET", "/users", "", 200}, {"GET", "/groups" + account, "", 200}, {"GET", "/policies" + account, "", 200},
		{"GET", "/files?bucket=docs", "", 403}, {"GET", "/files?bucket=docs&versions", "", 403}, {"GET", "/object" + object("kept"), "", 403},
		{"GET", "/download" + old, "", 403}, {"GET", "/share" + old, "", 403}, {"GET", "/bucket?bucket=docs", "", 403},
		{"GET", "/rule?bucket=docs", "", 403}, {"GET", "/lifecycle?bucket=docs", "", 403}, {"GET", "/policy?bucket=docs", "", 403},
		{"GET", "/check?action=s3:GetObject&resource=docs/k", "", 403}, {"GET", "/check?action=iam:GetUser&user=ann", "", 404},
		{"GET", "/keys?user=ann", "", 404}, {"GET", "/group?group=team", "", 404}, {"GET", "/policy?user=ann&name=p", "", 404}, {"GET", policy, "", 404},
		{"GET", "/preview" + object("kept"), "", 403}, {"GET", "/tags" + old, "", 403}, {"GET", "/accounts", "", 403}, {"GET", "/account", "", 200},
		{"GET", "/account" + account, "", 403}, {"POST", "/account" + account, "action=suspend", 403},
		{"GET", "/audit", "", 400}, // this gateway has no log: see TestAuditPage
		{"POST", "/archive?bucket=docs", "all=on", 403}, {"POST", "/share" + old, "valid=1h", 403}, {"POST", "/delete?bucket=docs", "all=on", 403},
		{"POST", "/restore" + old, "", 403}, {"POST", "/delete-version" + old, "", 403}, {"POST", policy, "delete=", 404}, {"POST", "/files", "name=docs", 409},
	}
	ofOwnAccount := map[string]int{"/files": 303, "/iam": 303, "/groups": 303, "/policy": 303, "/keys?user=ann": 404, "/group?group=team": 404}
	for target, form := range changes {
		requests = append(requests, request{"POST", target, form, cmp.Or(ofOwnAccount[target], 403)})
	}
	state := func() (all string) {
		for _, page := range []string{"/buckets", "/users", "/groups", "/policies", "/group?group=team", "/files?bucket=docs&versions", "/bucket?bucket=docs"} {
			all += s.root.get(page).want(200).first(`(?s)(<h1.*)</main>`)
		}
		return all
	}
	now := time.Now()
	s.Clock = func() time.Time { return now } // pages show it
	before, foreign, walked := state(), s.signIn("TENANT", rootSecret), map[string]bool{}
	for _, q := range requests {
		r := foreign.send(q.method, q.target, "application/x-www-form-urlencoded", q.form)
		if r.Code != q.status {
			t.Errorf("%s %s: %d, want %d: %s", q.method, q.target, r.Code, q.status, r.all(`role="alert"[^>]*>([^<]*)`))
		}
		for _, name := range []string{"kept", "gone", "spare", "team", "theirs", ann.key, iam.RootID} {
			if !strings.Contains(q.target, name) && strings.Contains(r.Body.String(), name) {
				t.Errorf("%s %s shows %s", q.method, q.target, name)
			}
		}
		path, _, _ := strings.Cut(q.target, "?")
		walked[q.method+" "+path] = true
	}
	for _, route := range console.Routes() {
		if !walked[route] {
			t.Errorf("%s has no request in this test", route)
		}
	}
	if after := state(); after != before {
		t.Errorf("the root account has changed:\n%s\n%s", before, after)
	}
	t.Logf("%d routes, %d requests", len(walked), len(requests))
}
