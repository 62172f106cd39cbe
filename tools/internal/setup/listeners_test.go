package setup

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/s3gw/httpsca"
)

func TestHTTPIsNeverOpenByOmission(t *testing.T) {
	ca, err := pki.NewAuthority("web", time.Now())
	check(t, err)
	files, err := ca.Issue(wire.RoleGateway, "s3", time.Now(), pki.Life)
	dir := t.TempDir()
	check(t, errors.Join(err, files.Save(dir, false)))
	certified := Options{TLSCertFile: filepath.Join(dir, wire.CertificateFile), TLSKeyFile: filepath.Join(dir, wire.KeyFile)}
	version6 := &Record{Listeners: Listeners{Listen: ":9000"}}
	for _, c := range []struct {
		name    string
		present *Record
		o       Options
		want    string
	}{
		{"new", nil, Options{}, "127.0.0.1:9000 :9443"},
		{"new, --listen", nil, Options{Listen: ":9000"}, ":9000 :9443"},
		{"new, a certificate", nil, certified, "127.0.0.1:9000 :443"},
		{"a certificate later", &Record{Listeners: Listeners{Listen: loopbackListen, TLSListen: ownCAListen}}, certified, "127.0.0.1:9000 :443"},
		{"a certificate after --listen", &Record{Listeners: version6.Listeners, ListenGiven: true}, certified, ":9000 :443"},
		{"version 6", version6, Options{}, ":9000 "},
		{"version 6, a certificate", version6, certified, "127.0.0.1:9000 :443"},
		{"version 6, --tls-name", version6, Options{TLSNames: []string{"s3"}}, "127.0.0.1:9000 :9443"},
		{"version 6, --https --listen", version6, Options{HTTPS: true, Listen: ":9000"}, ":9000 :9443"},
		{"--https after --listen", &Record{Listeners: Listeners{Listen: "10.0.0.1:80", TLSListen: ":8443"}, ListenGiven: true}, Options{HTTPS: true}, "127.0.0.1:80 :8443"},
	} {
		r := &Installer{Machine: &Machine{CheckVisible: func(string) error { return nil }}, Options: c.o, Record: new(Record), server: true}
		if c.present == nil {
			err = r.chooseListeners()
		} else {
			*r.Record = *c.present
			r.Record.Listeners, err = r.applyFlags(c.present.Listeners)
		}
		if got := r.Record.Listen + " " + r.Record.TLSListen; err != nil || got != c.want {
			t.Errorf("%s: %q, %v", c.name, got, err)
		}
	}
}

func TestTrustCommandStoresTheCertificate(t *testing.T) {
	ca, err := httpsca.New([]byte("secret"))
	check(t, err)
	want, err := ca.PEM("server1")
	check(t, err)
	line := trustCommand(string(want))
	cmd := exec.Command("sh", "-c", line+`; sh -c 'cat "$AWS_CA_BUNDLE"'`)
	cmd.Env = append(os.Environ(), "HOME="+t.TempDir())
	if got, err := cmd.CombinedOutput(); err != nil || string(got) != string(want) || strings.Contains(line, "\n") {
		t.Errorf("%s\n%s%v", line, got, err)
	}
}
