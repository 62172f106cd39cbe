package s3gw

import (
	"net/http"
	"strings"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// hoist copies the parameters of a presigned query that stand for headers into the headers, where handlers
// look for them. These are the x-amz-* parameters, which are all signed, and conditions. Everything else
// that SDKs repeat in a presigned URL, such as Content-Type, is ignored.
func hoist(r *http.Request, q s3.Query, auth *sigv4.Auth) error {
	if !auth.Presigned {
		return nil
	}
	for _, p := range q {
		name, low := http.CanonicalHeaderKey(p.Name), strings.ToLower(p.Name)
		sent, given := r.Header[name]
		switch {
		case conditionParams[name]:
			// The sender may not replace a condition of the signer by a weaker one.
			if given && (len(sent) != 1 || sent[0] != p.Value) {
				return invalidArgument(name, strings.Join(sent, ","), "The header "+name+" differs from the one in the presigned URL.")
			}
		case !strings.HasPrefix(low, "x-amz-"), authParams[low]:
			continue
		case r.Method == http.MethodPut && saysOfBody(r.Header, name, p.Value):
			continue
		}
		if !given {
			r.Header[name] = []string{p.Value}
		}
	}
	return nil
}

// saysOfBody reports whether a parameter describes the body of an upload. An SDK does not have the body
// when it presigns a URL, so it signs the checksum of an empty one. A known algorithm is still used for
// the object's checksum, unless the client sends a checksum itself.
func saysOfBody(h http.Header, name, value string) bool {
	if name != "X-Amz-Sdk-Checksum-Algorithm" {
		return s3.IsChecksum(name)
	}
	if s3.AlgorithmOf(value) == nil {
		return true
	}
	for sent := range h {
		if s3.IsChecksum(sent) {
			return true
		}
	}
	return false
}

// sumAsUpload gives a part that came by a presigned URL the kind of checksum that its upload requires. The
// signer could not know the checksum, and the sender need not know that one is required.
func (c *call) sumAsUpload(id string) error {
	if !c.auth.Presigned || c.body.want != nil || c.body.trailer {
		return nil
	}
	u, _, _, err := c.s.backend.ListParts(c.ctx, string(c.bucket), string(c.key), id, store.PartsMax, 1)
	if err != nil {
		return c.withKey(err)
	}
	c.body.sumWith(s3.AlgorithmOf(u.ChecksumAlgorithm))
	return nil
}

// conditionParams are headers that count in a presigned query, too.
var conditionParams = map[string]bool{"If-Match": true, "If-None-Match": true, "If-Modified-Since": true, "If-Unmodified-Since": true}

var authParams = map[string]bool{
	"x-amz-algorithm": true, "x-amz-credential": true, "x-amz-date": true, "x-amz-expires": true,
	"x-amz-signedheaders": true, "x-amz-signature": true, "x-amz-security-token": true, "x-amz-content-sha256": true,
}
