package s3gw

import (
	"context"
	"net/http"
	"sync"

	"ashlar/s3gw/iam"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/sigv4"
)

// Each site of a pair stores a secret for its calls to the other. With the standby's root secret, whoever breaks
// into the primary could destroy what the standby keeps. So that one route also accepts a derived secret.

// siteSecrets are the cluster's root keys, each with its site secret in place of its own.
type siteSecrets struct {
	accounts *iam.Static
	derived  sync.Map // an iam.KeyConfig to a function that derives its site secret once
}

func (s *siteSecrets) Lookup(ctx context.Context, accessKey, token string) (sigv4.Credential, error) {
	cred, err := s.accounts.Lookup(ctx, accessKey, token)
	if err != nil || s.accounts.Account(cred.Account) != s.accounts.Operator() {
		return sigv4.Credential{}, sigv4.ErrUnknownKey
	}
	key := iam.KeyConfig{AccessKey: accessKey, SecretKey: cred.Secret}
	derive, _ := s.derived.LoadOrStore(key, sync.OnceValues(func() (string, error) { return replication.SiteSecret(key.AccessKey, key.SecretKey) }))
	cred.Secret, err = derive.(func() (string, error))()
	return cred, err
}

// verifySignature checks the signature in a request's headers or query.
func (c *call) verifySignature() (*sigv4.Auth, error) {
	auth, err := c.s.verifier.Verify(c.r, c.query)
	if err != nil && c.s.siteVerifier != nil && c.isSiteCall() {
		if auth, err := c.s.siteVerifier.Verify(c.r, c.query); err == nil {
			return auth, nil
		}
	}
	return auth, err
}

// isSiteCall reports whether a request can reach no other route than opSitePeer.
func (c *call) isSiteCall() bool {
	if c.r.Method != http.MethodPost || len(c.query) != 1 || c.query[0].Name != replication.SitePeerSubresource {
		return false
	}
	bucket, _, err := c.target()
	return err == nil && bucket == ""
}
