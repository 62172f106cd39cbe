package oidc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// sign makes a token of claims, which are of the provider and hold unless they say otherwise.
func (p *provider) sign(t testing.TB, alg jose.SignatureAlgorithm, key any, kid string, claims map[string]any) string {
	t.Helper()
	all := map[string]any{"iss": p.URL, "aud": "a", "sub": "s", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	text, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: jose.JSONWebKey{Key: key, KeyID: kid}}, nil)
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

// TestAlgorithms: those that AWS accepts, each with a key of its own kind only.
func TestAlgorithms(t *testing.T) {
	p := start(t)
	private := map[string]any{"rsa": p.key}
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &p.key.PublicKey, KeyID: "rsa", Use: "sig"}}}
	for name, curve := range map[string]elliptic.Curve{"p256": elliptic.P256(), "p384": elliptic.P384(), "p521": elliptic.P521()} {
		key, err := ecdsa.GenerateKey(curve, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		private[name] = key
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: &key.PublicKey, KeyID: name, Use: "sig"})
	}
	p.bend = func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == "/keys" && json.NewEncoder(w).Encode(set) == nil
	}
	v := New([]string{p.URL}, time.Now)
	for alg, key := range map[jose.SignatureAlgorithm]string{
		jose.RS256: "rsa", jose.RS384: "rsa", jose.RS512: "rsa", jose.ES256: "p256", jose.ES384: "p384", jose.ES512: "p521",
	} {
		token := p.sign(t, alg, private[key], key, nil)
		if _, err := v.Verify(t.Context(), token, p.URL, []string{"a"}); err != nil {
			t.Errorf("%s: %v", alg, err)
		}
		for other := range private {
			if other == key {
				continue
			}
			if _, err := v.Verify(t.Context(), p.sign(t, alg, private[key], other, nil), p.URL, []string{"a"}); codeOf(err) != "InvalidIdentityToken" {
				t.Errorf("%s with the key %s: %v", alg, other, err)
			}
		}
	}
	for _, alg := range []jose.SignatureAlgorithm{jose.PS256, jose.PS384, jose.PS512} {
		if _, err := v.Verify(t.Context(), p.sign(t, alg, p.key, "rsa", nil), p.URL, []string{"a"}); codeOf(err) != "InvalidIdentityToken" {
			t.Errorf("%s: %v", alg, err)
		}
	}
}

// TestConditionKeys: what trust policies see of a token's claims.
func TestConditionKeys(t *testing.T) {
	p := start(t)
	v := New([]string{p.URL}, time.Now)
	for claims, want := range map[string]map[string][]string{
		`{}`:                                      {"aud": {"a"}, "sub": {"s"}, "azp": nil, "oaud": {"a"}},
		`{"aud":["x","a"]}`:                       {"aud": {"x", "a"}, "oaud": {"x", "a"}},
		`{"azp":"a","aud":["account"]}`:           {"aud": {"a"}, "oaud": {"account"}, "azp": {"a"}},
		`{"azp":"","oaud":"x"}`:                   {"aud": {"a"}, "oaud": {"a"}},
		`{"amr":"pwd"}`:                           {"amr": {"pwd"}},
		`{"amr":["pwd","mfa"]}`:                   {"amr": {"pwd", "mfa"}},
		`{"email":"e@x"}`:                         {"email": nil},
		`{"email":"e@x","email_verified":false}`:  {"email": nil},
		`{"email":"e@x","email_verified":true}`:   {"email": {"e@x"}},
		`{"email":"e@x","email_verified":"true"}`: {"email": {"e@x"}},
		`{"repository_owner_id":12345678901234567890,"ref_protected":true,"roles":["a",1]}`: {"repository_owner_id": {"12345678901234567890"}, "ref_protected": {"true"}, "roles": {"a", "1"}},
		`{"kubernetes.io":{"namespace":"n"},"nothing":null,"x:sub":"root"}`:                 {"kubernetes.io": nil, "nothing": nil, "x:sub": nil},
		`{"Sub":"root","AUD":"root","Team":"blue","team":"red","Mail":"m"}`:                 {"sub": {"s"}, "aud": {"a"}, "team": {"red"}, "mail": {"m"}},
	} {
		var all map[string]any
		bad := json.Unmarshal([]byte(claims), &all)
		if all["repository_owner_id"] != nil {
			all["repository_owner_id"] = json.Number("12345678901234567890")
		}
		token, err := v.Verify(t.Context(), p.sign(t, jose.RS256, p.key, "one", all), p.URL, []string{"a"})
		if err != nil || bad != nil {
			t.Errorf("%s: %v", claims, err)
			continue
		}
		for name, values := range want {
			if got := token.Claims[name]; !reflect.DeepEqual(got, values) {
				t.Errorf("%s: %s is %q, want %q", claims, name, got, values)
			}
		}
	}
}

