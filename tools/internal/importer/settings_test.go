package importer

import (
	"crypto/md5"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/s3gw/s3client"
)

func bucketPolicy(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}

func forAll(effect, action, prefix string) string {
	return fmt.Sprintf(`{"Effect":%q,"Principal":"*","Action":%q,"Resource":"arn:aws:s3:::data/%s*"}`, effect, action, prefix)
}

func (s site) publish(statements ...string) {
	s.do("DELETE", "data|publicAccessBlock", "")
	s.do("PUT", "data|policy", bucketPolicy(statements...))
}

func (s site) anonymous(method, target string, headers ...string) (int, http.Header) {
	r, err := http.NewRequest(method, s.Endpoint+"/"+target, nil)
	must(s.t, err)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := plainClient.Do(r)
	must(s.t, err)
	resp.Body.Close()
	return resp.StatusCode, resp.Header
}

func (s site) isPublic(target string) bool {
	status, _ := s.anonymous("GET", target)
	return status == http.StatusOK
}

const (
	expireAll = `<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>`
	someCORS  = "<CORSConfiguration><CORSRule><AllowedOrigin>https://a.example</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"
)

func TestSettingsFollowTheSource(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	from, to := gateway(t, "aws"), gateway(t, "aws")
	versionedBucket(from, "a")
	from.publish(forAll("Allow", "s3:GetObject", ""))
	from.do("PUT", "data|lifecycle", expireAll)
	from.do("PUT", "data|cors", someCORS)
	from.do("PUT", "data|tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag><Tag><Key>b</Key><Value>2</Value></Tag></TagSet></Tagging>")
	wantPredicted(t, from, to, Options{}, "changed data/lifecycle: the rules are not active")
	if !to.isPublic("data/a") || to.read("data|lifecycle") != "404" {
		t.Fatal("after the first run:", to.read("data|policy"), to.read("data|lifecycle"))
	}
	wantPredicted(t, from, to, Options{Final: true})
	to.do("GET", "data|lifecycle", "")

	for _, name := range []string{"policy", "lifecycle", "cors"} {
		from.do("DELETE", "data|"+name, "")
	}
	from.do("PUT", "data|tagging", "<Tagging><TagSet><Tag><Key>a</Key><Value>2</Value></Tag><Tag><Key>b</Key><Value>1</Value></Tag></TagSet></Tagging>")
	from.put("data/private", "secret")
	from.versioning("data", "Suspended")
	var open atomic.Bool
	wantRun(t, through(from, func(r *http.Response) error {
		if r.Request.URL.Path == "/data/private" && to.isPublic("data/a") {
			open.Store(true)
		}
		return nil
	}), to, Options{}, "remove data/cors", "remove data/lifecycle", "remove data/policy")
	if open.Load() {
		t.Error("a private object was copied into a public bucket")
	}
	for _, name := range []string{"policy", "lifecycle", "cors", "tagging", "versioning"} {
		if want, has := from.read("data|"+name), to.read("data|"+name); has != want {
			t.Errorf("%s is %s, want %s", name, has, want)
		}
	}
	if block := to.read("data|publicAccessBlock"); strings.Count(block, "true") != 4 {
		t.Error("the public access block is", block)
	}
}

func TestSettingsOfTheDestinationStay(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	to.do("PUT", "data", "")
	to.publish(forAll("Allow", "s3:GetObject", ""))
	to.do("PUT", "data|cors", someCORS)
	wantPredicted(t, from, to, Options{Final: true}, "failed data/: the destination has a public policy")
	to.wantObjects(map[string]string{"data/a": "404"})
	own := bucketPolicy(forAll("Deny", "s3:DeleteObject", ""))
	to.do("PUT", "data|policy", own)
	wantPredicted(t, from, to, Options{Final: true}, "changed data/cors", "changed data/policy")
	to.wantObjects(map[string]string{"data/a": "a", "data|policy": own})
	to.do("GET", "data|cors", "")
}

