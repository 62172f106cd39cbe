package console_test

import (
	"fmt"
	"strings"
	"testing"
)

const readPolicy = `{
"Version": "2012-10-17",
"Statement": [
{"Sid": "one", "Effect": "Allow", "Action": "s3:ListBucket", "Resource": "*"},
{"Sid": "two",
"Effect": "Deny",
"Action": ["s3:PutObject",
"s3:DeleteObject"],
"Resource": "arn:aws:s3:::docs/*",
"Condition": {"IpAddress": {
"aws:SourceIp": ["192.0.2.0/24",
"198.51.100.7"]}}}]}`

type mistake struct {
	right, wrong string
	line         int
}

func (b *browser) wantLines(editor, doc string, mistakes []mistake) {
	b.t.Helper()
	for _, m := range mistakes {
		text := strings.Replace(doc, m.right, m.wrong, 1)
		page := b.submit(b.get(editor), "name", "new", "text", strings.ReplaceAll(text, "\n", "\r\n"))
		if problem := page.want(page.Code, text).first(`Not saved. ([^<]+)`); !strings.HasPrefix(problem, fmt.Sprintf("Line %d:", m.line)) {
			b.t.Errorf("%s, %+v: %s", editor, m, problem)
		}
	}
}

func TestPolicyErrorsHaveALine(t *testing.T) {
	s := newSite(t)
	s.root.post("/groups", "name=staff").want(303)
	for editor, doc := range map[string]string{"/policy": readPolicy, "/policy?group=staff": readPolicy,
		"/policy?bucket=docs": strings.ReplaceAll(readPolicy, `"Effect"`, `"Principal": {"AWS": "tenant"}, "Effect"`)} {
		s.root.wantLines(editor, doc, []mistake{
			{"2012", "2013", 2}, {"Statement", "Statements", 3}, {"two", "one", 5}, {"Deny", "Never", 6}, {"s3:DeleteObject", "DeleteObject", 8},
			{"s3:DeleteObject", "s3:Erase", 8}, {`Object"]`, `Object",]`, 8}, {"arn:aws:s3:::docs", "</textarea>", 9}, {"IpAddress", "Near", 10},
			{"SourceIp", "Planet", 11}, {"100.7", "100.700", 12}, {`"Resource": "arn:aws:s3:::docs/*",`, "", 5},
		})
		s.root.submit(s.root.get(editor), "name", "new", "text", doc).want(303)
	}
	s.root.submit(s.root.get("/policy?group=staff"), "name", "new", "text", readPolicy).want(409, "another name")
}

func TestEditManagedPolicy(t *testing.T) {
	b := newSite(t).root
	editor := b.follow(b.submit(b.get("/policy"), "name", "read", "text", readPolicy)).first(`href="([^"]+)">read<`)
	stale := b.get(editor).want(200, readPolicy)
	for i := range 7 { // more than IAM keeps
		text := strings.Replace(readPolicy, "two", fmt.Sprint("edit", i), 1)
		b.submit(b.get(editor), "text", text).want(303)
		b.get(editor).want(200, text)
	}
	b.submit(b.submit(stale, "text", readPolicy).want(409, "Somebody has changed", readPolicy), "text", readPolicy).want(303)

	ann := b.user("ann", allowAll)
	b.post("/groups", "name=staff").want(303)
	b.post("/group?group=staff", "action=AttachGroupPolicy&policy=arn:aws:iam::000000000001:policy/read").want(303)
	b.follow(b.post("/keys?user=ann", "action=AddUserToGroup&group=staff")).want(200, ">staff<")
	ann.upload("k", "", "").want(403)
	b.post(editor, "delete=").want(409, "in use")
	b.user("helper", `{"Effect":"Allow","NotAction":"iam:DeleteUser","Resource":"*"}`).post("/keys?user=ann", "action=DeleteUser&all=on").want(403)
	b.follow(b.submit(b.post("/group?group=staff", "action=DeleteGroup&ask="))).want(200, "no groups")
	ann.upload("k", "", "").want(200)
	b.follow(b.submit(b.post(editor, "delete=&ask="))).want(200).without(">read<")
	b.follow(b.submit(b.post("/keys?user=ann", "action=DeleteUser&ask="))).want(200).without(">ann<")
	ann.get("/files").want(303)
}

