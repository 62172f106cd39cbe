package rootsecret

import (
	"errors"
	"log/slog"
	"testing"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/keyring"
)

func TestRootSecretIsReloaded(t *testing.T) {
	root := iam.KeyConfig{AccessKey: "root", SecretKey: "first"}
	accounts, err := iam.NewStatic(root, nil)
	if err != nil {
		t.Fatal(err)
	}
	ring, err := keyring.Follow("")
	w, _ := New(t.Context(), Config{Keyring: ring, Accounts: accounts, Root: root, Log: slog.New(slog.DiscardHandler), ReadRoot: func() (iam.KeyConfig, error) { return root, err }})
	first := w.Report().RootKey
	for _, step := range []struct {
		file, want string
		err        error
	}{{"sec", "first", nil}, {"second", "first", nil}, {"second", "second", nil}, {"second", "second", errors.New("empty")}} {
		root.SecretKey, err = step.file, step.err
		w.readRoot(t.Context(), false)
		w.publish()
		cred, _ := accounts.Lookup(t.Context(), "root", "")
		if r := w.Report(); cred.Secret != step.want || (r.RootKey == first) != (step.want == "first") || (r.Problem != "") != (err != nil) {
			t.Errorf("%+v: secret %q, report %+v", step, cred.Secret, r)
		}
	}
}
