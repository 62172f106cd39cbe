package settings

import (
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	secure "ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
)

// Warnings names the protections that a valid configuration file leaves off.
func Warnings(path string) ([]string, error) {
	service, err := serviceOf(path)
	if err != nil {
		return nil, err
	}
	switch service {
	case "placement":
		var c placement.Config
		_, err := Read(path, &c)
		warnings := tlsWarnings(c.TLSDir, c.TLSMode)
		for _, code := range []ashlar.Code{c.New.Large, c.New.Small} {
			if code.K > 0 && code.M == 0 {
				return append(warnings, fmt.Sprintf("the erasure code %v has no parity: when a disk fails, objects are lost", code)), err
			}
		}
		return warnings, err
	case "daemon":
		var c daemon.Config
		_, err := Read(path, &c)
		return tlsWarnings(c.TLSDir, c.TLSMode), err
	}
	var c s3gw.Config
	_, err = Read(path, &c)
	warnings := tlsWarnings(c.TLSDir, c.TLSMode)
	if c.DefaultEncryption == "" && lacksSSES3Key(&c) {
		remedy := "add an sse-s3 line to keyring-file or set vault.sse-s3-key"
		if c.Vault != nil {
			remedy = "set vault.sse-s3-key (with [vault], an sse-s3 line in keyring-file does not replace it)"
		}
		warnings = append(warnings, "new buckets are not encrypted, and writes with SSE-S3 are rejected, also in existing buckets that use it by default, "+
			"because there is no SSE-S3 key: "+remedy+`; default-encryption = "none" only turns this warning off`)
	}
	return warnings, err
}

func tlsWarnings(dir, mode string) (warnings []string) {
	switch {
	case dir == "":
		return []string{"internal traffic is unauthenticated and unencrypted, because tls-dir is not set: see docs/tasks/security.md"}
	case mode == secure.TLSPrefer:
		warnings = append(warnings, `internal traffic is unauthenticated, because tls-mode = "prefer" accepts connections without a certificate: remove it once all services have one`)
	}
	if id, err := secure.OpenRenewable(dir, mode, "", nil); err == nil && id.Expired() { // Check reports the error
		warnings = append(warnings, fmt.Sprintf("the certificate in tls-dir expired on %s: the service tries to renew it at its start",
			id.Certificate().NotAfter.UTC().Format(time.DateOnly)))
	}
	return warnings
}

// lacksSSES3Key is false for a keyring that cannot be read: Check reports that.
func lacksSSES3Key(c *s3gw.Config) bool {
	switch {
	case c.Vault != nil:
		return c.Vault.SSES3Key == ""
	case c.KeyringFile == "":
		return true
	}
	r, err := keyring.Read(c.KeyringFile)
	return err == nil && !r.Seals(store.SSES3)
}
