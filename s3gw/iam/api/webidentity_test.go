package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/policy"
)

// issuers are identity providers on the loopback address, one under every path, that
// sign with one key.
type issuers struct {
	*httptest.Server
	key *ecdsa.PrivateKey
}

func startIssuers(t testing.TB) *issuers {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p := &issuers{key: key}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path, ok := strings.CutSuffix(r.URL.Path, ".well-known/openid-configuration"); ok {
			if path != "/auth0/" {
				path = strings.TrimSuffix(path, "/")
			}
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, p.URL+path, p.URL+"/keys")
			return
		}
		json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &key.PublicKey, KeyID: "k", Algorithm: "ES384", Use: "sig"}}})
	}))
	t.Cleanup(p.Close)
	return p
}

func (p *issuers) token(t testing.TB, issuer string, claims map[string]any) string {
	t.Helper()
	now := time.Now().Unix()
	all := map[string]any{"iss": issuer, "exp": now + 600, "iat": now}
	maps.Copy(all, claims)
	text, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES384, Key: jose.JSONWebKey{Key: p.key, KeyID: "k"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(text)
	if err != nil {
		t.Fatal(err)
	}
	out, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestProvidersAsTheyAre: tokens as providers make them, with the trust policies that one writes for them
// on AWS. P is the name of the provider; other is a claim that must not count in place of the correct one.
func TestProvidersAsTheyAre(t *testing.T) {
	p := startIssuers(t)
	for name, c := range map[string]struct {
		issuer, audience string
		claims           map[string]any
		condition        string
		other            map[string]any
	}{
		"Keycloak, access token": {"/realms/main", "backup", map[string]any{"aud": "account", "azp": "backup", "sub": "f1", "typ": "Bearer", "scope": "openid", "realm_access": map[string]any{"roles": []string{"x"}}, "preferred_username": "ann"},
			`"StringEquals":{"P:aud":"backup","P:oaud":"account","P:preferred_username":"ann"}`, map[string]any{"azp": "another"}},
		"Auth0": {"/auth0/", "client", map[string]any{"aud": []string{"https://api.example", "https://x.auth0.com/userinfo"}, "azp": "client", "sub": "auth0|1"},
			`"StringEquals":{"P:aud":"client","P:sub":"auth0|1"}`, map[string]any{"sub": "auth0|2"}},
		"GitHub Actions": {"/github", "sts.amazonaws.com", map[string]any{"aud": "sts.amazonaws.com", "sub": "repo:o/r:ref:refs/heads/main", "repository": "o/r", "repository_owner_id": "65", "job_workflow_ref": "o/r/.github/workflows/w.yml@refs/heads/main", "run_attempt": "1"},
			`"StringEquals":{"P:aud":"sts.amazonaws.com","P:repository_owner_id":"65"},"StringLike":{"P:sub":"repo:o/r:*"}`, map[string]any{"repository_owner_id": "66"}},
		"GitLab": {"/gitlab", "https://gitlab.com", map[string]any{"aud": "https://gitlab.com", "sub": "project_path:g/p:ref_type:branch:ref:main", "project_id": "22", "ref_protected": "true", "user_identities": []any{map[string]any{"provider": "github"}}},
			`"StringLike":{"P:sub":"project_path:g/p:ref_type:branch:ref:*"},"Bool":{"P:ref_protected":"true"}`, map[string]any{"sub": "project_path:g/q:ref_type:branch:ref:main"}},
		"Google service account": {"/google", "1178", map[string]any{"aud": "store", "azp": "1178", "sub": "1178", "email": "sa@p.iam.gserviceaccount.com", "email_verified": true},
			`"StringEquals":{"P:oaud":"store","P:aud":"1178","P:email":"sa@p.iam.gserviceaccount.com"}`, map[string]any{"email_verified": false}},
		"Entra ID": {"/tenant/v2.0", "app", map[string]any{"aud": "api", "azp": "app", "azpacr": "1", "sub": "o1", "oid": "o1", "tid": "t1", "ver": "2.0", "nbf": time.Now().Unix()},
			`"StringEquals":{"P:aud":"app","P:oaud":"api","P:tid":"t1"}`, map[string]any{"tid": "t2"}},
		"Kubernetes": {"", "sts.amazonaws.com", map[string]any{"aud": []string{"sts.amazonaws.com"}, "sub": "system:serviceaccount:velero:velero", "kubernetes.io": map[string]any{"namespace": "velero"}},
			`"StringEquals":{"P:aud":"sts.amazonaws.com","P:sub":"system:serviceaccount:velero:velero"}`, map[string]any{"sub": "system:serviceaccount:velero:default"}},
		"amr as text": {"/cognito", "pool", map[string]any{"aud": "pool", "sub": "u", "amr": "authenticated"},
			`"ForAnyValue:StringLike":{"P:amr":"authenticated"}`, map[string]any{"amr": "unauthenticated"}},
	} {
		t.Run(name, func(t *testing.T) {
			issuer := p.URL + c.issuer
			h := start(t, issuer)
			arn := field(h.must(t, h.root(t), "CreateOpenIDConnectProvider", "Url", issuer, "ClientIDList.member.1", c.audience), "OpenIDConnectProviderArn")
			key := strings.TrimPrefix(issuer, "http://")
			if arn != "arn:aws:iam::"+iam.RootID+":oidc-provider/"+key {
				t.Error(arn)
			}
			if doc := h.must(t, h.root(t), "GetOpenIDConnectProvider", "OpenIDConnectProviderArn", arn); field(doc, "Url") != issuer {
				t.Error(doc)
			}
			role := h.trusting(t, arn, strings.ReplaceAll(c.condition, "P:", key+":"))
			h.must(t, sender{who: iam.Unknown}, "AssumeRoleWithWebIdentity", "RoleArn", role, "RoleSessionName", "work", "WebIdentityToken", p.token(t, issuer, c.claims))
			claims := maps.Clone(c.claims)
			maps.Copy(claims, c.other)
			if _, err := h.ask(t, sender{who: iam.Unknown}, "AssumeRoleWithWebIdentity", "RoleArn", role, "RoleSessionName", "work", "WebIdentityToken", p.token(t, issuer, claims)); err == nil {
				t.Errorf("%v was believed", c.other)
			}
		})
	}
}

// trusting makes a role that a provider may vouch for under a condition.
func (h *house) trusting(t testing.TB, provider, condition string) string {
	t.Helper()
	return field(h.must(t, h.root(t), "CreateRole", "RoleName", "r", "AssumeRolePolicyDocument", `{"Version":"2012-10-17","Statement":{"Effect":"Allow",
		"Principal":{"Federated":"`+provider+`"},"Action":"sts:AssumeRoleWithWebIdentity","Condition":{`+condition+`}}}`), "Arn")
}

// TestSlashAtTheEndOfAnIssuer: earlier versions left it out of the provider's ARN and of condition keys.
// Both spellings keep working.
func TestSlashAtTheEndOfAnIssuer(t *testing.T) {
	p := startIssuers(t)
	h := start(t, p.URL+"/auth0")
	arn := field(h.must(t, h.root(t), "CreateOpenIDConnectProvider", "Url", p.URL+"/auth0/", "ClientIDList.member.1", "client"), "OpenIDConnectProviderArn")
	bare, key := strings.TrimSuffix(arn, "/"), strings.TrimPrefix(p.URL, "http://")+"/auth0"
	if bare == arn {
		t.Fatal(arn)
	}
	token := p.token(t, p.URL+"/auth0/", map[string]any{"aud": "client", "sub": "s"})
	for _, provider := range []string{arn, bare} {
		for _, prefix := range []string{key, key + "/"} {
			role := h.trusting(t, provider, `"StringEquals":{"`+prefix+`:sub":"s"}`)
			h.must(t, sender{who: iam.Unknown}, "AssumeRoleWithWebIdentity", "RoleArn", role, "RoleSessionName", "work", "WebIdentityToken", token)
			h.must(t, h.root(t), "DeleteRole", "RoleName", "r")
		}
		h.must(t, h.root(t), "GetOpenIDConnectProvider", "OpenIDConnectProviderArn", provider)
	}
	h.must(t, h.root(t), "DeleteOpenIDConnectProvider", "OpenIDConnectProviderArn", bare)
}

// TestClaimsInTheSession: the policies of a role can give everybody their own folder.
func TestClaimsInTheSession(t *testing.T) {
	p := startIssuers(t)
	h := start(t, p.URL)
	key := strings.TrimPrefix(p.URL, "http://")
	arn := field(h.must(t, h.root(t), "CreateOpenIDConnectProvider", "Url", p.URL, "ClientIDList.member.1", "app"), "OpenIDConnectProviderArn")
	role := h.trusting(t, arn, `"StringEquals":{"`+key+`:aud":"app"}`)
	h.must(t, h.root(t), "PutRolePolicy", "RoleName", "r", "PolicyName", "p", "PolicyDocument",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::b/${`+key+`:sub}/*"}}`)
	doc := h.must(t, sender{who: iam.Unknown}, "AssumeRoleWithWebIdentity", "RoleArn", role, "RoleSessionName", "work", "WebIdentityToken",
		p.token(t, p.URL, map[string]any{"aud": "app", "sub": "ann"}))
	session := h.holder(t, field(doc, "AccessKeyId"), field(doc, "SessionToken")).who
	for resource, want := range map[string]policy.Decision{"b/ann/k": policy.Allow, "b/bob/k": policy.None, "b//k": policy.None} {
		got := session.Judge(&policy.Request{Principal: session.Principal(), Action: "s3:PutObject", Resource: "arn:aws:s3:::" + resource, Values: session.Value})
		if got != want {
			t.Errorf("%s: %v", resource, got)
		}
	}
}

// TestRejectedTokensAreThrottled: whoever tries tokens is stopped, and nobody else is.
func TestRejectedTokensAreThrottled(t *testing.T) {
	h := start(t) // its clock stands: nothing is forgiven meanwhile
	try := func() string {
		_, err := h.ask(t, sender{who: iam.Unknown}, "AssumeRoleWithWebIdentity", "RoleArn", "x", "RoleSessionName", "pod", "WebIdentityToken", "abc")
		return codeOf(err)
	}
	for range failuresBurst {
		if got := try(); got != "InvalidIdentityToken" {
			t.Fatal(got)
		}
	}
	if got := try(); got != "Throttling" {
		t.Error(got)
	}
	h.must(t, h.root(t), "GetCallerIdentity")
	h.time = h.time.Add(time.Second)
	if got := try(); got != "InvalidIdentityToken" {
		t.Error(got)
	}
}
