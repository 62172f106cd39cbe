package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"ashlar/s3gw/internal/auth/accesscheck"
)

// The modes of a console.
const (
	// ModeStatus shows the cluster to operators and nothing else. It is the default.
	ModeStatus = "status"
	// ModeReadOnly also lets anybody with an access key browse, download and share.
	ModeReadOnly = "read-only"
	// ModeReadWrite also accepts changes.
	ModeReadWrite = "read-write"
)

// CheckMode rejects an unknown mode. The empty one is ModeStatus.
func CheckMode(mode string) error {
	switch mode {
	case "", ModeStatus, ModeReadOnly, ModeReadWrite:
		return nil
	}
	return fmt.Errorf("%q is not a mode of the console: want %s, %s or %s", mode, ModeStatus, ModeReadOnly, ModeReadWrite)
}

// ForUsers reports whether anybody with an access key may sign in to a console of this mode.
func ForUsers(mode string) bool { return mode == ModeReadOnly || mode == ModeReadWrite }

// CheckS3URL rejects what cannot be the start of a presigned URL.
func CheckS3URL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil ||
		u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" {
		return errors.New("want the URL of the S3 endpoint without a path, such as https://s3.example.com")
	}
	return nil
}

// Gateway is what a console needs to serve users.
type Gateway struct {
	// Handler serves S3 and IAM, and Region is what requests to it are signed for.
	Handler http.Handler
	Region  string
	// Writable accepts changes.
	Writable bool
	// URL is the S3 endpoint in presigned URLs. If it is empty, that is the address Listen,
	// with HTTPS if Secure is set.
	URL    string
	Listen string
	Secure bool
	// Quotas may be nil: then they cannot be changed.
	Quotas  Quotas
	Traffic *Traffic
	// Authorizer may be nil: then pages offer every action, and there is no access check.
	Authorizer accesscheck.Authorizer
}