const twoRules = `<LifecycleConfiguration>
<Rule><ID>tagged</ID><Status>Enabled</Status><Filter><And><Prefix> a&lt;&#13;</Prefix><Tag><Key>k</Key><Value></Value></Tag></And></Filter><Expiration><Days>9</Days></Expiration></Rule>
<Rule><ID>logs</ID>
<Status>Disabled</Status>
<Filter><Prefix>logs/</Prefix></Filter>
<Expiration>
<Days>30</Days>
</Expiration></Rule>
</LifecycleConfiguration>`

func TestEditLifecycle(t *testing.T) {
	s := newSite(t)
	const editor, minimum = "/lifecycle?bucket=docs", "X-Amz-Transition-Default-Minimum-Object-Size"
	b := s.root
	b.wantLines(editor, twoRules, []mistake{{"logs<", "tagged<", 3}, {"Disabled", "Off", 4}, {"<Prefix>logs/</Prefix>", "<Folder/>", 5}, {"30", "0", 7}, {"30</Days>", "30</Day>", 7},
		{"<Expiration>\n", "<Transition><Days>1</Days><StorageClass>COLD</StorageClass></Transition><Expiration>\n", 6}})
	s.api("PUT", "/docs?lifecycle", twoRules, minimum, "varies_by_storage_class").want(200)
	before := s.api("GET", "/docs?lifecycle", "").Body.String()
	page := b.get(editor)
	b.submit(page, "text", page.first(`<textarea[^>]*>([^<]+)`)).want(303)

	form := b.get("/rule?bucket=docs")
	for _, days := range []string{"", "0", "-1", "1.5", "2147483648"} {
		b.submit(form, "id", "new", "days", days).want(400, `value="new"`)
	}
	question := b.submit(form, "id", "new", "days", "5", "enabled", "on", "ask", "").want(200, "All objects", "Delete objects after 5 days")
	b.follow(b.submit(question)).want(200, "after 5 days", "tagged k=")
	form = b.get("/rule?bucket=docs&id=new").want(200, `value="5"`)
	b.follow(b.submit(form, "id", "new", "noncurrent", "3", "keep", "2")).want(200, "after 3 days, except the newest 2").without("after 5 days")
	b.submit(form, "id", "new", "days", "6").want(409, "Somebody has changed")
	b.follow(b.get("/rule?bucket=docs&id=tagged")).want(200, "<textarea")
	b.post("/rule?bucket=docs&id=new", "delete=").want(303)
	if after := s.api("GET", "/docs?lifecycle", ""); after.Body.String() != before || after.Header().Get(minimum) != "varies_by_storage_class" {
		t.Errorf("the other rules have changed: %v\n%s\n%s", after.Header(), before, after.Body)
	}
	b.post("/rule?bucket=docs&id=logs", "delete=").want(303)
	b.follow(b.post("/rule?bucket=docs&id=tagged", "delete=")).want(200, "no rules")
}

func TestRuleThatOnlyKeepsVersions(t *testing.T) {
	b := newSite(t).root
	b.submit(b.get("/rule?bucket=docs"), "id", "r", "keep", "2", "enabled", "on", "ask", "").want(400, "also needs the days")
}

func TestRuleConflictSurvivesAMistake(t *testing.T) {
	b := newSite(t).root
	b.post("/rule?bucket=docs", "id=r&days=5").want(303)
	form := b.get("/rule?bucket=docs&id=r")
	b.submit(form, "id", "r", "days", "500").want(303)
	form = b.submit(form, "id", "r", "days", "5", "markers", "on").want(400)
	form = b.submit(form, "id", "r", "days", "5").want(409, "Somebody has changed")
	b.submit(form, "id", "r", "days", "5").want(303)
}
