package s3gw

import (
	"crypto/tls"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
)

// TestWriteOncePolicies: the policies of AWS's guide to conditional writes hold, whether
// they deny what has no condition or allow what has one, and uploads in parts work.
func TestWriteOncePolicies(t *testing.T) {
	const put = `"Action":"s3:PutObject","Resource":"arn:aws:s3:::bucket/*"`
	denied := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",` + put + `},{"Effect":"Deny","Principal":"*",` + put +
		`,"Condition":{"Null":{"s3:if-none-match":"true"},"Bool":{"s3:ObjectCreationOperation":"true"}}}]}`
	allowed := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",` + put + `,"Condition":{"Null":{"s3:if-none-match":"false"}}},` +
		`{"Effect":"Allow","Principal":"*",` + put + `,"Condition":{"Bool":{"s3:ObjectCreationOperation":"false"}}}]}`
	for name, doc := range map[string]string{"denied": denied, "allowed": allowed} {
		t.Run(name, func(t *testing.T) {
			w := startTown(t)
			w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
			w.as(t, rootOfHome, "DELETE", "/bucket?publicAccessBlock", "").want(t, 204, "")
			w.as(t, rootOfHome, "PUT", "/bucket/source", "x").want(t, 200, "")
			w.as(t, rootOfHome, "PUT", "/bucket?policy", doc).want(t, 204, "")
			ann := w.user(t, "ann", allow(`"s3:GetObject"`, "*"))
			send := func(method, target, body string, headers map[string]string) answer {
				t.Helper()
				return w.do(t, testCall{method: method, target: target, body: body, headers: headers, key: ann.key, secret: ann.secret})
			}
			once := map[string]string{"If-None-Match": "*"}
			upload := func(key string) (complete string, parts string) {
				t.Helper()
				id := send("POST", "/bucket/"+key+"?uploads", "", nil).want(t, 200, "").field("UploadId")
				tag := send("PUT", "/bucket/"+key+"?partNumber=1&uploadId="+id, "part", nil).want(t, 200, "").header.Get("Etag")
				send("PUT", "/bucket/"+key+"?partNumber=2&uploadId="+id, "", map[string]string{"X-Amz-Copy-Source": "bucket/source"}).want(t, 200, "")
				return "/bucket/" + key + "?uploadId=" + id, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + tag + "</ETag></Part></CompleteMultipartUpload>"
			}

			send("PUT", "/bucket/k", "x", nil).want(t, 403, "AccessDenied")
			send("PUT", "/bucket/k", "x", once).want(t, 200, "")
			send("PUT", "/bucket/k", "y", nil).want(t, 403, "AccessDenied")
			send("PUT", "/bucket/k", "y", once).want(t, 412, "PreconditionFailed")
			send("PUT", "/bucket/k", "", map[string]string{"X-Amz-Copy-Source": "bucket/source"}).want(t, 403, "AccessDenied")
			copied := map[string]string{"X-Amz-Copy-Source": "bucket/source", "If-None-Match": "*"}
			send("PUT", "/bucket/k", "", copied).want(t, 412, "PreconditionFailed")
			send("PUT", "/bucket/copy", "", copied).want(t, 200, "")
			target, parts := upload("k")
			send("POST", target, parts, nil).want(t, 403, "AccessDenied")
			send("POST", target, parts, once).want(t, 412, "PreconditionFailed")
			target, parts = upload("new")
			send("POST", target, parts, once).want(t, 200, "")
			if a := w.as(t, rootOfHome, "GET", "/bucket/k", "").want(t, 200, ""); a.body != "x" {
				t.Errorf("it was written again: %q", a.body)
			}
			if a := w.postForm(t, ann, "form"); a.status != 403 { // it has no conditions
				t.Errorf("form: %d %s", a.status, a.body)
			}
		})
	}
}

// witness is a request for which a condition key has a value.
type witness struct {
	testCall
	by  string // user, session or web: who sends it; user if empty
	tls bool
	api []string // an action of IAM or STS with its parameters
}

