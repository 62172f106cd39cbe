package s3gw

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/s3"
)

// MinIO's clients ask for its extensions with headers and parameters that S3 ignores, so that the request
// would succeed as another one. Each is served or rejected by name; docs/reference/minio-api.md lists them.

const (
	forceCreateHeader = "X-Minio-Force-Create"
	forceDeleteHeader = "X-Minio-Force-Delete"
	fanOutField       = "x-minio-fanout-list"
)

const useOwnReplication = "Use ashlar replication status, verify or resync."

// unsupportedParameters select operations that only MinIO has. The values are advice.
var unsupportedParameters = map[string]string{
	"lambdaArn":                "Read the object, and transform it in the application.",
	"minio-inventory":          "Use S3's inventory configurations.",
	"qos":                      "Set rate limits in gateway.toml.",
	"qos-metrics":              "Use the gateway's metrics.",
	"replication-check":        useOwnReplication,
	"replication-metrics":      useOwnReplication,
	"replication-reset":        useOwnReplication,
	"replication-reset-cancel": useOwnReplication,
	"replication-reset-status": useOwnReplication,
}

// headerAdvice is by the word that follows X-Minio-.
var headerAdvice = map[string]string{
	"Extract": "Download the ZIP file, and unpack it.",
	"Meta":    "Use x-amz-meta- instead.",
	"Source":  "To copy versions from MinIO with their times, use ashlar import.",
}

func unsupportedExtension(what, advice string) error {
	return s3.E(s3.NotImplemented, "MinIO's "+what+" is not supported. "+advice)
}

// checkExtensions rejects the extensions that no gateway serves.
func (c *call) checkExtensions() error {
	for _, p := range c.query {
		if advice := unsupportedParameters[p.Name]; advice != "" {
			return unsupportedExtension("parameter "+p.Name, advice)
		}
	}
	for name := range c.r.Header {
		rest, ofMinIO := strings.CutPrefix(name, "X-Minio-")
		switch {
		case !ofMinIO:
		case name == forceCreateHeader, name == forceDeleteHeader:
			if _, err := strconv.ParseBool(c.header(name)); err != nil {
				return invalidArgument(strings.ToLower(name), c.header(name), "Want true or false.")
			}
		case rest == "Source-Proxy-Request": // no read is forwarded to another site anyway
		case rest == "Extract" && !c.isTrue(name):
		default:
			family, _, _ := strings.Cut(rest, "-")
			return unsupportedExtension("header "+strings.ToLower(name), cmp.Or(headerAdvice[family], "Send the request without it."))
		}
	}
	return nil
}

// explainInHeaders gives MinIO's clients the reason for a rejected HEAD, whose response has no body.
// Most commands of mc begin with one.
func (c *call) explainInHeaders(e *s3.Error) {
	if c.r.Method == http.MethodHead && e.Message != "" && (e.Code == s3.NotImplemented || c.s.minio && e.Code == s3.AccessDenied) {
		c.set("X-Minio-Error-Code", e.Code.String())
		c.set("X-Minio-Error-Desc", e.Message)
	}
}

func needsMinIO(what string) error {
	return s3.E(s3.NotImplemented, "MinIO's "+what+` is not supported without answers = "minio" in gateway.toml.`)
}

// admitExtension checks a header that makes a request change other keys than the one it names.
// The holder of a presigned URL must not be able to do that.
func (c *call) admitExtension(header string) error {
	if !c.s.minio {
		return needsMinIO("header " + strings.ToLower(header))
	}
	if !c.signsHeader(header) {
		return s3.E(s3.AccessDenied, "The header "+strings.ToLower(header)+" must be signed, with Signature Version 4 in the Authorization header.")
	}
	return nil
}

func (c *call) isTrue(header string) bool {
	text := c.header(header)
	if text == "" { // ParseBool would allocate an error
		return false
	}
	value, _ := strconv.ParseBool(text)
	return value
}

// signsHeader reports whether the verified Authorization header covers another one.
func (c *call) signsHeader(name string) bool {
	return c.bulk == nil && !c.auth.Presigned && slices.Contains(strings.Split(c.auth.SignedHeaders, ";"), strings.ToLower(name))
}
