package s3

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
)

// Trust returns Options.TLS for endpoints whose certificates are signed by a certificate authority in a
// PEM file, or are not checked at all. Without either it is nil: the system's roots.
func Trust(caFile string, insecure bool) (*tls.Config, error) {
	if caFile == "" && !insecure {
		return nil, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: insecure}
	if caFile == "" {
		return config, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s: no certificate in it", caFile)
	}
	return config, nil
}