// witnesses has one for every key that a PUT of an object does not have anyhow.
func witnesses() map[string]witness {
	header := func(key, name, value string) witness {
		return witness{testCall: testCall{method: "PUT", target: "/bucket/new-" + strings.TrimPrefix(key, "s3:"), body: "x", headers: map[string]string{name: value}}}
	}
	retain := time.Now().Add(48 * time.Hour).UTC().Format(time.RFC3339)
	locked := witness{testCall: testCall{method: "PUT", target: "/locked/k", body: "x", headers: map[string]string{
		"X-Amz-Object-Lock-Mode": "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date": retain, "X-Amz-Object-Lock-Legal-Hold": "OFF"}}}
	list := witness{testCall: testCall{method: "GET", target: "/bucket?prefix=a&delimiter=/&max-keys=1"}}
	tagged := header("tagged", "X-Amz-Tagging", "colour=red")
	made := witness{testCall: testCall{method: "PUT", target: "/made", headers: map[string]string{"X-Amz-Object-Ownership": "BucketOwnerPreferred"},
		body: "<CreateBucketConfiguration><LocationConstraint>us-east-1</LocationConstraint><Tags><Tag><Key>colour</Key><Value>red</Value></Tag></Tags></CreateBucketConfiguration>"}}
	bound := "arn:aws:iam::aws:policy/AmazonS3FullAccess"
	assume := witness{api: []string{"AssumeRole", "RoleArn", "arn:aws:iam::" + iam.RootID + ":role/r", "RoleSessionName", "work", "ExternalId", "42"}}
	m := map[string]witness{
		"aws:FederatedProvider": {by: "web"}, "aws:MultiFactorAuthPresent": {by: "session"}, "aws:TokenIssueTime": {by: "session"},
		"aws:Referer": header("referer", "Referer", "https://page.example/"), "aws:TagKeys": made, "aws:RequestTag/": made,
		"s3:delimiter": list, "s3:prefix": list, "s3:max-keys": list, "s3:locationconstraint": made, "s3:x-amz-object-ownership": made,
		"s3:object-lock-mode": locked, "s3:object-lock-legal-hold": locked, "s3:object-lock-remaining-retention-days": locked, "s3:object-lock-retain-until-date": locked,
		"s3:RequestObjectTagKeys": tagged, "s3:RequestObjectTag/": tagged, "s3:TlsVersion": {tls: true},
		"s3:ExistingObjectTag/":   {testCall: testCall{method: "GET", target: "/bucket/tagged"}},
		"s3:versionid":            {testCall: testCall{method: "GET", target: "/bucket/tagged?versionId=null"}},
		"s3:x-amz-copy-source":    header("copy", "X-Amz-Copy-Source", "bucket/tagged"),
		"s3:if-match":             {testCall: testCall{method: "DELETE", target: "/bucket/gone", headers: map[string]string{"If-Match": "*"}}},
		"iam:PermissionsBoundary": {api: []string{"CreateUser", "UserName", "new", "PermissionsBoundary", bound}},
		"iam:PolicyARN":           {api: []string{"AttachUserPolicy", "UserName", "other", "PolicyArn", bound}},
		"sts:ExternalId":          assume, "sts:RoleSessionName": assume,
	}
	for key, c := range map[string][2]string{
		"s3:if-none-match": {"If-None-Match", "*"}, "s3:x-amz-acl": {"X-Amz-Acl", "bucket-owner-full-control"},
		"s3:x-amz-metadata-directive": {"X-Amz-Metadata-Directive", "REPLACE"}, "s3:x-amz-storage-class": {"X-Amz-Storage-Class", "STANDARD"},
		"s3:x-amz-website-redirect-location":                 {"X-Amz-Website-Redirect-Location", "/x"},
		"s3:x-amz-server-side-encryption":                    {"X-Amz-Server-Side-Encryption", "AES256"},
		"s3:x-amz-server-side-encryption-aws-kms-key-id":     {"X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", "k"},
		"s3:x-amz-server-side-encryption-customer-algorithm": {"X-Amz-Server-Side-Encryption-Customer-Algorithm", "AES256"},
		"s3:x-amz-grant-full-control":                        {"X-Amz-Grant-Full-Control", "id=" + iam.RootCanonical()},
		"s3:x-amz-grant-read":                                {"X-Amz-Grant-Read", "id=" + iam.RootCanonical()},
		"s3:x-amz-grant-write":                               {"X-Amz-Grant-Write", "id=" + iam.RootCanonical()},
		"s3:x-amz-grant-read-acp":                            {"X-Amz-Grant-Read-Acp", "id=" + iam.RootCanonical()},
		"s3:x-amz-grant-write-acp":                           {"X-Amz-Grant-Write-Acp", "id=" + iam.RootCanonical()},
	} {
		m[key] = header(key, c[0], c[1])
	}
	return m
}

