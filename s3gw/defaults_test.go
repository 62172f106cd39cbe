package s3gw

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/lifecycle"
)

// signedByMinIO sends a PUT as minio-go signs it.
func (g *gateway) signedByMinIO(t *testing.T, region, disposition string, tamper func(*http.Request)) answer {
	t.Helper()
	r, err := http.NewRequest("PUT", g.url+"/bucket/k", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Amz-Content-Sha256", unsigned)
	r.Header.Set("Content-Disposition", disposition)
	r = signer.SignV4(*r, testKey, testSecret, "", region)
	if tamper != nil {
		tamper(r)
	}
	return g.send(t, r)
}

func TestRegionOfAGateway(t *testing.T) {
	unnamed := startReal(t, "bucket", func(o *Options) { o.Region = "" })
	named := start(t, func(o *Options) { o.Region = "home-1" }).withBucket(t, "bucket")
	for _, region := range []string{"", "dummy", "eu-west-1", "us-east-1"} {
		unnamed.signedByMinIO(t, region, "inline", nil).want(t, 200, "")
		if a := named.signedByMinIO(t, region, "inline", nil).want(t, 400, "AuthorizationHeaderMalformed"); a.header.Get("X-Amz-Bucket-Region") != "home-1" {
			t.Errorf("%q: %v", region, a.header)
		}
	}
	unnamed.ask(t, "PUT", "/far", "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint></CreateBucketConfiguration>", nil, 200)
	unnamed.ask(t, "GET", "/far?location", "", nil, 200, ">eu-west-1<")
	for _, c := range []struct {
		call   testCall
		status int
		region string
	}{
		{testCall{target: "/bucket"}, 400, "home-1"},
		{testCall{target: "/bucket/k"}, 400, "home-1"},
		{testCall{target: "/bucket", tamper: anonymise}, 403, "home-1"},
		{testCall{target: "/missing", region: "home-1"}, 404, ""},
	} {
		c.call.method = "HEAD"
		if a := named.do(t, c.call).want(t, c.status, ""); a.header.Get("X-Amz-Bucket-Region") != c.region {
			t.Errorf("%s: %v", c.call.target, a.header)
		}
	}
}

func TestBlanksInSignedHeaders(t *testing.T) {
	g := startReal(t, "bucket")
	for _, value := range []string{"a\u202fb", "a\u3000b", "a \u00a0 b", "a\tb", "a\u00a0"} {
		g.signedByMinIO(t, testRegion, value, nil).want(t, 200, "")
		if got := g.ask(t, "HEAD", "/bucket/k", "", nil, 200).header.Get("Content-Disposition"); got != value {
			t.Errorf("%q is stored as %q", value, got)
		}
		g.ask(t, "PUT", "/bucket/k", "", fields{"Content-Disposition": value}, 200)
	}
	change := func(to string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("Content-Disposition", to) }
	}
	g.signedByMinIO(t, testRegion, "a b", change("ab")).want(t, 403, "SignatureDoesNotMatch")
	// A signer that folds tabs, and no other blanks.
	g.do(t, testCall{method: "PUT", target: "/bucket/k", headers: fields{"Content-Disposition": "a b\u00a0c"}, tamper: change("a\tb\u00a0c")}).want(t, 200, "")
}

func TestEmptyEncryptionContext(t *testing.T) {
	g := startReal(t, "bucket")
	for context, status := range map[string]int{"": 200, "e30=": 200, "e30K": 200, "eyJhIjoiYiJ9": 501, "{}": 501} {
		h := fields{"X-Amz-Server-Side-Encryption-Context": context}
		g.ask(t, "PUT", "/bucket/k", "x", h, status)
		g.ask(t, "POST", "/bucket/k?uploads", "", h, status)
	}
}

