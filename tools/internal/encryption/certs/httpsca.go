package certs

import (
	"fmt"
	"io"
	"net"
	"slices"

	"ashlar/s3gw"
	"ashlar/s3gw/httpsca"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/textfile"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/encryption/keyfile"
	"ashlar/tools/settings"
)

// HTTPSCA prints the certificate that S3 clients trust, for the gateway of a file and for further names.
func HTTPSCA(out, notes io.Writer, config string, names []string) error {
	for _, name := range names {
		if err := httpsca.CheckName(name); err != nil {
			return exit.With(exit.Usage, err)
		}
	}
	var gateway s3gw.Config
	if _, err := settings.Read(config, &gateway); err != nil {
		return exit.With(exit.Usage, err)
	}
	if !gateway.TLSOwnCA || gateway.KeyringFile == "" || gateway.TLSCertFile != "" {
		return exit.Errorf(exit.Usage, "%s does not use the cluster's own CA: that needs tls-own-ca = true and keyring-file, and no tls-cert-file", config)
	}
	secret, err := lastingSecret(notes, gateway.KeyringFile)
	if err != nil {
		return err
	}
	ca, err := httpsca.New(secret)
	if err != nil {
		return err
	}
	bound, _, _ := net.SplitHostPort(gateway.TLSListen) // PEM leaves an empty name out
	text, err := ca.PEM(slices.Concat(httpsca.LocalNames(), gateway.TLSNames, []string{gateway.Name, bound}, names)...)
	if err == nil {
		_, err = out.Write(text)
	}
	return err
}

// lastingSecret returns the CA's secret, and writes it into a keyring from whose first key it only
// follows. Otherwise a rotation of that key would replace the CA.
func lastingSecret(notes io.Writer, path string) ([]byte, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	complete, err := keyring.WithHTTPSSecret(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(complete) != len(text) {
		if err := keyfile.Edit(path, keyring.WithHTTPSSecret); err != nil {
			return nil, err
		}
		fmt.Fprintf(notes, "Added the CA's secret to %s. Run this command on the other gateways too, before you remove a key.\n", path)
	}
	ring, err := keyring.Parse(complete)
	if err != nil {
		return nil, err
	}
	return ring.HTTPSSecret()
}
