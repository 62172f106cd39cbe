package s3gw

import (
	"net/http"
	"strings"

	"ashlar/s3gw/s3"
)

// Ashlar does not implement some configurations of buckets, such as those for analytics and metrics.
// Programs that inspect buckets still ask for them, and get what AWS returns for a bucket without one. A
// request to put one is rejected.

// fixedDocument responds with a document that is the same for every bucket.
func fixedDocument(root string, build func(*s3.Writer)) func(*call) error {
	return func(c *call) error {
		if _, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket)); err != nil {
			return withBucket(err, c.bucket)
		}
		return c.result(root, build)
	}
}

// emptyDocument responds as AWS does for a configuration that was never put.
func emptyDocument(root string) func(*call) error { return fixedDocument(root, func(*s3.Writer) {}) }

// noConfigurations responds with an empty list of configurations. If the request asks for one by its id,
// it responds that there is none.
func noConfigurations(root string) func(*call) error {
	list := fixedDocument(root, func(w *s3.Writer) { w.Bool("IsTruncated", false) })
	return func(c *call) error {
		if c.query.Has("id") {
			return noSuchConfiguration(c)
		}
		return list(c)
	}
}

func noSuchConfiguration(c *call) error {
	if _, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket)); err != nil {
		return withBucket(err, c.bucket)
	}
	return s3.E(s3.NoSuchConfiguration, "")
}

// onlyChoice responds with a configuration of one element that has the same value for every bucket.
func onlyChoice(root, element, value string) func(*call) error {
	return fixedDocument(root, func(w *s3.Writer) { w.Raw(element, value) })
}

// chooseOnly accepts that configuration with that value. The other value that AWS has is not implemented,
// and why says why.
func chooseOnly(root, element, value, other, why string) func(*call) error {
	return func(c *call) error {
		doc, err := c.document()
		if err != nil {
			return err
		}
		got, err := s3.ParseChoice(doc, root, element)
		switch {
		case err != nil:
			return err
		case got == other:
			return s3.E(s3.NotImplemented, element+" "+other+" is not implemented: "+why).With(element, other)
		case got != value:
			return s3.E(s3.MalformedXML, "")
		}
		if _, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket)); err != nil {
			return withBucket(err, c.bucket)
		}
		return c.empty(http.StatusOK)
	}
}

// checkNamespace checks the namespace in which a bucket is to be created. Ashlar has only the global one.
// It rejects a namespace of an account, because others could take a name that is meant to be the account's
// own.
func (c *call) checkNamespace() error {
	const header = "X-Amz-Bucket-Namespace"
	switch v, given := c.r.Header[header]; {
	case !given, v[0] == "global":
		return nil
	case v[0] == "account-regional":
		return s3.E(s3.NotImplemented, "Namespaces of accounts are not implemented: all buckets share one, which "+strings.ToLower(header)+" calls global.")
	default:
		return invalidArgument(strings.ToLower(header), v[0], "Want global.")
	}
}
