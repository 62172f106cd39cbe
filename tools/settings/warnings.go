package settings

import (
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	secure "ashlar/placement/wire"
	"ashlar/s3gw"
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
	return append(tlsWarnings(c.TLSDir, c.TLSMode), httpWarnings(&c)...), err
}

func tlsWarnings(dir, mode string) (warnings []string) {
	switch mode {
	case secure.TLSOff:
		return []string{`internal traffic is unauthenticated and unencrypted, because of tls-mode = "off": see docs/tasks/security.md`}
	case secure.TLSPrefer:
		warnings = append(warnings, `internal traffic is unauthenticated, because tls-mode = "prefer" accepts connections without a certificate: remove it once all services have one`)
	}
	if id, err := secure.OpenRenewable(dir, mode, "", nil); err == nil && id.Expired() { // Check reports the error
		warnings = append(warnings, fmt.Sprintf("the certificate in tls-dir expired on %s: the service tries to renew it at its start",
			id.Certificate().NotAfter.UTC().Format(time.DateOnly)))
	}
	return warnings
}
