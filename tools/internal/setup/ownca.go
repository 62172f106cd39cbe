package setup

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw"
	"ashlar/s3gw/httpsca"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/encryption/keyfile"
	"ashlar/tools/settings"
)

// caFile, in the configuration directory, is the certificate that clients trust. Everybody may read it.
const caFile = "https-ca.pem"

// ownCA returns the cluster's CA for HTTPS, and adds its secret to the keyring if that lacks it.
func (r *Installer) ownCA(keyringFile string) (*httpsca.CA, error) {
	ring, text, err := ReadKeyring(keyringFile)
	if err != nil {
		return nil, invalid("the cluster's own CA needs a keyring-file that root can read: %w. Otherwise pass --tls-cert-file and --tls-key-file", err)
	}
	secret, err := ring.HTTPSSecret()
	if err != nil {
		return nil, invalid("%w", err)
	}
	if !bytes.Equal(withOwnCA(text), text) {
		if err := keyfile.EditLocked(keyringFile, keyring.WithHTTPSSecret); err != nil {
			return nil, err
		}
	}
	return httpsca.New(secret)
}

// withOwnCA returns a keyring's text as ownCA leaves it.
func withOwnCA(text []byte) []byte {
	text, _ = keyring.WithHTTPSSecret(text) // whoever uses the keyring reports that
	return text
}

// prepareOwnCA completes the keyring before the gateway's first start.
func (r *Installer) prepareOwnCA(context.Context) error {
	var cfg s3gw.Config
	_, err := settings.Read(r.ConfigPath("gateway.toml"), &cfg)
	if err == nil && !r.Record.Done && listenersOf(&cfg).OwnCA() {
		_, err = r.ownCA(cfg.KeyringFile)
	}
	return err
}

// publishOwnCA writes the CA's certificate, for all servers that the cluster has now.
func (r *Installer) publishOwnCA(gateway *s3gw.Config, m *topology.Map) error {
	res, path := &r.result, r.ConfigPath(caFile)
	old, _ := os.ReadFile(path) // it is written then
	res.CAFile, res.CACertificate = path, string(old)
	if strings.HasPrefix(gateway.KeyringFile, "credential:") && len(old) > 0 { // only the gateway has the keyring by now
		return nil
	}
	ca, err := r.ownCA(gateway.KeyringFile)
	if err != nil {
		return err
	}
	bound, _, _ := net.SplitHostPort(gateway.TLSListen)
	names := slices.Concat(httpsca.LocalNames(), gateway.TLSNames, []string{gateway.Name, r.Record.Address, bound})
	for _, h := range m.Hosts {
		address, _, _ := net.SplitHostPort(h.RPC)
		names = append(names, h.Name, address)
	}
	text, err := ca.PEM(names...)
	if err != nil {
		return err
	}
	if len(old) > 0 && !bytes.Equal(old, text) {
		r.note("%s has changed. Other machines need its new line only for new names and public addresses, or if the CA was replaced.", path)
	}
	res.CACertificate = string(text)
	if bytes.Equal(old, text) {
		return nil
	}
	return ashlar.WriteFile(path, text, 0o644)
}

// trustCommand carries the certificate itself, so nothing that the network delivers is trusted.
func trustCommand(certificate string) string {
	lines := strings.Split(strings.TrimSpace(certificate), "\n")
	for i, line := range lines {
		lines[i] = ui.ShellWord(line)
	}
	return fmt.Sprintf(`export AWS_CA_BUNDLE=~/ashlar-ca-%s.pem; printf '%%s\n' %s > "$AWS_CA_BUNDLE"`, httpsca.ID(certificate), strings.Join(lines, " "))
}
