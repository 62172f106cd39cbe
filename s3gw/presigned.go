package s3gw

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
)

// hoist copies the parameters of a presigned query that stand for headers into the headers, where handlers
// look for them. These are the x-amz-* parameters, which are all signed, conditions, and Content-MD5.
// Everything else that SDKs repeat in a presigned URL, such as Content-Type, is ignored.
func hoist(r *http.Request, q s3.Query, auth *sigv4.Auth) error {
	if !auth.Presigned {
		return nil
	}
	for _, p := range q {
		name, low := http.CanonicalHeaderKey(p.Name), strings.ToLower(p.Name)
		sent, given := r.Header[name]
		switch {
		case conditionParams[name] && auth.Version2:
			return needsVersion4("the condition " + name)
		case conditionParams[name], name == "Content-Md5" && !auth.Version2 && isMD5OfContent(p.Value): // Version 2 signs only that header
			// The sender may not replace a limit of the signer by a weaker one.
			if given && (len(sent) != 1 || sent[0] != p.Value) {
				return invalidArgument(name, strings.Join(sent, ","), "The header "+name+" differs from the one in the presigned URL.")
			}
		case !strings.HasPrefix(low, "x-amz-"), authParams[low]:
			continue
		case r.Method == http.MethodPut && isPlaceholder(name, p.Value):
			continue
		case r.Method == http.MethodPut && name == "X-Amz-Sdk-Checksum-Algorithm" && (s3.AlgorithmOf(p.Value) == nil || hasChecksum(r.Header, q)):
			continue // it only chooses the object's checksum if there is none
		}
		if !given {
			r.Header[name] = []string{p.Value}
		}
	}
	return nil
}

// isPlaceholder reports whether a parameter is the checksum of an empty body. SDKs sign that by
// default, because they do not have the body when they presign a URL.
func isPlaceholder(name, value string) bool {
	if !s3.IsChecksum(name) {
		return false
	}
	sum, err := base64.StdEncoding.DecodeString(value)
	if a := s3.AlgorithmOf(name[len("X-Amz-Checksum-"):]); a != nil {
		return err == nil && bytes.Equal(sum, a.New().Sum(nil))
	}
	return err == nil && len(bytes.Trim(sum, "\x00")) == 0 // an SDK's next default may be another CRC
}

func hasChecksum(h http.Header, q s3.Query) bool {
	for name := range h {
		if s3.IsChecksum(name) {
			return true
		}
	}
	return slices.ContainsFunc(q, func(p s3.Param) bool { return s3.IsChecksum(p.Name) && !isPlaceholder(p.Name, p.Value) })
}

func isMD5OfContent(value string) bool {
	sum, ok, _ := s3.ParseMD5(http.Header{"Content-Md5": {value}}) // anything else is the application's own parameter
	return ok && sum != md5.Sum(nil)
}

// checkVersion2URL rejects a URL with Signature Version 2 whose holder could choose what it reads or changes.
func (c *call) checkVersion2URL() error {
	switch {
	case !c.auth.Version2 || !c.auth.Presigned:
	case selectsByQuery[c.route.op]:
		return needsVersion4("the query parameters of " + c.route.op)
	case c.route.body == xmlBody && c.r.ContentLength != 0 && !c.auth.Payload.Hashed() && c.header("Content-Md5") == "" && !hasChecksum(c.r.Header, nil):
		// Version 4 is no remedy: its URLs do not sign the body either, and boto3 cannot create them for a document.
		return s3.E(s3.InvalidRequest, "Signature Version 2 does not sign the document of "+c.route.op+", so whoever has the URL could change that. "+
			"Presign the document's Content-MD5 too (in boto3, ContentMD5), and send that header.")
	}
	return nil
}

// selectsByQuery are the operations in which a parameter that Version 2 does not sign, such as prefix or id, selects the data.
var selectsByQuery = nameSet(`ListBuckets ListObjects ListObjectsV2 ListObjectVersions ListMultipartUploads
	ListBucketInventoryConfigurations DeleteBucketInventoryConfiguration UntagResource`)

func needsVersion4(unsigned string) error {
	return s3.E(s3.InvalidRequest, "Signature Version 2 does not sign "+unsigned+", so whoever has the URL could change that. "+
		`Presign it with AWS4-HMAC-SHA256: in boto3, Config(signature_version="s3v4").`)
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
