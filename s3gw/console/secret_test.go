package console

import (
	"net/http"
	"testing"

	"ashlar/s3gw/iam"
)

func TestSessionEndsWithItsSecret(t *testing.T) {
	f := start(t)
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: "ROOT", SecretKey: secret}, nil)
	if err != nil {
		t.Fatal(err)
	}
	f.Credentials, f.Operator = accounts, accounts.Operator().Canonical
	session := f.signIn("ROOT")
	before := f.ask("/", nil, session).StatusCode
	accounts.SetSecret(iam.KeyConfig{AccessKey: "ROOT", SecretKey: "another"})
	if after := f.ask("/", nil, session).StatusCode; before != http.StatusOK || after == http.StatusOK {
		t.Errorf("status %d with the old secret, %d with the new one", before, after)
	}
}

func TestSessionTimes(t *testing.T) {
	f := start(t)
	idle, busy := f.signIn("ROOT"), f.signIn("ROOT")
	const step = sessionIdleMax * 3 / 4
	for age := step; age < sessionFor+step; age += step {
		f.now = f.now.Add(step)
		if open := f.ask("/", nil, busy).StatusCode == http.StatusOK; open != (age < sessionFor) {
			t.Fatalf("a session in use after %v: open is %t", age, open)
		}
		if age == 2*step && f.ask("/", nil, idle).StatusCode == http.StatusOK {
			t.Error("an idle session is still open")
		}
	}
}

// Other hosts of the domain, and pages without TLS, can set only cookies without the prefix.
func TestOnlyTheHostCookieCountsUnderTLS(t *testing.T) {
	f := start(t)
	const base = "https://console.example"
	own := f.ask(base+signInPath, keyForm("ROOT", secret)).Cookies()[0]
	if own.Name != "__Host-Http-ashlar-console" || own.Path != "/" {
		t.Fatal(own)
	}
	planted := f.signIn("ROOT")
	both := func(r *http.Request) { planted(r); r.AddCookie(own) }
	if a, b := f.ask(base+"/", nil, planted).StatusCode, f.ask(base+"/", nil, both).StatusCode; a != http.StatusSeeOther || b != http.StatusOK {
		t.Errorf("status %d with a planted cookie, %d with both", a, b)
	}
	f.ask(base+"/sign-out", keyForm("", ""), both)
	if f.ask(base+"/", nil, both).StatusCode == http.StatusOK {
		t.Error("the session outlasts the sign-out")
	}
}
