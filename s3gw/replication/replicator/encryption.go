package replicator

// The replica of an encrypted version is encrypted. Each request asks for that, because the destination bucket
// may have no default encryption, or lose it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	headerEncryption = "X-Amz-Server-Side-Encryption"
	headerKey        = "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"

	encryptionAdvice = "enable server-side encryption at the target, or set unencrypted-replicas = true for it"
)

var errUnencrypted = errors.New("the target ignores the request to encrypt a replica: " + encryptionAdvice + "; then restart the gateways")

// encryption is how a replica is to be encrypted. The zero value leaves that to the destination.
type encryption struct {
	Mode  string `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
	KeyID string `xml:"Rule>ApplyServerSideEncryptionByDefault>KMSMasterKeyID"`
}

// remoteEncryption is the default encryption of a remote, and when it was read.
type remoteEncryption struct {
	encryption
	at time.Time
}

func (r *remote) encryptionOf(ctx context.Context, o *store.Object, rule *replication.Rule) (e encryption, err error) {
	switch {
	case o.EncryptedBy(store.SSEKMS):
		e.Mode = string(store.SSEKMS)
		if c := rule.Destination.EncryptionConfiguration; c != nil {
			e.KeyID = c.ReplicaKmsKeyID
		}
	case o.EncryptedBy(store.SSES3) && !r.target.UnencryptedReplicas:
		e, err = r.defaultEncryption(ctx) // a request for SSE-S3 would override a default of SSE-KMS
		e.Mode = cmp.Or(e.Mode, string(store.SSES3))
	}
	return e, err
}

// defaultEncryption is zero if the remote has none, or withholds it.
func (r *remote) defaultEncryption(ctx context.Context) (e encryption, err error) {
	if kept := r.encryption.Load(); kept != nil && time.Since(kept.at) < rulesKeptFor {
		return kept.encryption, nil
	}
	_, err = r.do(ctx, request{method: http.MethodGet, query: url.Values{"encryption": {""}}, document: &e})
	if err != nil && !isPermanent(err) {
		return e, err
	}
	r.encryption.Store(&remoteEncryption{e, time.Now()})
	return e, nil
}

// create makes a copy of a version, and returns its version id.
func (r *remote) create(ctx context.Context, o *store.Object, rule *replication.Rule) (string, error) {
	e, err := r.encryptionOf(ctx, o, rule)
	if err != nil {
		return "", err
	}
	h := creationHeaders(o, rule)
	set(h, headerEncryption, e.Mode)
	set(h, headerKey, e.KeyID)
	id, err := r.destination().create(ctx, o, h)
	if e.Mode == string(store.SSES3) && s3client.StatusOf(err) != 0 && isPermanent(err) && strings.Contains(strings.ToLower(err.Error()), "encrypt") {
		err = fmt.Errorf("%w; %s", err, encryptionAdvice)
	}
	return id, err
}

// mustEncrypt reports whether a copy that is made with these headers must turn out encrypted.
func (p plain) mustEncrypt(o *store.Object, creation http.Header) bool {
	return creation.Get(headerEncryption) != "" && o.Bytes > 0 && !p.target.UnencryptedReplicas
}

// checkEncrypted removes a copy that is not encrypted, and keeps the target from getting further ones.
func (p plain) checkEncrypted(ctx context.Context, o *store.Object, response http.Header) error {
	id := response.Get("X-Amz-Version-Id")
	if response.Get(headerEncryption) != "" || !versioned(id) { // create rejects a copy that is no version
		return nil
	}
	// Not every store repeats the header when it completes an upload.
	head, err := p.do(ctx, request{method: http.MethodHead, key: o.Key, query: url.Values{"versionId": {id}}})
	if err == nil && head.Get(headerEncryption) != "" {
		return nil
	}
	if err == nil {
		p.target.ignoresEncryption.Store(true)
		err = errUnencrypted
	}
	if removal := p.remove(ctx, o.Key, o.Replication.ID, id, true); removal != nil {
		return fmt.Errorf("%w; delete its version %s there, which may be unencrypted", err, id)
	}
	return err
}
