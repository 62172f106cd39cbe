package s3gw

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	ring "ashlar/s3gw/keyring"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// EncryptNothing is Options.DefaultEncryption of buckets that encrypt only what asks for it.
const EncryptNothing = "none"

// CheckDefaultEncryption judges a value of Options.DefaultEncryption.
func CheckDefaultEncryption(v string) error {
	if v != "" && v != EncryptNothing && v != string(store.SSES3) {
		return errors.New("default-encryption: want AES256 or none")
	}
	return nil
}

// keyringMismatch names no key, because the sender may not be authenticated.
const keyringMismatch = "This gateway lacks an encryption key that the cluster uses: its keyring is older, missing or of another cluster. " +
	"Use another gateway; `ashlar status` names the key and the remedy."

// checkKeyring rejects whatever may write, unless the gateway has the cluster's keys. That includes
// unencrypted writes: a gateway without a keyring would create buckets that encrypt nothing.
func (c *call) checkKeyring() error {
	if m := c.r.Method; c.s.keyring == nil || m == http.MethodGet || m == http.MethodHead || m == http.MethodOptions {
		return nil
	}
	return c.s.keyring.Check(c.ctx)
}

// explainKeyring tells the client if the gateway's keyring is the cause of an error.
func (s *Server) explainKeyring(err error) error {
	noKey := errors.Is(err, store.ErrNoSuchEncryptionKey) && s.keyring != nil && s.keyring.Mismatched()
	if noKey || errors.Is(err, ring.ErrMismatch) {
		return &s3.Error{Code: s3.ServiceUnavailable, Message: keyringMismatch, RetryAfterSeconds: 1, Err: err}
	}
	return err
}

// encryption reads the encryption that a write asks for.
func (c *call) encryption() (*store.Encryption, error) {
	e, err := s3.EncryptionOf(c.r.Header)
	switch {
	case err != nil || e == nil:
	case e.Mode == store.SSEC:
		err = c.checkSecure()
	default:
		err = c.checkKeyRegion(e.KeyID)
	}
	return e, err
}

// checkKeyRegion refuses the ARN of a key that is in another region: what it names would
// be another key here.
func (c *call) checkKeyRegion(keyID string) error {
	parts := strings.SplitN(keyID, ":", 5)
	if len(parts) < 5 || parts[0] != "arn" || parts[3] == c.s.region || c.s.anyRegion {
		return nil
	}
	return s3.E(s3.KMSNotFoundException, "Invalid arn "+parts[3]+": the keys of this cluster are in "+c.s.region+".")
}

// newBucketEncryption is the default of a bucket of which nobody said another one; nil is
// none.
func (s *Server) newBucketEncryption() *store.Encryption {
	return impliedEncryption(s.defaultEncryption, s.keys)
}

func impliedEncryption(setting string, keys store.Keys) *store.Encryption {
	if setting == EncryptNothing || setting == "" && !store.Seals(keys, store.SSES3) {
		return nil
	}
	return &store.Encryption{Mode: store.SSES3, Implied: true}
}

// customerKey reads the customer's key of a request, or of the source of a copy.
func (c *call) customerKey(copySource bool) ([]byte, error) {
	key, err := s3.CustomerKeyOf(c.r.Header, copySource)
	if err == nil && key != nil {
		err = c.checkSecure()
	}
	return key, err
}

// checkSecure refuses to take a key that everybody on the way could read.
func (c *call) checkSecure() error {
	if c.client.Secure || c.s.plainKeys {
		return nil
	}
	return s3.E(s3.InvalidRequest, "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.")
}

// unlock opens an object that is to be read with the key that came along.
func (c *call) unlock(o *store.Object) error {
	if s3.AsksForEncryption(c.r.Header) {
		return invalidArgument("x-amz-server-side-encryption", c.header("X-Amz-Server-Side-Encryption"),
			"x-amz-server-side-encryption header is not supported for this operation.")
	}
	key, err := c.customerKey(false)
	if errors.Is(err, store.ErrWrongCustomerKey) && o.Encryption != nil && o.Encryption.Mode == store.SSEC {
		return store.ErrWrongCustomerKey // as on AWS, a read does not check the length first
	}
	if err != nil || key == nil && o.Encryption == nil {
		return err
	}
	return c.s.backend.Unlock(c.ctx, o, key)
}

func (c *call) encryptionHeaders(e *store.Encryption) {
	for _, f := range s3.EncryptionHeaders(e, c.r.Header) {
		c.set(f.Name, f.Value)
	}
}

func getBucketEncryption(c *call) error {
	b, err := c.s.backend.HeadBucket(c.ctx, string(c.bucket))
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if b.Encryption == nil {
		return s3.E(s3.ServerSideEncryptionConfigurationNotFoundError, "").With("BucketName", string(c.bucket))
	}
	return c.xml(http.StatusOK, func(w *s3.Writer) { w.Encryption(b.Encryption) })
}

func putBucketEncryption(c *call) error {
	e, err := parsed(c, s3.ParseEncryption)
	if err != nil {
		return err
	}
	if err := c.checkBucketEncryption(e); err != nil {
		return err
	}
	if err := c.backend().SetEncryption(c.ctx, string(c.bucket), e); err != nil {
		return withBucket(err, c.bucket)
	}
	return c.empty(http.StatusOK)
}

// deleteBucketEncryption gives the bucket the default of new ones again.
func deleteBucketEncryption(c *call) error {
	if err := c.backend().SetEncryption(c.ctx, string(c.bucket), c.s.newBucketEncryption()); err != nil {
		return withBucket(err, c.bucket)
	}
	return c.empty(http.StatusNoContent)
}

// isEmptyContext reports whether an encryption context, JSON in base64, asks for nothing.
func isEmptyContext(header string) bool {
	if header == "" {
		return true
	}
	doc, err := base64.StdEncoding.DecodeString(header)
	var pairs map[string]json.RawMessage
	return err == nil && json.Unmarshal(doc, &pairs) == nil && len(pairs) == 0
}

// checkBucketEncryption also gives a setting without a mode the default one.
func (c *call) checkBucketEncryption(e *store.Encryption) error {
	if def := c.s.newBucketEncryption(); e.Mode == "" && def != nil {
		e.Mode = def.Mode
	}
	if e.Mode != "" && !store.Seals(c.s.keys, e.Mode) { // else every write would fail
		return store.ErrNoSuchEncryptionKey
	}
	return c.checkKeyRegion(e.KeyID)
}