func TestDenialsHoldFromTheFirstWrite(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.publish(forAll("Allow", "s3:GetObject", ""), forAll("Deny", "s3:PutObject", ""))
	var during atomic.Value
	wantRun(t, through(from, func(r *http.Response) error {
		if r.Request.URL.Path == "/data/a" && r.Request.Method == "GET" {
			during.Store(to.read("data|policy"))
		}
		return nil
	}), to, Options{})
	if doc := during.Load().(string); !strings.Contains(doc, "Deny") || strings.Contains(doc, "Allow") {
		t.Error("the policy during the run:", doc)
	}
	if _, _, err := to.try("PUT", "data/b", "b"); s3client.StatusOf(err) != 403 || !to.isPublic("data/a") {
		t.Errorf("afterwards a PUT gets %v under %s", err, to.read("data|policy"))
	}

	wantPredicted(t, through(from, func(r *http.Response) error {
		if asks(r, "policy") {
			respond(r, http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
		}
		return nil
	}), to, Options{}, "failed data/policy: the source responds with AccessDenied. Only the import's key")
	if doc := to.read("data|policy"); to.isPublic("data/a") || !strings.Contains(doc, `"s3:*"`) {
		t.Error("in place of a policy that is not known:", doc)
	}
}

func TestCopyingWithoutTheSourcesDenialsNeedsConsent(t *testing.T) {
	t.Parallel()
	const exempting = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","NotPrincipal":{"AWS":"arn:aws:iam::111122223333:root"},` +
		`"Action":"s3:GetObject","Resource":"arn:aws:s3:::data/*"}]}`
	for _, c := range []struct {
		status               int
		body, cause, outcome string
	}{
		{403, "<Error><Code>AccessDenied</Code></Error>", "cannot be read", "failed data/policy"},
		{200, exempting, "cannot be translated", "changed data/policy"},
	} {
		store, to := gateway(t, "aws"), gateway(t, "aws")
		versionedBucket(store, "a")
		versionedBucket(to)
		to.publish(forAll("Deny", "s3:GetObject", "x/"))
		var planned atomic.Bool
		from := through(store, func(r *http.Response) error {
			if asks(r, "policy") && planned.Swap(true) { // the first plan still finds no policy
				respond(r, c.status, c.body)
			}
			return nil
		})
		wantRun(t, from, to, Options{}, "failed data/: its policy cannot be read, so nothing was copied")

		consent := Options{Accept: wantStopped(t, from, to, Options{}, c.cause).same}
		to.publish(forAll("Deny", "s3:GetObject", "y/"))
		consent.Accept = wantStopped(t, from, to, consent, c.cause).same
		to.wantObjects(map[string]string{"data/a": "404"})
		if im := wantPredicted(t, from, to, consent, c.outcome); im.Copied.Load() != 1 {
			t.Errorf("%d versions were copied with consent", im.Copied.Load())
		}
	}
}

func TestAPublicPolicyThatTheAccountBlocks(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a", "pub/x")
	from.publish(forAll("Allow", "s3:GetObject", "pub/"))
	wantPredicted(t, through(from, func(r *http.Response) error {
		if r.Request.Header.Get("Authorization") == "" {
			r.StatusCode = http.StatusForbidden
		}
		return nil
	}), to, Options{}, "changed data/policy: only its denials")
	if to.isPublic("data/pub/x") {
		t.Error("the object is public")
	}
}

func TestMinIOBehindAProxy(t *testing.T) {
	from, to := pairOfGateways(t)
	versionedBucket(from, "a")
	from.publish(forAll("Deny", "s3:PutObject", ""))
	owner := regexp.MustCompile(`<Owner><ID>[^<]*`)
	proxied := through(from, func(r *http.Response) error {
		r.Header.Set("Server", "nginx")
		r.Header.Set("Access-Control-Allow-Origin", r.Request.Header.Get("Origin"))
		if strings.HasSuffix(r.Request.URL.Path, "get-bucket-quota") {
			respond(r, http.StatusOK, `{"quota":0,"size":1000}`)
		}
		if r.Request.URL.Path != "/" {
			return nil
		}
		return rewrite(r, func(doc string) string { return owner.ReplaceAllString(doc, "<Owner><ID>"+minioOwner) })
	})
	wantPredicted(t, proxied, to, Options{}, "changed /buckets: the source's key may not see all buckets", "changed data/quota: not imported: after the cut-over, run ashlar bucket quota data --max-bytes 1000")
	to.put("data/b", "MinIO's denials do not apply to users")
	status, h := to.anonymous("OPTIONS", "data/b", "Origin", "https://app.example", "Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers", "x-any")
	if status != http.StatusOK || h.Get("Access-Control-Allow-Origin") != "https://app.example" {
		t.Errorf("a preflight gets %d %v", status, h)
	}
}

func TestADefaultKeyThatTheDestinationLacks(t *testing.T) {
	t.Parallel()
	from, to := gateway(t, "aws"), gateway(t, "aws", withKeys)
	versionedBucket(from, "a")
	keyName := "site-key"
	kms := through(from, func(r *http.Response) error {
		if asks(r, "encryption") {
			respond(r, http.StatusOK, strings.Replace(encryptDoc, "AES256</SSEAlgorithm>", "aws:kms</SSEAlgorithm><KMSMasterKeyID>"+keyName+"</KMSMasterKeyID>", 1))
		}
		return nil
	})
	for range 2 {
		wantPredicted(t, kms, to, Options{}, `changed data/encryption: the default is SSE-S3, because the destination has no KMS key "site-key"`)
	}
	wantPredicted(t, kms, gateway(t, "aws"), Options{}, "failed data/encryption: "+errNoKeyring.Error())
	keyName = knownKey
	wantPredicted(t, kms, to, Options{})
	if h, _, err := to.try("PUT", "data/b", "b"); err != nil || h.Get(headerEncryption) != "aws:kms" {
		t.Errorf("a PUT: %v, %v", h, err)
	}
	from.put("data/late", "late")
	wantRun(t, kms, to, Options{}, "extra data/b")
	if h, _, err := to.try("HEAD", "data/late", ""); err != nil || h.Get("Etag") != fmt.Sprintf(`"%x"`, md5.Sum([]byte("late"))) {
		t.Errorf("an object that came after the default: %v, %v", h, err)
	}
}
