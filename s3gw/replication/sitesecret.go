package replication

import (
	"encoding/hex"

	"ashlar/s3gw/internal/auth/kdf"
)

// SiteSecretPrefix begins every result of SiteSecret.
const SiteSecretPrefix = "ashlar-site-"

// SiteSecret derives from a site's root key the secret that the other site signs with. A gateway accepts it
// with the same access key, and only for SitePeerSubresource. The derivation is slow, because the root
// secret may be a password.
func SiteSecret(accessKey, rootSecret string) (string, error) {
	const rounds = 600_000
	key, err := kdf.PBKDF2(rootSecret, []byte("ashlar site secret 1 "+accessKey), rounds)
	return SiteSecretPrefix + hex.EncodeToString(key), err
}
