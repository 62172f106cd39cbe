package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/tools/internal/cli/exit"
)

func TestConfigCheck(t *testing.T) {
	dir := t.TempDir()
	run := func() (string, int) {
		var b strings.Builder
		cmd := configCheckCommand(dir)
		cmd.SetArgs([]string{}) // nil would mean those of the test program
		cmd.SetOut(&b)
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		err := cmd.ExecuteContext(t.Context())
		if err != nil {
			b.WriteString(err.Error())
		}
		return b.String(), exitCode(err)
	}
	if out, code := run(); code != exit.Usage || !strings.Contains(out, "no service is configured") {
		t.Errorf("empty directory: exit %d: %s", code, out)
	}
	const waivers = "\ntls-mode = 'off'\ndefault-encryption = 'none'"
	gateway := filepath.Join(dir, "gateway.toml")
	for _, c := range []struct {
		text string
		code int
		says string
	}{
		{"listen = ':9000'\nplacement = ['p:1']\nnotify-queue-max = 5" + waivers, 0, gateway + ", line 3: notify-queue-max has no effect"},
		{"listen = ':9000'\nplacement = ['p:1']" + waivers, 0, gateway + ": warning: internal traffic is unauthenticated"},
		{"listen = ':9000'\nplacement = ['p:1']", exit.Usage, gateway + ": the gateway does not start without a key"},
		{"listen = ':9000'\nplacment = ['p:1']", exit.Usage, gateway + ", line 2: unknown key placment: did you mean placement?"},
	} {
		if err := os.WriteFile(gateway, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, code := run(); code != c.code || !strings.Contains(out, c.says) {
			t.Errorf("%q: exit %d, want %d: %s", c.text, code, c.code, out)
		}
	}
}

func TestConfigCheckReadsMinIOsFlags(t *testing.T) {
	for flag, says := range map[string]string{"--interface=eth0": "--interface is not supported", "--certs-dir=" + t.TempDir(): "has no public.crt"} {
		cmd := configCheckCommand(t.TempDir())
		cmd.SetArgs([]string{"--", "server", t.TempDir(), flag})
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		if err := cmd.ExecuteContext(t.Context()); exitCode(err) != exit.Usage || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
