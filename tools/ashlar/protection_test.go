package main

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/exit"
)

// unprotectedFiles are valid in version 6. DIR is a directory of the test.
var unprotectedFiles = map[string]string{
	"placement": "name='a'\ncluster='c'\ndir='DIR/state'\npeers.a='http://127.0.0.1:1'\nrpc.a='127.0.0.1:2'\n",
	"daemon":    "name='a'\nzone='z'\ndir='DIR/state'\nlisten='127.0.0.1:1'\nlisten-rpc='127.0.0.1:2'\nplacement=['127.0.0.1:3']\ndisks=['DIR/disk']\n",
	"gateway":   "listen='127.0.0.1:1'\nplacement=['127.0.0.1:3']\n",
}

func writeConfig(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", filepath.Dir(path))), 0o600); err != nil {
		t.Fatal(err)
	}
}

// remedies returns the commands and lines that a message offers.
func remedies(message string) (all []string) {
	for _, m := range regexp.MustCompile(`(?m)^ {6}(\S.*)$`).FindAllStringSubmatch(message, -1) {
		all = append(all, m[1])
	}
	return all
}

func TestNoServiceIsOpenByOmission(t *testing.T) {
	for _, c := range []struct{ command, service, more, offers string }{
		{"placement", "placement", "", `tls-mode = "off"; ashlar cert init --config FILE; ashlar cert token --role placement`},
		{"placement", "placement", "tls-mode='prefer'", `tls-mode = "off"; ashlar cert init --config FILE; ashlar cert token --role placement`},
		{"daemon", "daemon", "tls-dir=''", `tls-mode = "off"; ashlar cert token --role storage`},
		{"daemon", "daemon", "tls-dir='DIR/tls'", `ashlar cert token --role storage`},
		{"recover serve", "daemon", "", `tls-mode = "off"; ashlar cert token --role storage`},
		{"gateway", "gateway", "default-encryption='none'\ntls-dir='DIR/tls'", `ashlar cert token --role gateway`},
		{"gateway", "gateway", "tls-mode='off'", `ashlar keyring add --keyring /etc/ashlar/keyring; keyring-file = "/etc/ashlar/keyring"; default-encryption = "none"`},
		{"gateway", "gateway", "tls-mode='off'\nkeyring-file='DIR/empty'", `ashlar keyring add --keyring DIR/empty; default-encryption = "none"`},
		{"gateway", "gateway", "tls-mode='off'\n[vault]\naddress='http://127.0.0.1:4'\ntoken-file='DIR/empty'\nkms-keys=['k']", `sse-s3-key = "NAME"; default-encryption = "none"`},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "service.toml")
		writeConfig(t, path, unprotectedFiles[c.service]+c.more)
		writeConfig(t, filepath.Join(dir, "empty"), "")
		want := strings.NewReplacer("FILE", path, "DIR", dir).Replace(c.offers)
		for command, wantCode := range map[string]int{c.command + " --config": exit.Config, "config check": exit.Usage} {
			out, code := ashlarRun(t, append(strings.Fields(command), path)...)
			if code != wantCode || strings.Join(remedies(out), "; ") != want {
				t.Errorf("%s with %q: exit code %d, want %d and %s:\n%s", command, c.more, code, wantCode, want, out)
			}
		}
	}
}

func TestHTTPSCAOutlivesTheFirstKey(t *testing.T) {
	dir := t.TempDir()
	config, ring := filepath.Join(dir, "gateway.toml"), filepath.Join(dir, "keyring")
	writeConfig(t, config, "tls-listen='192.0.2.1:9443'\ntls-own-ca=true\nkeyring-file='DIR/keyring'")
	first := "sse-s3 first " + strings.Repeat("A", 43) + "=\n"
	writeConfig(t, ring, first)
	certificate := func() *x509.Certificate {
		t.Helper()
		out, code := ashlarRun(t, "cert", "https-ca", "--config", config, "s3.example.org")
		all, err := wire.ParseCertificates([]byte(out))
		if code != 0 || err != nil {
			t.Fatalf("exit code %d, %v: %s", code, err, out)
		}
		return all[0]
	}
	before := certificate()
	if !slices.Contains(before.PermittedDNSDomains, "s3.example.org") || !strings.Contains(fmt.Sprint(before.PermittedIPRanges), "192.0.2.1/32") {
		t.Errorf("it is for %v and %v", before.PermittedDNSDomains, before.PermittedIPRanges)
	}
	ashlarRun(t, "keyring", "add", "--keyring", ring)
	text, err := os.ReadFile(ring)
	if err != nil {
		t.Fatal(err)
	}
	writeConfig(t, ring, strings.Replace(string(text), first, "", 1))
	if !certificate().Equal(before) {
		t.Error("the rotation has replaced the CA")
	}
}

func TestOfferedRemediesWork(t *testing.T) {
	for _, c := range []struct{ service, more, chosen string }{
		{"placement", "", "ashlar cert init"},
		{"placement", "", "tls-mode"},
		{"daemon", "", "tls-mode"},
		{"gateway", "tls-mode='off'", "keyring"},
		{"gateway", "tls-mode='off'", "default-encryption"},
	} {
		dir := t.TempDir()
		path, text := filepath.Join(dir, c.service+".toml"), unprotectedFiles[c.service]+c.more
		writeConfig(t, path, text)
		out, _ := ashlarRun(t, "config", "check", path)
		for _, remedy := range remedies(strings.ReplaceAll(out, "/etc/ashlar", dir)) {
			if !strings.Contains(strings.ReplaceAll(remedy, dir, ""), c.chosen) {
				continue
			}
			command, isCommand := strings.CutPrefix(remedy, "ashlar ")
			if !isCommand {
				writeConfig(t, path, remedy+"\n"+text)
				continue
			}
			if strings.HasPrefix(command, "cert") {
				command += " --operator-dir " + filepath.Join(dir, "operator")
			}
			if out, code := ashlarRun(t, strings.Fields(command)...); code != 0 || strings.Contains(out, "tls-dir") {
				t.Errorf("%s: exit code %d: %s", remedy, code, out)
			}
		}
		if out, code := ashlarRun(t, "config", "check", path); code != 0 {
			t.Errorf("%s after %s: exit code %d: %s", c.service, c.chosen, code, out)
		}
		if info, err := os.Stat(filepath.Join(dir, "keyring")); err == nil && info.Mode()&0o007 != 0 {
			t.Errorf("the new keyring has the mode %v", info.Mode())
		}
	}
}
