package s3gw

import (
	"net/http"
	"strings"

	"ashlar/s3gw/s3"
)

// Configurations that no bucket here can have: for analytics, metrics and the like there is
// nothing that would follow them. Programs that look through buckets ask for them all the
// same, and are told what AWS tells of a bucket without one. To put one is refused.

// fixedDocument answers with a document that is the same for every bucket.
func fixedDocument(root string, build func(*s3.Writer)) func(*call) error {
	return func(c *call) error {
		if _, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket)); err != nil {
			return withBucket(err, c.bucket)
		}
		return c.result(root, build)
	}
}

// emptyDocument answers what AWS answers for a configuration that nobody made.
func emptyDocument(root string) func(*call) error { return fixedDocument(root, func(*s3.Writer) {}) }

// noConfigurations answers with an empty list of configurations, or, if the request asks
// for one by its id, that it is not there.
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

// onlyChoice answers with a configuration of one element that has the same value for every
// bucket.
func onlyChoice(root, element, value string) func(*call) error {
	return fixedDocument(root, func(w *s3.Writer) { w.Raw(element, value) })
}

// chooseOnly takes that configuration with that value. The other one that AWS has is not
// implemented, for a reason.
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

// checkNamespace judges in which namespace a bucket is to be made. There is one, and a name
// that is meant to be an account's own could be taken by others.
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
