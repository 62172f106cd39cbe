package accesskey

import (
	"os"
	"strings"
	"testing"
)

func TestNamed(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("home/.aws", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"keys":                  "[default]\naws_access_key_id = ann\n",
		"region":                "[default]\nregion = north\n",
		"home/.aws/credentials": "[same]\r\naws_access_key_id = tenant\r\n[other]\naws_access_key_id = ann\n",
		"home/.aws/config":      "[profile settings]\nregion = north\n[profile role]\nrole_arn = arn\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const root, tenant = "ASHLAR_ACCESS_KEY=root ASHLAR_SECRET_KEY=r ", "AWS_ACCESS_KEY_ID=tenant AWS_SECRET_ACCESS_KEY=t "
	for _, c := range []struct {
		env         string
		flags, want Key
		fails       string
	}{
		{},
		{env: root, want: Key{"root", "r", ""}},
		{env: tenant + "AWS_SESSION_TOKEN=x", want: Key{"tenant", "t", "x"}},
		{env: root + "AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=r", want: Key{"root", "r", ""}},
		{env: root + tenant, fails: `--access-key "root" or --access-key "tenant"`},
		{env: root + tenant, flags: Key{Secret: "t"}, fails: "different keys"},
		{env: root + "AWS_ACCESS_KEY_ID=root AWS_SECRET_ACCESS_KEY=old", fails: "different secrets"},
		{env: root + tenant + "AWS_SESSION_TOKEN=x", flags: Key{ID: "tenant"}, want: Key{"tenant", "t", "x"}},
		{env: root + tenant + "AWS_SESSION_TOKEN=x", flags: Key{ID: "root"}, want: Key{"root", "r", ""}},
		{env: root + tenant, flags: Key{ID: "ann"}, want: Key{ID: "ann"}},
		{env: root + tenant + "AWS_PROFILE=p", flags: Key{ID: "ann", Secret: "a"}, want: Key{"ann", "a", ""}},
		{env: "ASHLAR_SECRET_KEY=a", flags: Key{ID: "ann"}, want: Key{"ann", "a", ""}},
		{env: tenant + "ASHLAR_SECRET_KEY=r", want: Key{"tenant", "t", ""}},
		{env: "AWS_PROFILE=p", fails: "AWS_PROFILE"},
		{env: root + "AWS_PROFILE=p", fails: "AWS_PROFILE"},
		{env: tenant + "HOME=home AWS_DEFAULT_PROFILE=other", fails: "AWS_DEFAULT_PROFILE"},
		{env: tenant + "HOME=home AWS_PROFILE=role", fails: "AWS_PROFILE"},
		{env: tenant + "AWS_SHARED_CREDENTIALS_FILE=keys AWS_PROFILE=default", fails: "AWS_PROFILE"},
		{env: tenant + "AWS_CONFIG_FILE=home AWS_PROFILE=unreadable", fails: "AWS_PROFILE"},
		{env: tenant + "HOME=home AWS_PROFILE=same", want: Key{"tenant", "t", ""}},
		{env: tenant + "HOME=home AWS_PROFILE=settings", want: Key{"tenant", "t", ""}},
		{env: "AWS_ACCESS_KEY=ann", fails: "AWS_ACCESS_KEY "},
		{env: root + "AWS_WEB_IDENTITY_TOKEN_FILE=token", fails: "AWS_WEB_IDENTITY_TOKEN_FILE"},
		{env: "AWS_SHARED_CREDENTIALS_FILE=keys", fails: "AWS_SHARED_CREDENTIALS_FILE"},
		{env: "AWS_CONFIG_FILE=keys", fails: "AWS_CONFIG_FILE"},
		{env: "AWS_CONFIG_FILE=region AWS_SHARED_CREDENTIALS_FILE=none"},
		{env: tenant + "AWS_SHARED_CREDENTIALS_FILE=keys", want: Key{"tenant", "t", ""}},
	} {
		env := map[string]string{}
		for pair := range strings.FieldsSeq(c.env) {
			name, value, _ := strings.Cut(pair, "=")
			env[name] = value
		}
		got, err := Named(c.flags, func(name string) string { return env[name] })
		if got != c.want || (err != nil) != (c.fails != "") || err != nil && !strings.Contains(err.Error(), c.fails) {
			t.Errorf("%s with %+v: %+v, %v", c.env, c.flags, got, err)
		}
	}
}
