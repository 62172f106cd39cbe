package minioiam

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

// recordedMinIO responds as MinIO 2025-01-20 did, with a directory and a provider that has a role policy.
// info is its status.
func recordedMinIO(t *testing.T, info string) signed.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/info") {
			fmt.Fprint(w, info)
			return
		}
		name := strings.ReplaceAll(strings.TrimPrefix(r.URL.Path, "/minio/admin/v3/idp-config/"), "/", "-")
		body, err := os.ReadFile("testdata/" + name + ".bin")
		if err != nil {
			t.Error(err)
		}
		w.Write(body)
	}))
	t.Cleanup(server.Close)
	return signed.Client{Endpoint: server.URL, Keys: signed.Keys{AccessKey: "dev", SecretKey: "a-secret-for-test", Region: "us-east-1"}}
}

func signOnOf(t *testing.T, providers *Providers) (settings, lines string) {
	return signOnWith(t, providers, allOfS3)
}

// signOnWith gives every policy of the export the same document.
func signOnWith(t *testing.T, providers *Providers, document json.RawMessage) (settings, lines string) {
	export := &Export{policies: map[string]json.RawMessage{"readwrite": document, "Back Office": document},
		groupPolicies:    map[string]mapping{"cn=staff,dc=example,dc=org": {"Back Office,gone"}},
		externalPolicies: map[string]mapping{"cn=bob,dc=example,dc=org": {"readwrite"}, "c29tZS1oYXNo": {"readwrite"}}}
	if err := json.Unmarshal([]byte(`{"svc":{"parent":"c29tZS1oYXNo","claims":{"sub":"7","name":["odd"],"email":"eve@example.org"}}}`), &export.accounts); err != nil {
		t.Fatal(err)
	}
	r := New(export, nil, Options{})
	r.providers, r.account = providers, &iamsync.Account{}
	r.run = &importplan.Plan{Report: func(kind, _, item, reason string) { lines += kind + " " + item + ": " + reason + "\n" }}
	r.translate()
	r.name(kindPolicy)
	r.planSignOn()
	return r.SignOn, lines
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func TestMappingsBecomeSignOnSettings(t *testing.T) {
	if testing.Short() {
		t.Skip("derives several keys with Argon2")
	}
	source := recordedMinIO(t, `{"services":{"ldap":{"status":"online"}}}`)
	providers, err := AskProviders(t.Context(), source)
	if err != nil {
		t.Fatal(err)
	}
	settings, lines := signOnOf(t, providers)
	wantParts(t, settings, "urls = ['ldap://127.0.0.1:38303']", "user-filter = '(cn={username})'", "username-attribute = 'cn'", "(member={dn})",
		"'cn=staff,dc=example,dc=org' = ['Back_Office-755ac66e']", "issuer = 'http://127.0.0.1:38304'", "groups-claim = 'aud'", "minio = ['readwrite']")
	wantParts(t, lines, "failed user cn=bob,dc=example,dc=org: single sign-on", "failed service account svc: it belongs to eve@example.org",
		"note user eve@example.org", "changed OpenID Connect provider http://", "note gateway.toml: [ldap.policies]")

	byClaim := Provider{Settings: map[string]string{"config_url": "https://id.example/.well-known/openid-configuration", "client_id": "c"}}
	settings, lines = signOnOf(t, &Providers{OpenID: []Provider{byClaim, providers.OpenID[0]}})
	wantParts(t, settings, "groups-claim = 'policy'", "'Back Office' = ['Back_Office-755ac66e']")
	wantParts(t, lines, "single sign-on has only one provider", "failed group cn=staff", "a string with commas")

	source.SecretKey = "another-secret"
	if _, err := AskProviders(t.Context(), source); err == nil {
		t.Error("a response that cannot be decrypted counts as no providers")
	}
}

func TestChangedPoliciesOfPeopleAreReported(t *testing.T) {
	const (
		document = `{"Statement":{"Effect":"Deny","Action":"s3:GetObject","Resource":"*","Condition":{"StringEquals":{"unknown":"x"}}}}`
		url      = "https://id.example/.well-known/openid-configuration"
	)
	for item, providers := range map[string]*Providers{
		"group cn=staff,dc=example,dc=org":               {LDAP: []Provider{{Settings: map[string]string{"group_search_filter": "(member=%d)"}}}},
		"OpenID Connect users with the policy readwrite": {OpenID: []Provider{{Settings: map[string]string{"config_url": url}}}},
		"OpenID Connect provider " + url:                 {OpenID: []Provider{{Settings: map[string]string{"config_url": url, "role_policy": "readwrite"}}}},
	} {
		_, lines := signOnWith(t, providers, json.RawMessage(document))
		wantParts(t, lines, "changed "+item+": s3:GetObject: a Deny statement now denies more")
	}

	// The report advises giving these their policies by hand.
	_, lines := signOnWith(t, nil, json.RawMessage(document))
	wantParts(t, lines, "changed group cn=staff,dc=example,dc=org: s3:GetObject:", "changed user cn=bob,dc=example,dc=org: s3:GetObject:")
}

func TestUsualScopesAreLeftToTheGateway(t *testing.T) {
	for scopes, listed := range map[string]bool{"": false, "openid,email": false, "openid,email,minio": true} {
		provider := Provider{Settings: map[string]string{"config_url": "https://id.example/.well-known/openid-configuration", "scopes": scopes}}
		settings, lines := signOnOf(t, &Providers{OpenID: []Provider{provider}})
		if strings.Contains(settings, "scopes") != listed || strings.Contains(lines, "offline_access") != listed {
			t.Errorf("%q:\n%s", scopes, lines)
		}
	}
}

func TestOnlyAStatusWithoutADirectorySavesTheRequest(t *testing.T) {
	for info, lacks := range map[string]bool{
		`{"services":{"kms":{},"ldap":{}}}`: true, `{"services":{"ldap":{"status":"online"}}}`: false, `{"services":{"ldap":{"status":"offline"}}}`: false,
		`{"services":{}}`: false, `{}`: false, "": false, "<html></html>": false,
	} {
		if lacksLDAP(t.Context(), recordedMinIO(t, info)) != lacks {
			t.Errorf("%s: want %t", info, lacks)
		}
	}
}
