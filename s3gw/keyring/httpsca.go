package keyring

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"ashlar/s3gw/sse"
)

const kindHTTPSCA = "https-ca"

func (r *Ring) httpsLine(value string) error {
	raw, err := base64.StdEncoding.DecodeString(value)
	if err != nil || len(raw) != len(sse.Key{}) || r.httpsCA != nil {
		return errors.New("want one https-ca line, with 32 bytes in base64")
	}
	r.httpsCA = raw
	return nil
}

// HTTPSSecret returns the secret of the cluster's own CA for HTTPS. Without its line it follows from the
// first sse-s3 key, so that servers agree on it without copying anything.
func (r *Ring) HTTPSSecret() ([]byte, error) {
	if r.httpsCA != nil {
		return r.httpsCA, nil
	}
	return r.httpsSecretOfKey()
}

// hasOtherCA reports whether the line names another CA than the keys alone would.
func (r *Ring) hasOtherCA() bool {
	if r.httpsCA == nil {
		return false
	}
	derived, _ := r.httpsSecretOfKey() // nil without a key
	return !bytes.Equal(r.httpsCA, derived)
}

func (r *Ring) httpsSecretOfKey() ([]byte, error) {
	i := slices.IndexFunc(r.keys, func(k Key) bool { return k.Kind == KindS3 })
	if i < 0 {
		return nil, errors.New("the keyring has neither an https-ca line nor an sse-s3 key: run `ashlar keyring add`")
	}
	first := r.master[r.keys[i].Name]
	mac := hmac.New(sha256.New, first[:])
	mac.Write([]byte("ashlar https ca secret 1"))
	return mac.Sum(nil), nil
}

// WithHTTPSSecret adds the line of HTTPSSecret to a keyring's text, so that the CA outlives the first key.
func WithHTTPSSecret(text []byte) ([]byte, error) {
	r, err := Parse(text)
	if err != nil || r.httpsCA != nil {
		return text, err
	}
	secret, err := r.HTTPSSecret()
	if err != nil {
		return text, err
	}
	// It comes first: scripts take the last line for the newest key.
	return fmt.Appendf(nil, "%s %s\n%s", kindHTTPSCA, base64.StdEncoding.EncodeToString(secret), text), nil
}
