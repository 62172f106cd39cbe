package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
)

func TestCommandsFindTheLocalGateway(t *testing.T) {
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_DEFAULT_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "ASHLAR_ACCESS_KEY", "ASHLAR_SECRET_KEY"} {
		t.Setenv(name, "")
	}
	dir := t.TempDir()
	config, secretFile := filepath.Join(dir, "gateway.toml"), filepath.Join(dir, "root.secret")
	for path, text := range map[string]string{
		secretFile: "root-secret\n",
		config:     fmt.Sprintf("listen = ':9123'\nregion = 'north'\nroot-access-key = 'ADMIN'\nroot-secret-file = %q\n", secretFile),
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ config, flags, want string }{
		{config, "", "http://127.0.0.1:9123 north ADMIN root-secret"},
		{config, "--access-key ann --secret-key hers", "http://127.0.0.1:9123 north ann hers"},
		{config, "--endpoint http://127.0.0.1:9200", "no keys"},
		{config, "--access-key ann", "no keys"},
		{config, "--access-key ADMIN", "http://127.0.0.1:9123 north ADMIN root-secret"},
		{filepath.Join(dir, "none.toml"), "--access-key ann --secret-key hers", "http://127.0.0.1:9000 us-east-1 ann hers"},
	} {
		var e endpointFlags
		cmd := &cobra.Command{}
		e.add(cmd)
		c.flags += " --dir=" // as the resolver leaves it on a server
		if err := cmd.ParseFlags(strings.Fields(c.flags)); err != nil {
			t.Fatal(err)
		}
		access, secret, err := e.resolve(c.config)
		got := strings.Join([]string{e.url, e.region, access, secret}, " ")
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("with %q: %s, want %s", c.flags, got, c.want)
		}
	}
}

func TestADevClusterHereDoesNotTakeAnotherKeysCalls(t *testing.T) {
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "ASHLAR_ACCESS_KEY", "ASHLAR_SECRET_KEY"} {
		t.Setenv(name, "")
	}
	t.Chdir(t.TempDir())
	if err := os.Mkdir("ashlar-dev", 0o700); err != nil {
		t.Fatal(err)
	}
	state := `{"version":1,"gateways":1,"s3":"127.0.0.1:9555","admin":"127.0.0.1:9556","access_key":"dev","secret_key":"root"}`
	if err := os.WriteFile("ashlar-dev/dev.json", []byte(state), 0o600); err != nil {
		t.Fatal(err)
	}
	for flags, want := range map[string]string{
		"":                                   "http://127.0.0.1:9555 root",
		"--access-key dev --secret-key root": "http://127.0.0.1:9555 root",
		"--access-key ann --secret-key hers": endpointDefault + " hers",
		"--access-key ann --secret-key hers --dir ashlar-dev": "http://127.0.0.1:9555 hers",
		"--endpoint http://127.0.0.1:9200 --dir ashlar-dev":   "http://127.0.0.1:9200 ",
	} {
		var e endpointFlags
		cmd := &cobra.Command{}
		e.add(cmd)
		if err := cmd.ParseFlags(strings.Fields(flags)); err != nil {
			t.Fatal(err)
		}
		if _, secret, err := e.resolve("none.toml"); e.url+" "+secret != want || (err != nil) != (secret == "") {
			t.Errorf("with %q: %s %s, %v; want %s", flags, e.url, secret, err, want)
		}
	}
}

// TestCommandsUseOnlyTheNamedKey: the dev cluster's root key is at hand, and must not stand in.
func TestCommandsUseOnlyTheNamedKey(t *testing.T) {
	var used atomic.Value
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, rest, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		key, _, _ := strings.Cut(rest, "/")
		used.Store(key)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer gateway.Close()
	dir := t.TempDir()
	state := fmt.Sprintf(`{"version":1,"admin":"127.0.0.1:1","gateways":1,"s3":%q,"access_key":"root","secret_key":"secret"}`, gateway.Listener.Addr())
	if err := os.WriteFile(filepath.Join(dir, "dev.json"), []byte(state), 0o600); err != nil {
		t.Fatal(err)
	}
	const root, tenant = "ASHLAR_ACCESS_KEY=root ASHLAR_SECRET_KEY=secret ", "AWS_ACCESS_KEY_ID=tenant AWS_SECRET_ACCESS_KEY=theirs "
	for _, c := range []struct{ env, flags, want string }{
		{"", "", "root"}, {tenant, "", "tenant"}, {root + tenant, "", ""}, {"AWS_PROFILE=tenant", "", ""},
		{root + tenant, "--access-key tenant", "tenant"}, {tenant + "AWS_PROFILE=tenant", "--access-key root", "root"},
	} {
		for name := range strings.FieldsSeq("ASHLAR_ACCESS_KEY ASHLAR_SECRET_KEY ASHLAR_GATEWAYS AWS_ENDPOINT_URL AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_PROFILE") {
			t.Setenv(name, "")
		}
		for pair := range strings.FieldsSeq(c.env) {
			name, value, _ := strings.Cut(pair, "=")
			t.Setenv(name, value)
		}
		for _, command := range []string{"user create ann --key", "trace", "bucket list", "account list", "provision --export"} {
			used.Store("")
			out, code := ashlarRun(t, append(strings.Fields(command+" "+c.flags), "--dir", dir)...)
			if used.Load() != c.want || c.want == "" && (code != exit.Usage || !strings.Contains(out, "--access-key")) {
				t.Errorf("%s %s %s used %q, want %q: exit code %d, %s", c.env, command, c.flags, used.Load(), c.want, code, out)
			}
		}
	}
}