// ofLogDelivery are keys that only the gateway itself has, when it delivers access logs.
var ofLogDelivery = []string{"aws:PrincipalServiceName", "aws:PrincipalServiceNamesList", "aws:SourceAccount", "aws:SourceArn"}

// TestEveryConditionKeyHasAValue: a policy that is accepted can decide by each key that it names. A denial
// of all that has the key rejects the request that has it, and a denial of all that lacks it does not.
func TestEveryConditionKeyHasAValue(t *testing.T) {
	p := startProvider(t)
	w := startTown(t, func(o *Options) { o.Issuers = []string{p.URL} })
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/logs", "").want(t, 200, "")
	w.do(t, testCall{method: "PUT", target: "/locked", headers: map[string]string{"X-Amz-Bucket-Object-Lock-Enabled": "true"}}).want(t, 200, "")
	w.do(t, testCall{method: "PUT", target: "/bucket/tagged", headers: map[string]string{"X-Amz-Tagging": "colour=red"}}).want(t, 200, "")
	w.user(t, "other", "")
	user := w.user(t, "ann", allow(`"*"`, "*"))
	w.trusting(t, "r", "arn:aws:iam::"+iam.RootID+":user/ann", allow(`"s3:*"`, "*"))
	senders := map[string]credential{"": user, "session": w.api(t, user, "GetSessionToken").wants(t, 200, "").credential(), "web": w.fromWeb(t, p, "web")}
	all := witnesses()
	for _, key := range policy.Keys() {
		if slices.Contains(ofLogDelivery, key) {
			w.keyOfLogDelivery(t, key)
			continue
		}
		c := all[key]
		delete(all, key)
		if c.method == "" {
			c.method, c.target, c.body = "PUT", "/bucket/k", "x"
		}
		if strings.HasSuffix(key, "/") {
			key += "colour"
		}
		for has, status := range map[string]bool{"false": true, "true": false} {
			doc := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"*","Resource":"*","Condition":{"Null":{"` + key + `":"` + has + `"}}}]}`
			if c.by == "web" {
				w.api(t, rootOfHome, "PutRolePolicy", "RoleName", "web", "PolicyName", "p", "PolicyDocument", doc).wants(t, 200, "")
			} else {
				w.api(t, rootOfHome, "PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", doc).wants(t, 200, "")
			}
			if got := w.witnessed(t, &c, senders[c.by]); (got == http.StatusForbidden) != status {
				t.Errorf("%s: a denial where the key is absent=%s answers %d", key, has, got)
			}
		}
	}
	for key := range all {
		t.Errorf("there is no key %s", key)
	}
}

// witnessed sends a witness and returns the status of the response.
func (w *town) witnessed(t *testing.T, c *witness, who credential) int {
	t.Helper()
	if len(c.api) > 0 {
		return w.api(t, who, c.api[0], c.api[1:]...).status
	}
	c.key, c.secret, c.token = who.key, who.secret, who.token
	r := w.request(t, forms[0], c.testCall)
	if c.tls {
		r.TLS = &tls.ConnectionState{Version: tls.VersionTLS13}
		return w.serve(r).Code
	}
	return w.send(t, r).status
}

// fromWeb makes a role that trusts a provider and returns a session of it.
func (w *town) fromWeb(t *testing.T, p *provider, role string) credential {
	t.Helper()
	arn := w.api(t, rootOfHome, "CreateOpenIDConnectProvider", "Url", p.URL, "ClientIDList.member.1", "store").wants(t, 200, "").field("OpenIDConnectProviderArn")
	trust := `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"` + arn + `"}}}`
	roleARN := w.api(t, rootOfHome, "CreateRole", "RoleName", role, "AssumeRolePolicyDocument", trust).wants(t, 200, "").field("Arn")
	token := p.token(t, jose.RS256, p.rsa, "one", p.claims(nil))
	return w.api(t, credential{}, "AssumeRoleWithWebIdentity", "RoleArn", roleARN, "RoleSessionName", "pod", "WebIdentityToken", token).wants(t, 200, "").credential()
}

// keyOfLogDelivery asks the bucket that is to receive access logs.
func (w *town) keyOfLogDelivery(t *testing.T, key string) {
	t.Helper()
	for absent, delivers := range map[string]bool{"false": true, "true": false} {
		w.as(t, rootOfHome, "PUT", "/logs?policy", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"Service":"logging.s3.amazonaws.com"},"Action":"s3:PutObject",
			"Resource":"arn:aws:s3:::logs/*","Condition":{"Null":{"`+key+`":"`+absent+`"}}}}`).want(t, 204, "")
		source, err := w.server.backend.Access(t.Context(), "bucket")
		if err != nil {
			t.Fatal(err)
		}
		target, err := w.server.backend.Access(t.Context(), "logs")
		if err != nil {
			t.Fatal(err)
		}
		if w.server.deliveries.AcceptsLog(w.server.parseForDelivery(source), w.server.parseForDelivery(target), "a") != delivers {
			t.Errorf("%s, absent=%s: want %t", key, absent, delivers)
		}
	}
}

