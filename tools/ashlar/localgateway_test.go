package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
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
