package s3client

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
)

// usualTrust returns the system's roots and those of AWS_CA_BUNDLE, which the clients of AWS read too.
// The system's stay, because one command may call a cluster and another store.
func usualTrust() (*tls.Config, error) {
	path := os.Getenv("AWS_CA_BUNDLE")
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no certificate in PEM format", path)
	}
	return &tls.Config{RootCAs: roots}, nil
}