// TestKeysWithoutAValueAreRejected: the other half of the rule, for whatever the gateway evaluates; the
// policy's author learns which key it is.
func TestKeysWithoutAValueAreRejected(t *testing.T) {
	w := startTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.user(t, "ann", "")
	for _, key := range []string{"aws:SourceVpce", "aws:PrincipalOrgID", "aws:MultiFactorAuthAge", "aws:PrincipalTag/team", "s3:DataAccessPointArn", "s3:BucketTag/x", "s3:Nothing"} {
		condition := `"Condition":{"StringNotEquals":{"` + key + `":"x"}}`
		for _, a := range []answer{
			w.as(t, rootOfHome, "PUT", "/bucket?policy", `{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::bucket/*",`+condition+`}}`),
			w.api(t, rootOfHome, "PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*",`+condition+`}}`),
		} {
			if a.status != 400 || !strings.Contains(a.body, "Malformed") || !strings.Contains(a.body, key) {
				t.Errorf("%s: %d %s", key, a.status, a.body)
			}
		}
	}
	actions := map[string]bool{"s3:BypassGovernanceRetention": true, "s3:PutObjectLegalHold": true, "s3:PutBucketAcl": true}
	for _, r := range routes {
		actions[r.need] = true
	}
	for a, b := range versioned {
		actions[a], actions[b] = true, true
	}
	for _, action := range slices.Sorted(maps.Keys(actions)) {
		p, err := policy.Parse(fmt.Appendf(nil, `{"Statement":{"Effect":"Deny","Action":%q,"Resource":"*","Condition":{"StringNotEquals":{"aws:SourceVpce":"x"}}}}`, action), policy.Identity, "")
		if err != nil || p.Check() == nil {
			t.Errorf("package policy does not know that we judge %s: %v", action, err)
		}
	}
}

// TestSecondFactor: sessions say that they have none, as AWS's do; permanent keys say
// nothing of it.
func TestSecondFactor(t *testing.T) {
	w := startTown(t)
	w.as(t, rootOfHome, "PUT", "/bucket", "").want(t, 200, "")
	w.as(t, rootOfHome, "PUT", "/bucket/k", "x").want(t, 200, "")
	const doc = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*","sts:*"],"Resource":"*"},
		{"Effect":"Deny","Action":"s3:DeleteObject","Resource":"*","Condition":{"Bool%s":{"aws:MultiFactorAuthPresent":"false"}}}]}`
	ann := w.user(t, "ann", fmt.Sprintf(doc, ""))
	role := w.trusting(t, "r", "arn:aws:iam::"+iam.RootID+":user/ann", fmt.Sprintf(doc, ""))
	for _, s := range []credential{
		w.api(t, ann, "GetSessionToken").wants(t, 200, "").credential(),
		w.api(t, ann, "AssumeRole", "RoleArn", role, "RoleSessionName", "work").wants(t, 200, "").credential(),
	} {
		w.as(t, s, "GET", "/bucket/k", "").want(t, 200, "")
		w.as(t, s, "DELETE", "/bucket/k", "").want(t, 403, "AccessDenied")
	}
	w.as(t, ann, "DELETE", "/bucket/none", "").want(t, 204, "")
	w.api(t, rootOfHome, "PutUserPolicy", "UserName", "ann", "PolicyName", "p", "PolicyDocument", fmt.Sprintf(doc, "IfExists")).wants(t, 200, "")
	w.as(t, ann, "DELETE", "/bucket/none", "").want(t, 403, "AccessDenied")
}

// TestNobodyBeginsUploadsOrCopies, also where a policy lets everybody write.
func TestNobodyBeginsUploadsOrCopies(t *testing.T) {
	for answers, taken := range map[string]bool{AnswersAWS: false, AnswersRGW: false, AnswersMinIO: true} {
		g := startReal(t, "bucket", func(o *Options) { o.Answers = answers })
		g.do(t, testCall{method: "PUT", target: "/bucket?policy",
			body: `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"]}}`}).want(t, 204, "")
		g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
		id := g.do(t, testCall{method: "POST", target: "/bucket/k?uploads"}).want(t, 200, "").field("UploadId")
		anybody := func(method, target, source, body string) answer {
			t.Helper()
			r, err := http.NewRequest(method, g.url+target, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			if source != "" {
				r.Header.Set("X-Amz-Copy-Source", source)
			}
			return g.send(t, r)
		}
		anybody("PUT", "/bucket/new", "", "x").want(t, 200, "")
		for _, a := range []answer{
			anybody("POST", "/bucket/k?uploads", "", ""), anybody("PUT", "/bucket/copy", "bucket/k", ""),
			anybody("PUT", "/bucket/k?partNumber=1&uploadId="+id, "bucket/k", ""),
		} {
			if taken {
				a.want(t, 200, "")
			} else {
				a.want(t, 403, "AccessDenied")
				if !strings.Contains(a.body, "Anonymous users cannot") {
					t.Error(a.body)
				}
			}
		}
	}
}

// TestFullControlForTheBucketsOwner: who may put objects may give the owner of the bucket
// full control, as policies ask of writers from other accounts, and nobody else anything.
func TestFullControlForTheBucketsOwner(t *testing.T) {
	for _, mode := range []string{"BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"} {
		w := startTown(t)
		w.do(t, testCall{method: "PUT", target: "/bucket", headers: map[string]string{"X-Amz-Object-Ownership": mode}}).want(t, 200, "")
		for condition, c := range map[string]struct {
			headers map[string]string
			status  int
		}{
			`{"s3:x-amz-acl":"bucket-owner-full-control"}`:                        {map[string]string{"X-Amz-Acl": "bucket-owner-full-control"}, 200},
			`{"s3:x-amz-grant-full-control":"id=` + iam.RootCanonical() + `"}`:    {map[string]string{"X-Amz-Grant-Full-Control": "id=" + iam.RootCanonical()}, 200},
			`{"s3:x-amz-acl":"public-read"}`:                                      {map[string]string{"X-Amz-Acl": "public-read"}, 403},
			`{"s3:x-amz-grant-full-control":"id=` + iam.CanonicalOf("222") + `"}`: {map[string]string{"X-Amz-Grant-Full-Control": "id=" + iam.CanonicalOf("222")}, 403},
		} {
			w.as(t, rootOfHome, "PUT", "/bucket?policy", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"222"},"Action":"s3:PutObject","Resource":"arn:aws:s3:::bucket/*",
				"Condition":{"StringEquals":`+condition+`}}}`).want(t, 204, "")
			put := testCall{method: "PUT", target: "/bucket/k", body: "x", key: rootOfOther.key, secret: rootOfOther.secret}
			if a := w.do(t, put); a.status != 403 {
				t.Errorf("%s, %s, without: %d %s", mode, condition, a.status, a.body)
			}
			put.headers = c.headers
			if a := w.do(t, put); a.status != c.status {
				t.Errorf("%s, %s: %d %s", mode, condition, a.status, a.body)
			}
			put.method, put.target, put.body = "POST", "/bucket/k?uploads", ""
			if a := w.do(t, put); a.status != c.status {
				t.Errorf("%s, %s, in parts: %d %s", mode, condition, a.status, a.body)
			}
		}
	}
}

// TestManualNamesTheConditionKeys: docs/reference/permissions.md lists those that there are.
func TestManualNamesTheConditionKeys(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range policy.Keys() {
		if strings.HasSuffix(key, "/") {
			key += "KEY"
		}
		if !strings.Contains(string(page), "`"+key+"`") {
			t.Errorf("docs/reference/permissions.md lacks %s", key)
		}
	}
}
