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