// TestKeySetsAsTheyAre: providers publish certificates and keys for other ends beside the
// key that signs.
func TestKeySetsAsTheyAre(t *testing.T) {
	p := start(t)
	key, err := jose.JSONWebKey{Key: &p.key.PublicKey}.MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	with := func(more string) string { return string(key[:len(key)-1]) + more + "}" }
	token := p.sign(t, jose.RS256, p.key, "one", nil)
	for set, code := range map[string]string{
		with(`,"kid":"one"`): "OK",
		with(`,"kid":"one","use":"sig","alg":"RS256","x5t":"abc","x5c":["MII"],"x5t#S256":"","issuer":"x"`):                     "OK",
		with(`,"kid":"two","use":"enc","alg":"RSA-OAEP"`) + "," + with(`,"kid":"one","use":"sig"`):                              "OK",
		`{"kty":"OKP","crv":"Ed25519","kid":"x","x":"AA"},{"kty":"new","kid":"y"},` + with(`,"kid":"one","key_ops":["verify"]`): "OK",
		with(`,"kid":"one","use":"enc"`):                  "InvalidIdentityToken",
		with(`,"kid":"one","alg":"RS512"`):                "InvalidIdentityToken",
		with(`,"kid":"another"`):                          "InvalidIdentityToken",
		with(`,"kid":"one"`) + "," + with(`,"kid":"one"`): "InvalidIdentityToken",
	} {
		p.bend = func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != "/keys" {
				return false
			}
			fmt.Fprintf(w, `{"keys":[%s]}`, set)
			return true
		}
		_, err := New([]string{p.URL}, time.Now).Verify(t.Context(), token, p.URL, []string{"a"})
		if err == nil && code != "OK" || err != nil && codeOf(err) != code {
			t.Errorf("%s: %v, want %s", set, err, code)
		}
	}
}

// TestClientsOfTokens: a client id of the provider stands for who asked for the token, not
// for an audience that another client chose.
func TestClientsOfTokens(t *testing.T) {
	p := start(t)
	v := New([]string{p.URL}, time.Now)
	for claims, named := range map[string]string{
		`{"azp":"another","aud":"a"}`:       `"another"`,
		`{"azp":"another","aud":["a","b"]}`: `"another"`,
		`{"aud":["b","c"]}`:                 `"b" "c"`,
	} {
		var all map[string]any
		if err := json.Unmarshal([]byte(claims), &all); err != nil {
			t.Fatal(err)
		}
		_, err := v.Verify(t.Context(), p.sign(t, jose.RS256, p.key, "one", all), p.URL, []string{"a"})
		if codeOf(err) != "InvalidIdentityToken" || !strings.Contains(fmt.Sprint(err), named) {
			t.Errorf("%s: %v, want one that names %s", claims, err, named)
		}
	}
}

// TestUnreadableClaims are told apart from a signature that does not fit.
func TestUnreadableClaims(t *testing.T) {
	p := start(t)
	v := New([]string{p.URL}, time.Now)
	for name, value := range map[string]any{"sub": 7, "aud": map[string]int{}, "exp": "soon"} {
		_, err := v.Verify(t.Context(), p.sign(t, jose.RS256, p.key, "one", map[string]any{name: value}), p.URL, []string{"a"})
		if got := fmt.Sprint(err); codeOf(err) != "InvalidIdentityToken" || got != fmt.Sprint(refused("a claim of it cannot be read")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