func TestMinIOsHealthChecks(t *testing.T) {
	notReady := func(o *Options) { o.Answers, o.Ready = AnswersMinIO, func() bool { return false } }
	for g, want := range map[*gateway][2]int{
		start(t): {404, 404}, start(t, func(o *Options) { o.Answers = AnswersMinIO }): {200, 200}, start(t, notReady): {200, 503},
	} {
		for path, status := range map[string]int{"live": want[0], "ready": want[1], "cluster": want[1], "cluster/read": want[1], "cluster?maintenance=true": 404} {
			if a := g.do(t, testCall{method: "GET", target: "/minio/health/" + path, tamper: anonymise}); a.status != status {
				t.Errorf("%s: %d, want %d", path, a.status, status)
			}
		}
	}
}

func TestMinIOsLifecycleRules(t *testing.T) {
	aws, minio := startReal(t, "bucket"), startReal(t, "bucket", func(o *Options) { o.Answers = AnswersMinIO })
	rule := func(inner string) string {
		return "<LifecycleConfiguration><Rule><Status>Enabled</Status>" + inner + "</Rule></LifecycleConfiguration>"
	}
	const keep = "<NoncurrentVersionExpiration><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
	for _, action := range []string{"<Expiration><Days>30</Days></Expiration>", keep} {
		aws.ask(t, "PUT", "/bucket?lifecycle", rule(action), nil, 400)
		minio.ask(t, "PUT", "/bucket?lifecycle", rule(action), nil, 200)
		minio.ask(t, "GET", "/bucket?lifecycle", "", nil, 200, action)
	}
	aws.ask(t, "PUT", "/bucket?lifecycle", rule("<Filter/>"+keep), nil, 400)
	minio.ask(t, "PUT", "/bucket?lifecycle", rule("<NoncurrentVersionExpiration/>"), nil, 400)
	minio.ask(t, "PUT", "/bucket?lifecycle", rule(strings.Replace(keep, "2", "0", 1)), nil, 400)
	minio.ask(t, "PUT", "/bucket?lifecycle", rule("<Expiration><Days>1</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>"), nil, 501, "NoncurrentVersionExpiration")
	config, err := minio.server.backend.Lifecycle(t.Context(), "bucket")
	if err != nil {
		t.Fatal(err)
	}
	since := time.Now()
	for newer, want := range []time.Time{{}, {}, since, since} {
		if due := config.Noncurrent(&lifecycle.Version{Key: "k"}, since, newer, lifecycle.Clock{}); !due.At.Equal(want) {
			t.Errorf("behind %d newer versions: due at %v", newer, due.At)
		}
	}
}

func TestMinIOsPolicyVariables(t *testing.T) {
	all := cast(t)
	all["AKIDANN"] = &iam.Identity{Kind: iam.Session, Account: homeAccount, Claims: map[string][]string{"preferred_username": {"ann"}},
		Policies: identityPolicy(t, allow(`"s3:PutObject"`, "arn:aws:s3:::bucket/${jwt:preferred_username}/*"))}
	if err := all["AKIDANN"].Policies[0].Check(); err != nil {
		t.Error(err)
	}
	g := startReal(t, "bucket", func(o *Options) { o.Credentials = all })
	g.do(t, testCall{method: "PUT", target: "/bucket/ann/k", key: "AKIDANN", secret: testSecret}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/bucket/bob/k", key: "AKIDANN", secret: testSecret}).want(t, 403, "AccessDenied")
}

func TestPolicySyntaxOverHTTP(t *testing.T) {
	w, _ := deniedTown(t)
	w.ask(t, "PUT", "/bucket?policy", `{"Id":"a",}`, nil, 400, "line 1, column 10: a trailing comma")
	w.ask(t, "PUT", "/bucket?policy", `{true}`, nil, 400, "invalid Json</Message>", "<Line>1</Line><Column>2</Column>")
	if a := w.api(t, rootOfHome, "CreatePolicy", "PolicyName", "p", "PolicyDocument", `{true}`).wants(t, 400, "MalformedPolicyDocument"); !strings.Contains(a.body, "line 1, column 2") {
		t.Error(a.body)
	}
}
