package s3

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	unsignedPayload = "UNSIGNED-PAYLOAD"
	emptySHA256     = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
	dateFormat      = "20060102T150405Z"
)

// signer makes AWS Signature Version 4 headers for one worker. It keeps the
// keyed hash of the day, so that a request costs two SHA-256 of a few hundred
// bytes and one HMAC. It is not safe for concurrent use.
type signer struct {
	accessKey, secretKey, region, service string

	second  int64  // of date
	date    string // 20060102T150405Z
	scope   string // 20060102/region/s3/aws4_request
	mac     hash.Hash
	digest  hash.Hash
	headers []header
	buf     []byte
	sum     [sha256.Size]byte
}

func newSigner(accessKey, secretKey, region string) *signer {
	return &signer{accessKey: accessKey, secretKey: secretKey, region: region, service: "s3", digest: sha256.New()}
}

// header is a signed header. Its name is in lower case.
type header struct{ name, value string }

// sign appends to dst the given headers and those that authenticate a request: x-amz-date,
// x-amz-content-sha256 and Authorization. Path and query must be escaped as
// they are sent, the query's parameters sorted. The caller sends Host itself.
func (s *signer) sign(dst []byte, now time.Time, method, path, query, host, payload string, more ...header) []byte {
	s.at(now)
	s.headers = append(s.headers[:0], header{"host", host}, header{"x-amz-content-sha256", payload}, header{"x-amz-date", s.date})
	s.headers = append(s.headers, more...)
	slices.SortFunc(s.headers, func(a, b header) int { return strings.Compare(a.name, b.name) })
	b := append(s.buf[:0], method...)
	b = append(append(b, '\n'), path...)
	b = append(append(b, '\n'), query...)
	b = append(b, '\n')
	for _, h := range s.headers {
		b = append(append(append(append(b, h.name...), ':'), h.value...), '\n')
	}
	b = s.appendNames(append(b, '\n'))
	b = append(append(b, '\n'), payload...)

	s.digest.Reset()
	s.digest.Write(b)
	b = append(append(b[:0], "AWS4-HMAC-SHA256\n"...), s.date...)
	b = append(append(b, '\n'), s.scope...)
	b = hex.AppendEncode(append(b, '\n'), s.digest.Sum(s.sum[:0]))
	s.mac.Reset()
	s.mac.Write(b)
	s.buf = b

	for _, h := range more {
		dst = append(append(append(append(dst, h.name...), ": "...), h.value...), "\r\n"...)
	}
	dst = append(append(dst, "x-amz-date: "...), s.date...)
	dst = append(append(dst, "\r\nx-amz-content-sha256: "...), payload...)
	dst = append(append(dst, "\r\nAuthorization: AWS4-HMAC-SHA256 Credential="...), s.accessKey...)
	dst = append(append(dst, '/'), s.scope...)
	dst = s.appendNames(append(dst, ", SignedHeaders="...))
	dst = hex.AppendEncode(append(dst, ", Signature="...), s.mac.Sum(s.sum[:0]))
	return append(dst, "\r\n"...)
}

// appendNames appends the list of the signed headers.
func (s *signer) appendNames(dst []byte) []byte {
	for _, h := range s.headers {
		dst = append(append(dst, h.name...), ';')
	}
	return dst[:len(dst)-1]
}

// at sets date, scope and the day's key.
func (s *signer) at(now time.Time) {
	second := now.Unix()
	if s.mac != nil && second == s.second {
		return
	}
	day := s.date[:min(8, len(s.date))]
	s.second, s.date = second, now.UTC().Format(dateFormat)
	if s.mac != nil && s.date[:8] == day {
		return
	}
	day = s.date[:8]
	s.scope = strings.Join([]string{day, s.region, s.service, "aws4_request"}, "/")
	key := []byte("AWS4" + s.secretKey)
	for _, part := range []string{day, s.region, s.service, "aws4_request"} {
		m := hmac.New(sha256.New, key)
		m.Write([]byte(part))
		key = m.Sum(nil)
	}
	s.mac = hmac.New(sha256.New, key)
}

// escape writes text as S3 wants it in a path or a query: everything but
// letters, digits and -._~ as %XX, the slash too unless keepSlash is set.
func escape(text string, keepSlash bool) string {
	text = strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
	if keepSlash {
		text = strings.ReplaceAll(text, "%2F", "/")
	}
	return text
}
