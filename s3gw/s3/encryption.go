package s3

import (
	"crypto/md5"
	"encoding/base64"
	"net/http"
	"strings"

	"ashlar/s3gw/store"
)

// The headers of encryption. Those of a customer's key have the prefix
// X-Amz-Copy-Source- where they are about the source of a copy.
const (
	headerSSE       = "X-Amz-Server-Side-Encryption"
	headerKMSKey    = headerSSE + "-Aws-Kms-Key-Id"
	headerBucketKey = headerSSE + "-Bucket-Key-Enabled"
	customerMode    = "Server-Side-Encryption-Customer-Algorithm"
	customerKey     = "Server-Side-Encryption-Customer-Key"
	customerMD5     = "Server-Side-Encryption-Customer-Key-Md5"
	amz             = "X-Amz-"
	amzCopySource   = "X-Amz-Copy-Source-"
	customerKeySize = 32
)

func invalidHeader(name, value, message string) *Error {
	return E(InvalidArgument, message).With("ArgumentName", strings.ToLower(name)).With("ArgumentValue", printable(value))
}

// EncryptionOf reads the encryption that a write asks for, nil if it asks for
// none.
func EncryptionOf(h http.Header) (*store.Encryption, error) {
	mode, asked := h[headerSSE]
	key, named := h[headerKMSKey]
	customer, err := CustomerKeyOf(h, false)
	switch {
	case (customer != nil || err != nil) && (asked || named):
		return nil, invalidHeader(headerSSE, strings.Join(mode, ","), "Server Side Encryption with Customer provided key is incompatible with the encryption method specified")
	case err != nil:
		return nil, err
	}
	bucketKey, err := bucketKeyOf(h)
	switch {
	case err != nil:
		return nil, err
	case customer != nil:
		return &store.Encryption{Mode: store.SSEC, CustomerKey: customer}, nil
	case !asked && named:
		return nil, invalidHeader(headerKMSKey, key[0], "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms")
	case !asked && bucketKey == nil:
		return nil, nil
	case !asked:
		return &store.Encryption{BucketKey: bucketKey}, nil
	}
	e := &store.Encryption{Mode: store.EncryptionMode(mode[0]), BucketKey: bucketKey}
	switch {
	case mode[0] == dualLayer:
		return nil, errDualLayer()
	case e.Mode == store.SSES3 && named:
		return nil, invalidHeader(headerKMSKey, key[0], "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms")
	case e.Mode == store.SSEKMS && named:
		e.KeyID = key[0]
	case e.Mode != store.SSES3 && e.Mode != store.SSEKMS:
		return nil, invalidHeader(headerSSE, mode[0], "The encryption method specified is not supported")
	}
	return e, nil
}

// dualLayer is a mode of S3 that encrypts twice.
const dualLayer = "aws:kms:dsse"

func errDualLayer() *Error {
	return E(NotImplemented, "Dual-layer encryption ("+dualLayer+") is not implemented. Use aws:kms.")
}

// bucketKeyOf reads whether a write wants a bucket key; nil if it does not say.
func bucketKeyOf(h http.Header) (*bool, error) {
	v, given := h[headerBucketKey]
	if !given {
		return nil, nil
	}
	wants := strings.EqualFold(v[0], "true")
	if !wants && !strings.EqualFold(v[0], "false") {
		return nil, invalidHeader(headerBucketKey, v[0], "Want true or false.")
	}
	return &wants, nil
}

// CustomerKeyOf reads the customer's key of a request, or of the source of a
// copy; nil if there is none. The error for a key of the wrong length wraps store.ErrWrongCustomerKey.
func CustomerKeyOf(h http.Header, copySource bool) ([]byte, error) {
	prefix := amz
	if copySource {
		prefix = amzCopySource
	}
	mode, hasMode := h[prefix+customerMode]
	key, hasKey := h[prefix+customerKey]
	sum, hasSum := h[prefix+customerMD5]
	switch {
	case !hasMode && !hasKey && !hasSum:
		return nil, nil
	case !hasMode:
		return nil, invalidHeader(prefix+customerMode, "", "Requests specifying Server Side Encryption with Customer provided keys must provide a valid encryption algorithm.")
	case mode[0] != "AES256":
		return nil, E(InvalidEncryptionAlgorithmError, "").With("ArgumentName", strings.ToLower(prefix+customerMode)).With("ArgumentValue", printable(mode[0]))
	case !hasKey:
		return nil, invalidHeader(prefix+customerKey, "", "Requests specifying Server Side Encryption with Customer provided keys must provide an appropriate secret key.")
	case !hasSum:
		return nil, invalidHeader(prefix+customerMD5, "", "Requests specifying Server Side Encryption with Customer provided keys must provide the client calculated MD5 of the secret key.")
	}
	raw, err := base64.StdEncoding.DecodeString(key[0])
	if err != nil || len(raw) != customerKeySize {
		e := invalidHeader(prefix+customerKey, "", "The secret key was invalid for the specified algorithm.")
		e.Err = store.ErrWrongCustomerKey
		return nil, e
	}
	if want := md5.Sum(raw); sum[0] != base64.StdEncoding.EncodeToString(want[:]) {
		return nil, invalidHeader(prefix+customerMD5, sum[0], "The calculated MD5 hash of the key did not match the hash that was provided.")
	}
	return raw, nil
}

// EncryptionHeaders returns the headers that tell of an encryption. Those of a
// customer's key repeat what the request said.
func EncryptionHeaders(e *store.Encryption, request http.Header) []Field {
	switch {
	case e == nil:
		return nil
	case e.Mode == store.SSEC:
		var sum string
		if v := request[amz+customerMD5]; len(v) > 0 {
			sum = v[0]
		}
		return []Field{{amz + customerMode, "AES256"}, {amz + customerMD5, sum}}
	case e.Mode == store.SSEKMS:
		fields := []Field{{headerSSE, string(e.Mode)}, {headerKMSKey, e.KeyID}}
		if e.BucketKey != nil && *e.BucketKey {
			fields = append(fields, Field{headerBucketKey, "true"})
		}
		return fields
	}
	return []Field{{headerSSE, string(e.Mode)}}
}

// AsksForEncryption reports whether a request has a header that only writes may
// have.
func AsksForEncryption(h http.Header) bool {
	return len(h[headerSSE])+len(h[headerKMSKey])+len(h[headerBucketKey]) > 0
}
