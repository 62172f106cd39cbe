package unixtools

import (
	"crypto/x509"
	"os"
	"path/filepath"
)

// RootCAs returns the system's CAs, with those in the required files and in the call's SSL_CERT_FILE
// and SSL_CERT_DIR. If nothing is added it returns nil, so that plain HTTP loads no certificates.
func (c Call) RootCAs(required ...string) (*x509.CertPool, error) {
	var added [][]byte
	for _, file := range required {
		certificates, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		added = append(added, certificates)
	}
	for _, file := range c.optionalCAFiles() {
		if certificates, err := os.ReadFile(file); err == nil { // package x509 skips such a file too
			added = append(added, certificates)
		}
	}
	if len(added) == 0 {
		return nil, nil
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		return nil, err
	}
	for _, certificates := range added {
		roots.AppendCertsFromPEM(certificates)
	}
	return roots, nil
}

func (c Call) optionalCAFiles() []string {
	files := []string{c.Path(c.Getenv("SSL_CERT_FILE"))}
	for _, dir := range filepath.SplitList(c.Getenv("SSL_CERT_DIR")) {
		entries, _ := os.ReadDir(c.Path(dir)) // a missing directory has none
		for _, entry := range entries {
			files = append(files, filepath.Join(c.Path(dir), entry.Name()))
		}
	}
	return files
}
